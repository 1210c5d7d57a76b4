//! The listen, advertise and endpoint URLs in flags.
//!
//! Parsing tolerates surrounding spaces, a trailing slash and an uppercase scheme. Errors suggest a
//! correction. Credentials before the host are preserved, but not used.

use std::net::{IpAddr, Ipv6Addr, SocketAddr, ToSocketAddrs};
use std::path::PathBuf;
use std::str::FromStr;
use std::{fmt, thread};

/// A valid `http://host:port`, `https://host:port`, `unix://path` or `unixs://path`. Displays in
/// normalized form.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Url {
    text: String,
    scheme: Scheme,
    /// For a Unix socket, its path.
    host: String,
    port: u16,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Scheme {
    Http,
    Https,
    Unix,
    Unixs,
}

/// Where a server listens.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ListenAddress {
    /// A TCP address.
    Address(SocketAddr),
    /// The path of a Unix socket.
    File(PathBuf),
}

impl FromStr for Url {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim();
        Self::parse_trimmed(text).map_err(|reason| without_password(&reason, text))
    }
}

impl Url {
    /// Parses an endpoint as etcd's client does: the scheme and the host are optional, and a path is
    /// ignored. `is_secure` selects the scheme of an endpoint that has none.
    pub fn of_endpoint(text: &str, is_secure: bool) -> Result<Self, String> {
        let text = text.trim();
        if socket_path(text).is_some() {
            return text.parse();
        }
        let default = if is_secure { "https" } else { "http" };
        let (scheme, rest) = text.split_once("://").unwrap_or((default, text));
        let (credentials, rest) = rest.split_at(rest.rfind('@').map_or(0, |at| at + 1));
        format!("{scheme}://{credentials}{}", dial_address(rest)).parse()
    }

    fn parse_trimmed(text: &str) -> Result<Self, String> {
        if text.contains(" #") {
            return Err(format!("\"{text}\": a comment needs a line of its own"));
        }
        if let Some((scheme, path)) = socket_path(text) {
            return Self::from_socket_path(text, scheme, path);
        }
        let Some((scheme, rest)) = text.split_once("://") else {
            return Err(format!("\"{text}\" is not a valid URL: expected http://host:port"));
        };
        let (name, scheme) = match scheme.to_ascii_lowercase().as_str() {
            "http" => ("http", Scheme::Http),
            "https" => ("https", Scheme::Https),
            other => {
                return Err(format!("\"{text}\": unknown scheme {other}; use http:// or https://"));
            }
        };
        let (credentials, rest) = rest.split_at(rest.rfind('@').map_or(0, |at| at + 1));
        // With these characters, log redaction could not find the end of the credentials.
        if credentials.contains(['/', '"', ' ']) {
            return Err(format!(
                "\"{text}\": before the @, encode / as %2F, \" as %22 and a space as %20"
            ));
        }
        let rest = rest.strip_suffix('/').unwrap_or(rest);
        let Some((host, port)) = rest.rsplit_once(':') else {
            return Err(format!("\"{text}\" has no port: use {name}://{rest}:2379, for example"));
        };
        if host.parse::<Ipv6Addr>().is_ok() || rest.parse::<Ipv6Addr>().is_ok() {
            return Err(format!(
                "\"{text}\": an IPv6 address needs brackets: use {name}://[{host}]:{port}"
            ));
        }
        let port = port.parse().map_err(|_| {
            format!(
                "\"{text}\": \"{port}\" is not a valid port; the URL must end with the port number"
            )
        })?;
        let plain = host.trim_start_matches('[').trim_end_matches(']');
        if plain.is_empty() {
            return Err(format!(
                "\"{text}\" has no host: use {name}://0.0.0.0:{port} for all interfaces"
            ));
        }
        let text = format!("{name}://{credentials}{host}:{port}");
        Ok(Self { text, scheme, host: plain.to_owned(), port })
    }

    fn from_socket_path(text: &str, scheme: Scheme, path: &str) -> Result<Self, String> {
        if path.is_empty() {
            return Err(format!(
                "\"{text}\" has no path: use unix:///run/quorate.sock, for example"
            ));
        }
        Ok(Self { text: text.to_owned(), scheme, host: path.to_owned(), port: 0 })
    }

    /// Returns whether the scheme requires TLS.
    pub fn is_secure(&self) -> bool {
        matches!(self.scheme, Scheme::Https | Scheme::Unixs)
    }

    /// Returns whether this is a Unix socket.
    pub fn is_file(&self) -> bool {
        matches!(self.scheme, Scheme::Unix | Scheme::Unixs)
    }

    /// Returns whether this is a TCP URL with port 0.
    pub fn wants_free_port(&self) -> bool {
        self.port == 0 && !self.is_file()
    }

    /// Replaces port 0 with the port that was bound.
    pub fn assign_port(&mut self, port: u16) {
        if self.wants_free_port() {
            self.text = format!("{}{port}", self.text.trim_end_matches('0'));
            self.port = port;
        }
    }

    /// Returns the address to bind. Rejects host names other than localhost, which could resolve to
    /// another machine.
    pub fn bind_address(&self) -> Result<ListenAddress, String> {
        if self.is_file() {
            return Ok(ListenAddress::File(PathBuf::from(&self.host)));
        }
        if self.host != "localhost" && self.host.parse::<IpAddr>().is_err() {
            return Err(format!(
                "\"{self}\": listen on an IP address or localhost, not on a host name"
            ));
        }
        let found = self.resolve();
        // Prefer IPv4, as etcd does, because that is what clients try.
        let v4 = found.iter().find(|address| address.is_ipv4());
        v4.or(found.first())
            .copied()
            .map(ListenAddress::Address)
            .ok_or_else(|| format!("\"{self}\": the host does not resolve"))
    }

    /// Returns the host, without brackets, and the port.
    pub fn address(&self) -> (&str, u16) {
        (&self.host, self.port)
    }

    /// Returns the name that the server's certificate must have. As in etcd, a Unix socket uses its
    /// file name without a port, such as `localhost` for `unixs://localhost:2379`.
    pub fn server_name(&self) -> &str {
        if !self.is_file() {
            return &self.host;
        }
        let name = self.host.rsplit('/').next().unwrap_or_default();
        name.rsplit_once(':').map_or(name, |(host, _)| host).trim_matches(['[', ']'])
    }

    /// Returns the `Host` header for a request to this URL.
    pub fn authority(&self) -> String {
        let Self { host, port, .. } = self;
        if self.is_file() {
            "localhost".to_owned()
        } else if host.contains(':') {
            format!("[{host}]:{port}")
        } else {
            format!("{host}:{port}")
        }
    }

    /// Whether [`Self::resolve`] may have to query DNS.
    pub fn has_host_name(&self) -> bool {
        !self.is_file() && self.host.parse::<IpAddr>().is_err()
    }

    /// Resolves the host to a sorted list of addresses, which is empty if the lookup fails.
    pub fn resolve(&self) -> Vec<SocketAddr> {
        if self.is_file() {
            return Vec::new();
        }
        let found = self.address().to_socket_addrs();
        let mut found: Vec<SocketAddr> = found.map(Iterator::collect).unwrap_or_default();
        found.sort_unstable();
        found.dedup();
        found
    }
}

/// Splits `unix://path` or `unix:path`, and the same with `unixs`.
fn socket_path(text: &str) -> Option<(Scheme, &str)> {
    let (scheme, rest) = text.split_once(':')?;
    let scheme = match scheme.to_ascii_lowercase().as_str() {
        "unix" => Scheme::Unix,
        "unixs" => Scheme::Unixs,
        _ => return None,
    };
    Some((scheme, rest.strip_prefix("//").unwrap_or(rest)))
}

/// Returns the `host:port` to dial for an endpoint without a scheme. As in Go, `:2379` is this
/// machine.
pub fn dial_address(endpoint: &str) -> String {
    let address = endpoint.split(['/', '?']).next().unwrap_or_default();
    with_default_host(address, "127.0.0.1")
}

/// Returns the `host:port` to listen on. As in Go, `:2379` means all interfaces.
pub fn listen_address(address: &str) -> String {
    with_default_host(address, "0.0.0.0")
}

fn with_default_host(address: &str, host: &str) -> String {
    let lacks_host = address.rfind(':') == Some(0);
    if lacks_host { format!("{host}{address}") } else { address.to_owned() }
}

/// Redacts possible credentials from an error message that quotes `value`. The log's own redaction
/// handles only well-formed URLs.
pub fn without_password(error: &str, value: &str) -> String {
    let Some((before, _)) = value.rsplit_once('@') else { return error.to_owned() };
    let is_scheme = |name: &str| name.bytes().all(|byte| byte.is_ascii_alphabetic());
    let shown = match before.split_once("://") {
        Some((scheme, _)) if is_scheme(scheme) => format!("{scheme}://***@"),
        _ if before.contains(':') => "***@".to_owned(),
        _ => return error.to_owned(),
    };
    error.replace(&format!("{before}@"), &shown)
}

/// Returns whether two URL lists are equal, either literally or after DNS resolution (BO-2).
pub fn urls_are_equivalent(a: &[Url], b: &[Url]) -> bool {
    if is_same_text(a, b) || a.len() != b.len() {
        return a.len() == b.len();
    }
    let urls = [a, b].concat();
    let mut resolved = urls.iter().zip(resolve_all(&urls));
    let [left, right] = [(); 2].map(|()| {
        let mut found: Vec<(Scheme, SocketAddr)> = Vec::new();
        for (url, addresses) in resolved.by_ref().take(a.len()) {
            found.extend(addresses.into_iter().map(|address| (url.scheme, address)));
        }
        found.sort_unstable();
        found
    });
    !left.is_empty() && left == right
}

/// Returns whether two lists have the same URLs as they were written, in any order.
pub fn is_same_text(a: &[Url], b: &[Url]) -> bool {
    let sorted = |urls: &[Url]| {
        let mut texts: Vec<String> = urls.iter().map(Url::to_string).collect();
        texts.sort_unstable();
        texts
    };
    sorted(a) == sorted(b)
}

/// Runs [`Url::resolve`] for all URLs concurrently.
pub fn resolve_all(urls: &[Url]) -> Vec<Vec<SocketAddr>> {
    const MAX_THREADS: usize = 64;
    let mut resolved = Vec::new();
    for urls in urls.chunks(MAX_THREADS) {
        thread::scope(|scope| {
            let spawn = |url| thread::Builder::new().spawn_scoped(scope, move || Url::resolve(url));
            let lookups: Vec<_> = urls.iter().map(spawn).collect();
            for (url, lookup) in urls.iter().zip(lookups) {
                // Without a thread, the lookup is only slower.
                let found = lookup.ok().and_then(|thread| thread.join().ok());
                resolved.push(found.unwrap_or_else(|| url.resolve()));
            }
        });
    }
    resolved
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl fmt::Display for ListenAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Address(address) => write!(f, "{address}"),
            Self::File(path) => write!(f, "{}", path.display()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::logging::without_credentials;

    #[test]
    fn parse_errors_suggest_a_correction() {
        for (text, part) in [
            ("localhost:2379", "http://host:port"),
            ("unixs:", "has no path"),
            ("unix://", "has no path"),
            ("ftp://h:1", "unknown scheme"),
            ("http://localhost", "no port"),
            ("https://localhost", "use https://localhost:2379"),
            ("http://localhost:2379/v3", "must end with the port"),
            ("http://:2379", "no host"),
            ("http://h:1 # all", "a line of its own"),
            ("http://::1:2379", "use http://[::1]:2379"),
        ] {
            let error = text.parse::<Url>().unwrap_err();
            assert!(error.contains(part), "{text}: {error}");
        }
    }

    #[test]
    fn password_is_excluded_from_host_and_logged_errors() {
        let url: Url = "https://ann:s@cret@h:1".parse().unwrap();
        assert_eq!((url.address(), &*url.to_string()), (("h", 1), "https://ann:s@cret@h:1"));
        for text in [
            "http://ann:secret@h",
            "http://ann:secret@::1:1",
            "http://ann:se/cret@h:1",
            "ann:secret@h:1",
            "ftp://ann:se/cret@h:1",
            "http://ann:se cret@h:1 # all",
            "http://se/cret@h:1",
        ] {
            let error = text.parse::<Url>().unwrap_err();
            assert!(!without_credentials(&error).contains("cret"), "{error}");
        }
    }

    #[test]
    fn urls_are_normalized() {
        for text in [" http://h:1 ", "HTTP://h:1", "http://h:1/"] {
            assert_eq!(text.parse::<Url>().unwrap().to_string(), "http://h:1", "{text}");
        }
        let secure: Url = "https://[::1]:1/".parse().unwrap();
        assert!(secure.is_secure() && secure.address() == ("::1", 1));
    }

    #[test]
    fn endpoints_have_every_spelling_of_etcds_client() {
        for (text, address, is_secure, server_name) in [
            ("h:1", ("h", 1), false, "h"),
            (":1", ("127.0.0.1", 1), false, "127.0.0.1"),
            ("https://:1", ("127.0.0.1", 1), true, "127.0.0.1"),
            ("http://h:1/v3/?a", ("h", 1), false, "h"),
            ("HTTPS://ann:secret@[::1]:1/", ("::1", 1), true, "::1"),
            ("unix:q.sock", ("q.sock", 0), false, "q.sock"),
            ("unix:/run/q", ("/run/q", 0), false, "q"),
            ("unixs:///run/localhost:1", ("/run/localhost:1", 0), true, "localhost"),
            ("unixs://10.0.0.1:0", ("10.0.0.1:0", 0), true, "10.0.0.1"),
        ] {
            let url = Url::of_endpoint(text, false).unwrap();
            let parsed = (url.address(), url.is_secure(), url.server_name());
            assert_eq!(parsed, (address, is_secure, server_name), "{text}");
        }
        assert!(Url::of_endpoint("h:1", true).unwrap().is_secure());
        assert!(!Url::of_endpoint("http://h:1", true).unwrap().is_secure());
        assert_eq!([":1", "[::]:1"].map(listen_address), ["0.0.0.0:1", "[::]:1"]);
    }

    #[test]
    fn equivalent_urls_share_address_and_scheme() {
        let urls = |text: &str| vec![text.parse::<Url>().unwrap()];
        assert!(urls_are_equivalent(&urls("http://localhost:1"), &urls("http://127.0.0.1:1")));
        assert!(!urls_are_equivalent(&urls("http://127.0.0.1:1"), &urls("https://127.0.0.1:1")));
    }

    #[test]
    fn listening_takes_an_address_or_localhost() {
        let address = |text: &str| text.parse::<Url>().unwrap().bind_address();
        let at = |text: &str| Ok(ListenAddress::Address(text.parse().unwrap()));
        assert_eq!(address("http://[::1]:23"), at("[::1]:23"));
        assert_eq!(address("http://localhost:24"), at("127.0.0.1:24"));
        assert!(address("http://example.com:24").unwrap_err().contains("not on a host name"));
        assert_eq!(address("unix:///run/q.sock"), Ok(ListenAddress::File("/run/q.sock".into())));
    }
}
