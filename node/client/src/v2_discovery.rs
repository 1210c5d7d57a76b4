//! A client of the discovery service that uses etcd's v2 API (`--discovery`).
//!
//! ```text
//!   URL = http://host:2379/v2/keys/discovery/TOKEN, or https://discovery.etcd.io/TOKEN
//!   GET URL/_config/size                                    how many members
//!   GET URL                                                 all entries
//!   PUT URL/ID?prevExist=false     value=n1=http://..       add this one
//!   GET URL?wait=true&recursive=true&waitIndex=8            wait for the next change
//! ```

use http::{Method, StatusCode};
use quorate_core::discovery::{Entry, RegistryRequest, RegistryResponse};
use serde_json::Value;

use crate::http_client::{Location, Reply};

/// Error codes of the v2 API.
const KEY_NOT_FOUND: i64 = 100;
const NODE_EXISTS: i64 = 105;
/// Server-side errors, which may be transient.
const SERVER_ERRORS: std::ops::Range<i64> = 300..400;
const INDEX_CLEARED: i64 = 401;

/// The discovery service for one token.
#[derive(Clone, Debug)]
pub struct Service(Location);

impl Service {
    /// Checks the values of `--discovery` and `--discovery-proxy`.
    pub fn new(url: &str, proxy: Option<&str>) -> Result<Self, String> {
        let location = Location::new(url, proxy)?;
        if location.path() == "/" {
            return Err(format!(
                "--discovery: \"{url}\" has no token: expected a URL such as \
                 http://host:2379/v2/keys/discovery/TOKEN"
            ));
        }
        Ok(Self(location))
    }

    /// Returns the discovery URL, which is also the cluster token.
    pub fn url(&self) -> &str {
        self.0.url()
    }

    /// Sends one request to the service.
    pub async fn send(&self, request: RegistryRequest) -> RegistryResponse {
        let get = |path, query| self.0.send(Method::GET, path, query, None);
        let reply = match &request {
            RegistryRequest::Size => get("/_config/size", "quorum=true").await,
            RegistryRequest::Entries => get("", "quorum=true").await,
            RegistryRequest::Register(entry) => {
                let (path, value) =
                    (format!("/{}", entry.id), format!("value={}", form_encode(&entry.value)));
                self.0.send(Method::PUT, &path, "prevExist=false", Some(value)).await
            }
            RegistryRequest::Changes(after) => {
                let query =
                    format!("wait=true&recursive=true&waitIndex={}", after.saturating_add(1));
                get("", &query).await
            }
        };
        match reply {
            Ok(reply) => parse_response(&request, &reply),
            Err(reason) => RegistryResponse::Failed(reason),
        }
    }
}

/// Interprets a response. A body that is not v2 JSON means that the URL is not a discovery service.
fn parse_response(request: &RegistryRequest, reply: &Reply) -> RegistryResponse {
    let Reply { status, index, body } = reply;
    // A server that shuts down or times out closes the response without a change.
    if matches!(request, RegistryRequest::Changes(_)) && status.is_success() {
        return RegistryResponse::Changed;
    }
    let text = String::from_utf8_lossy(body);
    let excerpt: String = text.trim().chars().take(200).collect();
    let is_busy = matches!(*status, StatusCode::REQUEST_TIMEOUT | StatusCode::TOO_MANY_REQUESTS);
    if (status.is_server_error() || is_busy) && !text.contains("errorCode") {
        return RegistryResponse::Failed(format!("the service returned {status}: {excerpt}"));
    }
    let Ok(value) = serde_json::from_slice::<Value>(body) else {
        return RegistryResponse::Refused(not_v2(*status, &excerpt));
    };
    if let Some(code) = value["errorCode"].as_i64() {
        return parse_error(request, code, &value, *index);
    }
    let node = &value["node"];
    if !status.is_success() || !node.is_object() {
        return RegistryResponse::Refused(not_v2(*status, &excerpt));
    }
    match request {
        RegistryRequest::Size => {
            RegistryResponse::Size(Some(node["value"].as_str().unwrap_or_default().to_owned()))
        }
        RegistryRequest::Entries => {
            let entries: Vec<Entry> =
                node["nodes"].as_array().into_iter().flatten().filter_map(entry).collect();
            let newest = entries.iter().map(|entry| entry.created).max();
            // A proxy may strip the header.
            RegistryResponse::Entries(entries, index.or(newest).unwrap_or(0))
        }
        RegistryRequest::Register(_) => RegistryResponse::Registered,
        RegistryRequest::Changes(_) => RegistryResponse::Changed,
    }
}

fn parse_error(
    request: &RegistryRequest,
    code: i64,
    value: &Value,
    index: Option<u64>,
) -> RegistryResponse {
    match (request, code) {
        (RegistryRequest::Size, KEY_NOT_FOUND) => RegistryResponse::Size(None),
        (RegistryRequest::Entries, KEY_NOT_FOUND) => {
            RegistryResponse::Entries(Vec::new(), index.unwrap_or(0))
        }
        (RegistryRequest::Register(_), NODE_EXISTS) => RegistryResponse::Registered,
        (RegistryRequest::Changes(_), INDEX_CLEARED) => RegistryResponse::Changed,
        _ => {
            let text = |name: &str| value[name].as_str().unwrap_or_default().to_owned();
            let reason = format!("the service returned: {} ({})", text("message"), text("cause"));
            if SERVER_ERRORS.contains(&code) {
                RegistryResponse::Failed(reason)
            } else {
                RegistryResponse::Refused(reason)
            }
        }
    }
}

fn not_v2(status: StatusCode, excerpt: &str) -> String {
    format!(
        "the service does not support etcd's v2 API (it returned {status}: {excerpt}); set \
         --enable-v2 on Quorate or etcd 3.4 and 3.5, or use --discovery-endpoints and \
         --discovery-token"
    )
}

fn entry(node: &Value) -> Option<Entry> {
    let id = node["key"].as_str()?.rsplit('/').next()?.to_owned();
    let value = node["value"].as_str()?.to_owned();
    Some(Entry { id, value, created: node["createdIndex"].as_u64()? })
}

/// Percent-encodes a form value.
fn form_encode(text: &str) -> String {
    let byte = |byte: u8| match byte {
        b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'.' | b'_' => {
            char::from(byte).to_string()
        }
        _ => format!("%{byte:02X}"),
    };
    text.bytes().map(byte).collect()
}

#[cfg(test)]
mod tests {
    use quorate_fuzz::fuzz::Fuzz;

    use super::*;

    fn reply(status: u16, body: &str) -> Reply {
        let status = StatusCode::from_u16(status).unwrap();
        Reply { status, index: Some(9), body: body.to_owned().into() }
    }

    #[test]
    fn validates_discovery_urls() {
        for url in [
            "https://discovery.etcd.io/5de752c0aa47cda470aad2d52ebd7e40",
            "http://localhost:2379/v2/keys/discovery/6c007a14875d53d9bf0ef5a6fc0257c817f0fb83/",
        ] {
            assert_eq!(Service::new(url, None).unwrap().url(), url.trim_end_matches('/'));
        }
        for (url, proxy, part) in [
            ("https://discovery.etcd.io", None, "has no token"),
            ("discovery.etcd.io/x", None, "is not a valid URL"),
            ("ftp://discovery.etcd.io/x", None, "does not begin with http:// or https://"),
            ("http://h/new?size=3", None, "no query string"),
            ("http://me:secret@h/t", None, "not contain a user name or password"),
            ("http://h/t", Some("https://me:secret@h"), "does not support TLS"),
        ] {
            let error = Service::new(url, proxy).unwrap_err();
            assert!(error.contains(part) && !error.contains("secret"), "{error}");
        }
    }

    #[test]
    fn distinguishes_transient_and_permanent_errors() {
        let error = |code: i64| format!(r#"{{"errorCode":{code},"message":"m","cause":"c"}}"#);
        let entry = Entry { id: "1".into(), value: "a=b".into(), created: 0 };
        let register = RegistryRequest::Register(entry);
        for (request, status, body, expected) in [
            (&RegistryRequest::Size, 404, error(100), RegistryResponse::Size(None)),
            (&RegistryRequest::Entries, 404, error(100), RegistryResponse::Entries(Vec::new(), 9)),
            (&register, 412, error(105), RegistryResponse::Registered),
            (&RegistryRequest::Changes(1), 400, error(401), RegistryResponse::Changed),
            (
                &register,
                500,
                error(300),
                RegistryResponse::Failed("the service returned: m (c)".into()),
            ),
            (
                &register,
                429,
                "x".into(),
                RegistryResponse::Failed("the service returned 429 Too Many Requests: x".into()),
            ),
            (
                &register,
                401,
                error(110),
                RegistryResponse::Refused("the service returned: m (c)".into()),
            ),
            (
                &register,
                502,
                "no gateway".to_owned(),
                RegistryResponse::Failed("the service returned 502 Bad Gateway: no gateway".into()),
            ),
        ] {
            assert_eq!(parse_response(request, &reply(status, &body)), expected, "{body}");
        }
        for (status, body) in
            [(404, "404 page not found"), (200, "<html>"), (200, "{}"), (200, "7")]
        {
            let RegistryResponse::Refused(reason) =
                parse_response(&RegistryRequest::Size, &reply(status, body))
            else {
                panic!("{body} was accepted")
            };
            assert!(reason.contains(body) && reason.contains("--enable-v2"), "{reason}");
        }
    }

    #[test]
    fn entries_include_their_created_index() {
        let body = r#"{"action":"get","node":{"key":"/discovery/t","dir":true,"nodes":[
            {"key":"/discovery/t/8e9e","value":"a=http://a:1","modifiedIndex":7,"createdIndex":7},
            {"key":"/discovery/t/dir","dir":true,"modifiedIndex":8,"createdIndex":8}]}}"#;
        let entry = Entry { id: "8e9e".into(), value: "a=http://a:1".into(), created: 7 };
        assert_eq!(
            parse_response(&RegistryRequest::Entries, &reply(200, body)),
            RegistryResponse::Entries(vec![entry], 9)
        );
        assert_eq!(form_encode("a=http://a:1,ü"), "a%3Dhttp%3A%2F%2Fa%3A1%2C%C3%BC");
    }

    /// The first byte selects the request, and the second the status.
    #[test]
    fn fuzz_discovery_replies() {
        let seeds = [
            "1 {\"node\":{\"key\":\"/d/t\",\"nodes\":[{\"key\":\"/d/t/8e\",\"value\":\"a=http://a:1\",\
             \"createdIndex\":7}]}}",
            "0 {\"node\":{\"value\":\"3\"}}",
            "0!{\"errorCode\":100,\"message\":\"m\",\"cause\":\"c\"}",
        ];
        Fuzz::new("discovery-replies").seeds(seeds).run(|input| {
            let [request, status, body @ ..] = input else { return };
            let entry = Entry { id: "1".into(), value: "a=b".into(), created: 0 };
            let requests = [
                RegistryRequest::Size,
                RegistryRequest::Entries,
                RegistryRequest::Register(entry),
                RegistryRequest::Changes(1),
            ];
            let status = [200, 404, 412, 500, 502][usize::from(*status) % 5];
            let reply = Reply {
                status: StatusCode::from_u16(status).unwrap(),
                index: None,
                body: body.to_vec().into(),
            };
            drop(parse_response(&requests[usize::from(*request) % 4], &reply));
            drop(Service::new(&String::from_utf8_lossy(body), None));
        });
    }
}
