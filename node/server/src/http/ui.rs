//! `/ui`: a read-only page with this member's view, and the JSON that it polls.

use http::header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY, LOCATION, X_CONTENT_TYPE_OPTIONS};
use http::{HeaderValue, Method, Response, StatusCode};
use quorate_common::diagnosis::{TITLES, cells, to_json};
use quorate_common::http::response::{JSON, text, with_type};
use quorate_core::api::diagnosispb::View;
use quorate_core::diagnosis::diagnose;
use serde_json::json;
use tonic::body::Body;

use crate::metrics::Metrics;

const PAGE: &str = include_str!("ui.html");
const HTML: HeaderValue = HeaderValue::from_static("text/html; charset=utf-8");
/// Lets the page contact only its own origin, and never parse a string as HTML.
const POLICY: &str = "default-src 'none'; connect-src 'self'; img-src data:; \
    script-src 'unsafe-inline'; style-src 'unsafe-inline'; require-trusted-types-for 'script'; \
    base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

pub(crate) fn is_ui_path(path: &str) -> bool {
    matches!(path, "/ui" | "/ui/" | "/ui/status")
}

/// Serves one of those paths. A starting member has no `metrics`.
pub(crate) fn serve(
    method: &Method,
    path: &str,
    view: View,
    metrics: Option<&Metrics>,
) -> Response<Body> {
    let mut response = match path {
        _ if method != Method::GET && method != Method::HEAD => return super::not_allowed(),
        "/ui" => with_type(StatusCode::OK, HTML, PAGE),
        "/ui/" => redirect("../ui"),
        _ => with_type(StatusCode::OK, JSON, status(view, metrics)),
    };
    let headers = [
        (CACHE_CONTROL, "no-store"),
        (CONTENT_SECURITY_POLICY, POLICY),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ];
    response.headers_mut().extend(headers.map(|(name, it)| (name, HeaderValue::from_static(it))));
    response
}

/// The location is relative, so that it works under a reverse proxy's prefix.
fn redirect(location: &'static str) -> Response<Body> {
    let mut response = text(StatusCode::FOUND, "");
    response.headers_mut().insert(LOCATION, HeaderValue::from_static(location));
    response
}

fn status(view: View, metrics: Option<&Metrics>) -> String {
    let own = format!("{:x}", view.member_id);
    let diagnosis = diagnose(&[view]);
    let mut status = to_json(&diagnosis);
    status["page"] = json!({
        "member": own,
        "cannot_serve": !diagnosis.unable.is_empty(),
        "is_electing": diagnosis.is_electing,
        "titles": TITLES,
        "rows": Vec::from_iter(diagnosis.members.iter().map(cells)),
        "writes": metrics.map(|it| it.keys.puts.get() + it.keys.deletes.get()),
        "reads": metrics.map(|it| it.keys.ranges.get()),
    });
    status.to_string()
}
