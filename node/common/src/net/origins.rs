//! Decides which web pages may use a port, before a request runs.
//!
//! A browser sends a plain POST or opens a WebSocket for any site without asking the server first,
//! so CORS headers on the response come too late. It does name the site in `Origin`:
//!
//! ```text
//!   Origin is listed in --cors     served, and the page may read the response
//!   Origin equals Host             served with TLS, or if the host is known
//!   any other Origin               rejected
//!   no Origin                      served, except v2 keys for an unknown host on loopback
//! ```
//! Without TLS, a site can resolve its own name to this machine (see `hosts.rs`), so that `Origin`
//! equals `Host`. It cannot do that with a *known* host: an IP address, `localhost`, or a name that
//! the operator has configured. Such a site's GET has no `Origin`, and only v2 returns keys to a GET.

use std::net::IpAddr;
use std::sync::Arc;

use http::header::{ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN, ORIGIN, VARY};
use http::{HeaderMap, HeaderValue, Method, Request, Response};
use tonic::Status;
use tonic::body::Body;

use super::hosts::{authority, shortened, without_port};
use crate::grpc::protocol::is_grpc;
use crate::logging::throttle::Throttle;
use crate::shell;
use crate::url::Url;

const ANY: &str = "*";
/// The v2 endpoints that return no keys. The path of the keys has several spellings.
const V2_WITHOUT_KEYS: [&str; 3] = ["/v2/members", "/v2/machines", "/v2/stats"];

/// The web pages that may use a server. By default, only its own.
#[derive(Clone, Default, Debug)]
pub struct Origins(Arc<Rules>);

#[derive(Default, Debug)]
struct Rules {
    /// The entries of `--cors`.
    listed: Vec<String>,
    /// The host names that the server advertises, or that `--host-whitelist` names.
    hosts: Vec<String>,
    log: Throttle,
}

/// How a request has reached the server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Arrival {
    /// With TLS, whose certificate proves the host name.
    Tls,
    /// Without TLS, at a listener on a loopback address.
    Loopback,
    /// Without TLS, at any other listener.
    Plain,
}

/// The other sites that may read a response.
#[derive(PartialEq, Eq, Debug)]
pub(super) enum Readers {
    None,
    Origin(HeaderValue),
    All,
}

impl Origins {
    /// Creates the rules from `--cors`, `--host-whitelist` and the server's advertised URLs.
    pub fn new<'a>(
        cors: &[String],
        whitelist: &'a [String],
        advertised: impl IntoIterator<Item = &'a Url>,
    ) -> Self {
        let listed = cors.iter().map(|origin| origin.trim().trim_end_matches('/').to_owned());
        let listed = listed.filter(|origin| !origin.is_empty()).collect();
        let advertised = advertised.into_iter().filter(|url| !url.is_file()).map(Url::server_name);
        // The whitelist's `*` is its default, so it does not show that any name is the operator's.
        let named = whitelist.iter().map(|host| host.trim()).filter(|host| *host != ANY);
        let hosts = named.chain(advertised).map(str::to_owned).collect();
        Self(Arc::new(Rules { listed, hosts, log: Throttle::default() }))
    }

    /// Returns who may read the response, or the response that rejects the request. That is boxed
    /// because it is rare.
    pub(super) fn admit<B>(
        &self,
        request: &Request<B>,
        arrival: Arrival,
    ) -> Result<Readers, Box<Response<Body>>> {
        self.0.check(request, arrival).map_err(|reason| {
            if let Some(others) = self.0.log.line() {
                tracing::warn!("rejected an HTTP request: {reason}{others}");
            }
            let status = Status::permission_denied(reason);
            Box::new(if is_grpc(request.headers()) {
                status.into_http()
            } else {
                quorate_gateway::rejection(&status)
            })
        })
    }
}

impl Rules {
    fn check<B>(&self, request: &Request<B>, arrival: Arrival) -> Result<Readers, String> {
        if self.lists(ANY) {
            return Ok(Readers::All);
        }
        let Some(header) = request.headers().get(ORIGIN) else {
            if arrival == Arrival::Loopback && reads_v2_keys(request) {
                self.check_host(&authority(request))?;
            }
            return Ok(Readers::None);
        };
        let origin = String::from_utf8_lossy(header.as_bytes());
        if self.lists(&origin) {
            return Ok(Readers::Origin(header.clone()));
        }
        let authority = authority(request);
        if !is_same_origin(&origin, &authority, arrival) {
            let origin = shell::quote(shortened(&origin));
            return Err(format!(
                "the origin {origin} is not allowed: if you trust its pages, add it to --cors"
            ));
        }
        if arrival != Arrival::Tls {
            self.check_host(&authority)?;
        }
        Ok(Readers::None)
    }

    fn lists(&self, origin: &str) -> bool {
        self.listed.iter().any(|listed| listed.eq_ignore_ascii_case(origin))
    }

    /// Fails if another site could own the host's name. A browser always sends a host.
    fn check_host(&self, authority: &str) -> Result<(), String> {
        let host = without_port(authority);
        let is_known = host.is_empty()
            || host.parse::<IpAddr>().is_ok()
            || host.eq_ignore_ascii_case("localhost")
            || self.hosts.iter().any(|known| known.eq_ignore_ascii_case(host));
        if is_known {
            return Ok(());
        }
        let host = shortened(host);
        Err(format!(
            "the host name {} is not known, so this could be a DNS rebinding attack: use an IP \
             address or TLS, or name the host, as in --host-whitelist {}",
            shell::quote(host),
            shell::quote(format!("{ANY},{host}"))
        ))
    }
}

impl Readers {
    /// Tells the browser, if the endpoint supports CORS. gRPC and the peer port do not.
    pub(super) fn allow(self, response: &mut HeaderMap) {
        let allowed = match self {
            Self::None => return,
            Self::Origin(origin) => origin,
            Self::All => HeaderValue::from_static(ANY),
        };
        if !response.contains_key(ACCESS_CONTROL_ALLOW_METHODS) {
            return;
        }
        if allowed != ANY {
            response.append(VARY, HeaderValue::from_static("Origin"));
        }
        response.insert(ACCESS_CONTROL_ALLOW_ORIGIN, allowed);
    }
}

fn is_same_origin(origin: &str, authority: &str, arrival: Arrival) -> bool {
    let (site, default_port) = match origin.split_once("://") {
        // Without TLS, a reverse proxy has terminated it.
        Some(("https", site)) => (site, ":443"),
        // Anyone on the network can forge such a page, so it is not a TLS port's own.
        Some(("http", site)) if arrival != Arrival::Tls => (site, ":80"),
        Some(_) | None => return false,
    };
    let [site, authority] = [site, authority].map(|it| it.strip_suffix(default_port).unwrap_or(it));
    !site.is_empty() && site.eq_ignore_ascii_case(authority)
}

fn reads_v2_keys<B>(request: &Request<B>) -> bool {
    let path = request.uri().path();
    matches!(*request.method(), Method::GET | Method::HEAD)
        && path.starts_with("/v2/")
        && !V2_WITHOUT_KEYS.iter().any(|endpoint| path.starts_with(endpoint))
}

#[cfg(test)]
mod tests {
    use http::header::HOST;

    use super::Arrival::{Loopback, Plain, Tls};
    use super::*;

    fn origins(cors: &str) -> Origins {
        let advertised: Url = "http://advertised.example:2379".parse().unwrap();
        Origins::new(&[cors.to_owned()], &["*".into(), "listed.example".into()], [&advertised])
    }

    fn post(origin: &str, host: &str) -> Request<()> {
        Request::post("/v3/kv/put").header(ORIGIN, origin).header(HOST, host).body(()).unwrap()
    }

    #[test]
    fn an_origin_must_be_the_servers_own() {
        for (origin, host, arrival, is_served) in [
            ("http://127.0.0.1:2379", "127.0.0.1:2379", Loopback, true),
            ("http://[::1]", "[::1]", Loopback, true),
            ("http://localhost", "LOCALHOST:80", Loopback, true),
            ("http://advertised.example:1", "advertised.example:1", Plain, true),
            ("https://listed.example", "listed.example", Plain, true),
            ("https://any.example:1", "any.example:1", Tls, true),
            ("http://any.example:1", "any.example:1", Tls, false),
            ("http://any.example:1", "any.example:1", Plain, false),
            ("http://localhost.any.example", "localhost.any.example", Loopback, false),
            ("http://*", "*", Plain, false),
            ("http://localhost:8080", "localhost:2379", Loopback, false),
            ("https://any.example", "127.0.0.1:2379", Tls, false),
            ("null", "127.0.0.1:2379", Loopback, false),
            ("", "", Loopback, false),
        ] {
            let readers = origins("").admit(&post(origin, host), arrival).ok();
            assert_eq!(readers, is_served.then_some(Readers::None), "{origin} at {host}");
        }
    }

    #[test]
    fn http2_names_the_host_in_the_uri() {
        let request = Request::post("https://a.example:1/").header(ORIGIN, "https://a.example:1");
        assert!(origins("").admit(&request.body(()).unwrap(), Tls).is_ok());
    }

    #[test]
    fn cors_admits_other_sites() {
        let readers = |cors| origins(cors).admit(&post("https://a.example", "b"), Plain).ok();
        let origin = HeaderValue::from_static("https://a.example");
        assert_eq!(readers(" https://A.example/"), Some(Readers::Origin(origin)));
        assert_eq!(readers("*"), Some(Readers::All));
        assert_eq!(readers("https://a.example:1"), None);
    }

    #[test]
    fn without_an_origin_only_v2_keys_on_loopback_need_a_known_host() {
        for (method, path, host, arrival, is_served) in [
            ("GET", "/v2/keys/a", "any.example:1", Loopback, false),
            ("HEAD", "/v2/%6beys/a", "any.example:1", Loopback, false),
            ("GET", "/v2//v2/keys/a", "any.example:1", Loopback, false),
            ("GET", "/v2/keys/a", "any.example:1", Plain, true),
            ("GET", "/v2/keys/a", "any.example:1", Tls, true),
            ("GET", "/v2/keys/a", "listed.example:1", Loopback, true),
            ("GET", "/v2/keys/a", "", Loopback, true),
            ("PUT", "/v2/keys/a", "any.example:1", Loopback, true),
            ("GET", "/v2/members", "any.example:1", Loopback, true),
            ("GET", "/ui", "any.example:1", Loopback, true),
        ] {
            let request = Request::builder().method(method).uri(path).header(HOST, host);
            let admitted = origins("").admit(&request.body(()).unwrap(), arrival);
            assert_eq!(admitted.is_ok(), is_served, "{method} {host}{path} {arrival:?}");
        }
    }
}
