//! Parses request parameters from the query string and form body.
//!
//! As in etcd, the form takes precedence over the query, and the first of several values wins.

use std::collections::BTreeMap;

use http::header::{CONTENT_LENGTH, CONTENT_TYPE, HeaderMap};
use http::{Method, StatusCode};
use http_body_util::{BodyExt, Limited};
use percent_encoding::percent_decode_str;
use quorate_common::grpc::request_body::Share;
use quorate_gateway::DrainedBody;

use super::V2Request;
use crate::config::parse_bool;

/// The known parameters. Others are not stored.
const NAMES: [&str; 14] = [
    "dir",
    "noValueOnSuccess",
    "prevExist",
    "prevIndex",
    "prevValue",
    "quorum",
    "recursive",
    "refresh",
    "sorted",
    "stream",
    "ttl",
    "value",
    "wait",
    "waitIndex",
];

/// The effective value of each known parameter.
pub(crate) struct Form(BTreeMap<&'static str, String>);

/// Reads a body once memory is available. An error is the status and text of the response.
pub(crate) async fn read(
    headers: &HeaderMap,
    body: DrainedBody,
    share: &Share,
    limit: usize,
) -> Result<Vec<u8>, (StatusCode, String)> {
    let length = headers.get(CONTENT_LENGTH).and_then(|length| length.to_str().ok());
    let length = length.and_then(|length| length.parse().ok()).unwrap_or(limit);
    let too_large = || {
        let error = format!("the request body exceeds {limit} bytes\n");
        (StatusCode::PAYLOAD_TOO_LARGE, error)
    };
    if length > limit {
        return Err(too_large());
    }
    let has_body = !hyper::body::Body::is_end_stream(&body);
    if has_body {
        let entered = share.enter(length).await;
        entered
            .map_err(|error| (StatusCode::SERVICE_UNAVAILABLE, format!("{}\n", error.message())))?;
    }
    let collected = tokio::select! {
        collected = Limited::new(body, limit).collect() => collected,
        () = share.stalled() => {
            return Err((StatusCode::REQUEST_TIMEOUT, "the request body timed out\n".to_owned()));
        }
    };
    match collected {
        Ok(body) => Ok(body.to_bytes().to_vec()),
        Err(error) if error.is::<http_body_util::LengthLimitError>() => Err(too_large()),
        Err(error) => Err((StatusCode::BAD_REQUEST, format!("incomplete request body: {error}\n"))),
    }
}

/// Whether the body is JSON.
pub(crate) fn is_json(headers: &HeaderMap) -> bool {
    let kind = headers.get(CONTENT_TYPE).and_then(|kind| kind.to_str().ok()).unwrap_or_default();
    kind.split(';').next().is_some_and(|kind| kind.trim().eq_ignore_ascii_case("application/json"))
}

/// Decodes percent-encoding.
pub(crate) fn percent_decode(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

impl Form {
    /// Parses the parameters of a request.
    pub(crate) fn parse(request: &V2Request) -> Self {
        let has_form = matches!(request.method, Method::PUT | Method::POST) && !request.is_json;
        let body = String::from_utf8_lossy(if has_form { &request.body } else { &[] });
        let pairs = body.trim_end_matches(['\r', '\n']).split('&').chain(request.query.split('&'));
        let decoded = |text: &str| percent_decode(&text.replace('+', " "));
        let mut values = BTreeMap::new();
        for pair in pairs {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let has_name = |known: &&str| percent_decode_str(name).eq(known.bytes());
            if let Some(name) = NAMES.into_iter().find(has_name) {
                values.entry(name).or_insert_with(|| decoded(value));
            }
        }
        Self(values)
    }

    /// Returns a parameter's value.
    pub(crate) fn text(&self, name: &str) -> Option<&str> {
        assert!(NAMES.contains(&name), "{name} is not a known parameter");
        self.0.get(name).map(String::as_str)
    }

    /// Parses an optional integer parameter.
    pub(crate) fn number(&self, name: &str) -> Result<Option<u64>, ()> {
        self.text(name).map(|text| text.parse().map_err(drop)).transpose()
    }

    /// Parses an optional boolean parameter.
    pub(crate) fn boolean(&self, name: &str) -> Result<Option<bool>, ()> {
        self.text(name).map(|text| parse_bool(text).map_err(drop)).transpose()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn form(method: Method, query: &str, body: &str) -> Form {
        let (path, query, body) = (String::new(), query.to_owned(), body.as_bytes().to_vec());
        Form::parse(&V2Request { method, path, query, body, is_json: false })
    }

    #[test]
    fn form_takes_precedence_over_query() {
        let put =
            form(Method::PUT, "value=query&dir=true&x&wa%69t", "value=a+b%26c%3D&value=2&ttl=5\n");
        assert_eq!(put.text("value"), Some("a b&c="));
        assert_eq!((put.number("ttl"), put.boolean("dir")), (Ok(Some(5)), Ok(Some(true))));
        assert_eq!((put.text("wait"), put.text("quorum"), put.0.len()), (Some(""), None, 4));
        assert_eq!((put.number("dir"), put.boolean("ttl")), (Err(()), Err(())));
        assert_eq!(form(Method::DELETE, "", "value=1").text("value"), None);
    }
}
