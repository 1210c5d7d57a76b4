//! Discovers a cluster's peer or client URLs from DNS SRV records.
//!
//! ```text
//!   --discovery-srv example.com                         with --discovery-srv-name b
//!   _etcd-server-ssl._tcp.example.com  --> https        _etcd-server-ssl-b._tcp.example.com
//!   _etcd-server._tcp.example.com      --> http         _etcd-server-b._tcp.example.com
//! ```
//! Queries go to the system's resolver, or to a server given by a flag, since service registries
//! such as Consul often use their own port. The host names in the records are always resolved by
//! the system.
//!
//! This module applies the search list to short names itself, for both record names together. The
//! resolver would report only its last error, and could find the two in different domains.

use std::net::{IpAddr, SocketAddr};

use hickory_resolver::TokioResolver;
use hickory_resolver::config::{ConnectionConfig, NameServerConfig, ResolverConfig, ResolverOpts};
use hickory_resolver::net::runtime::TokioRuntimeProvider;
use hickory_resolver::net::{DnsError, NetError};
use hickory_resolver::proto::op::ResponseCode;
use hickory_resolver::proto::rr::{Name, RData};
use hickory_resolver::system_conf;

/// More records than any cluster has.
const MAX_RECORDS: usize = 100;

/// A discovery domain.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Domain {
    name: String,
    /// The suffix of the service names, including its dash.
    suffix: String,
    /// Overrides the system's DNS servers.
    server: Option<SocketAddr>,
}

/// The kind of URLs to discover.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SrvService {
    /// Peer URLs (`_etcd-server`), for bootstrapping a cluster.
    Members,
    /// Client URLs (`_etcd-client`).
    Clients,
}

/// An SRV record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Record {
    /// The host, without a trailing dot.
    pub host: String,
    /// The port.
    pub port: u16,
    /// Whether the endpoint uses TLS.
    pub is_secure: bool,
    /// The lowest number is tried first.
    pub priority: u16,
    /// The relative weight among records of the same priority.
    pub weight: u16,
}

impl Domain {
    /// Validates the domain name and the service suffix.
    pub fn new(name: &str, suffix: &str, server: Option<SocketAddr>) -> Result<Self, String> {
        let dash = if suffix.is_empty() { "" } else { "-" };
        let domain = Self { name: name.to_owned(), suffix: format!("{dash}{suffix}"), server };
        let is_url = name.contains("://") || name.contains(':') || name.contains('/');
        for is_secure in [true, false] {
            let service = domain.service(SrvService::Members, is_secure);
            if is_url || name.is_empty() || Name::from_str_relaxed(&service).is_err() {
                return Err(format!(
                    "--discovery-srv: \"{service}\" is not a valid DNS name: expected a domain \
                     such as example.com"
                ));
            }
        }
        Ok(domain)
    }

    /// Returns the DNS name to query.
    fn service(&self, url_kind: SrvService, is_secure: bool) -> String {
        let service = match url_kind {
            SrvService::Members => "etcd-server",
            SrvService::Clients => "etcd-client",
        };
        let ssl = if is_secure { "-ssl" } else { "" };
        format!("_{service}{ssl}{}._tcp.{}", self.suffix, self.name)
    }

    /// Formats both DNS names for a message.
    pub fn services(&self, url_kind: SrvService) -> String {
        format!("{} and {}", self.service(url_kind, true), self.service(url_kind, false))
    }

    /// Describes the DNS server for a message.
    fn source(&self) -> String {
        self.server.map_or_else(|| "DNS".to_owned(), |server| format!("the DNS server {server}"))
    }

    /// Looks up all records. TLS records come first, and each kind is sorted by priority and
    /// weight.
    pub async fn records(&self, url_kind: SrvService) -> Result<Vec<Record>, String> {
        let (config, options) = self.configuration()?;
        let domains = self.candidates(&config, options.ndots);
        let builder = TokioResolver::builder_with_config(config, TokioRuntimeProvider::default());
        let resolver = builder.with_options(options).build();
        let resolver = &resolver.map_err(|error| format!("cannot query DNS: {error}"))?;
        let query = |domain: Self| async move {
            let kind = |is_secure| domain.look_up(resolver, url_kind, is_secure);
            tokio::join!(kind(true), kind(false)).into()
        };
        let mut records = Vec::new();
        let mut reasons = Vec::new();
        for found in search(domains, query).await? {
            match found {
                SrvLookup::Records(found) => records.extend(found),
                SrvLookup::Nothing(reason) => reasons.extend(reason),
            }
        }
        if records.len() > MAX_RECORDS {
            return Err(format!(
                "{} has {} SRV records {}: a cluster can have at most {MAX_RECORDS} members",
                self.source(),
                records.len(),
                self.services(url_kind)
            ));
        }
        if records.is_empty() {
            reasons.dedup();
            let reason = if reasons.is_empty() {
                String::new()
            } else {
                format!(" ({})", reasons.join("; "))
            };
            return Err(format!(
                "{} has no SRV records {}{reason}; check with dig SRV {}",
                self.source(),
                self.services(url_kind),
                self.service(url_kind, false)
            ));
        }
        Ok(records)
    }

    fn configuration(&self) -> Result<(ResolverConfig, ResolverOpts), String> {
        let Some(server) = self.server else {
            return system_configuration().map_err(|error| {
                format!("cannot read the system resolver configuration: {error}")
            });
        };
        let connections = [ConnectionConfig::udp(), ConnectionConfig::tcp()];
        let connections = connections.map(|mut connection| {
            connection.port = server.port();
            connection
        });
        let server = NameServerConfig::new(server.ip(), true, connections.into());
        Ok((ResolverConfig::from_parts(None, Vec::new(), vec![server]), ResolverOpts::default()))
    }

    /// Returns the fully qualified domains to try, in the order of resolv.conf(5).
    fn candidates(&self, config: &ResolverConfig, ndots: usize) -> Vec<Self> {
        if self.name.ends_with('.') {
            return vec![self.clone()];
        }
        let suffixes =
            config.domain().into_iter().chain(config.search()).filter(|suffix| !suffix.is_root());
        let mut names: Vec<String> = suffixes
            .map(|suffix| format!("{}.{}.", self.name, suffix.to_ascii().trim_end_matches('.')))
            .collect();
        names.dedup();
        let is_long = self.service(SrvService::Members, true).matches('.').count() >= ndots;
        names.insert(if is_long { 0 } else { names.len() }, format!("{}.", self.name));
        names.into_iter().map(|name| Self { name, ..self.clone() }).collect()
    }

    /// Queries one name. An inconclusive result is an error, because a member that ignored some
    /// records would bootstrap a different cluster than its peers.
    async fn look_up(
        &self,
        resolver: &TokioResolver,
        url_kind: SrvService,
        is_secure: bool,
    ) -> Result<SrvLookup, String> {
        let service = self.service(url_kind, is_secure);
        let name =
            Name::from_str_relaxed(&service).map_err(|error| format!("{service}: {error}"))?;
        let response = match resolver.srv_lookup(name).await {
            Ok(response) => response,
            Err(NetError::Dns(DnsError::NoRecordsFound(_))) => return Ok(SrvLookup::Nothing(None)),
            // Some servers reject unknown names, but SERVFAIL does not prove that there are no
            // records.
            Err(NetError::Dns(DnsError::ResponseCode(code))) if code != ResponseCode::ServFail => {
                return Ok(SrvLookup::Nothing(Some(format!("response code: {code}"))));
            }
            Err(error) => {
                return Err(format!(
                    "cannot query {} for SRV {service}: {error}; retry, or select another server \
                     with --discovery-dns",
                    self.source()
                ));
            }
        };
        let mut found: Vec<_> = response
            .answers()
            .iter()
            .filter_map(|record| match &record.data {
                // The target "." means that the domain does not offer the service (RFC 2782).
                RData::SRV(srv) if !srv.target.is_root() => Some(srv),
                _ => None,
            })
            .collect();
        found.sort_by_key(|srv| (srv.priority, u16::MAX - srv.weight));
        let records = found.into_iter().map(|srv| Record {
            host: srv.target.to_ascii().trim_end_matches('.').to_owned(),
            port: srv.port,
            is_secure,
            priority: srv.priority,
            weight: srv.weight,
        });
        Ok(SrvLookup::Records(records.collect()))
    }
}

#[cfg(target_vendor = "apple")]
fn system_configuration() -> Result<(ResolverConfig, ResolverOpts), String> {
    system_conf::read_system_conf().map_err(|error| error.to_string())
}

#[cfg(not(target_vendor = "apple"))]
fn system_configuration() -> Result<(ResolverConfig, ResolverOpts), String> {
    let text = match std::fs::read("/etc/resolv.conf") {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Vec::new(),
        read => read.map_err(|error| format!("/etc/resolv.conf: {error}"))?,
    };
    parse_resolv_conf(&text)
}

/// Without a name server, resolv.conf(5) selects the local one. The library would fail instead.
#[cfg(not(target_vendor = "apple"))]
fn parse_resolv_conf(text: &[u8]) -> Result<(ResolverConfig, ResolverOpts), String> {
    let with_local_server = [text, b"\nnameserver 127.0.0.1\n"].concat();
    system_conf::parse_resolv_conf(text)
        .or_else(|_| system_conf::parse_resolv_conf(with_local_server))
        .map_err(|error| error.to_string())
}

/// Returns both results for the first domain that has records. Errors for other domains are
/// reported only if none has any.
async fn search<F: Future<Output = [Result<SrvLookup, String>; 2]>>(
    domains: Vec<Domain>,
    query: impl Fn(Domain) -> F,
) -> Result<Vec<SrvLookup>, String> {
    let mut misses = Vec::new();
    for domain in domains {
        let both = query(domain).await;
        if both.iter().any(|found| matches!(found, Ok(SrvLookup::Records(_)))) {
            return both.into_iter().collect();
        }
        misses.extend(both);
    }
    misses.into_iter().collect()
}

/// The result of one query.
#[derive(Clone, PartialEq, Eq, Debug)]
enum SrvLookup {
    Records(Vec<Record>),
    /// There are no records. Contains the server's reason, if any.
    Nothing(Option<String>),
}

impl Record {
    /// Formats the record as a URL.
    pub fn url(&self) -> String {
        let scheme = if self.is_secure { "https" } else { "http" };
        format!("{scheme}://{}:{}", self.host, self.port)
    }
}

/// Parses the address of a DNS server. The default port is 53.
pub fn server_of(text: &str) -> Result<SocketAddr, String> {
    let with_port = text.parse().ok();
    let without_port = || text.parse::<IpAddr>().ok().map(|ip| SocketAddr::new(ip, 53));
    with_port.or_else(without_port).ok_or_else(|| {
        format!(
            "\"{text}\" is not a valid DNS server address: use the form 10.0.0.2 or 10.0.0.2:8600"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn completions(name: &str, ndots: usize) -> Vec<Domain> {
        let search = ["corp.lan", ".", "lan."].map(|suffix| Name::from_utf8(suffix).unwrap());
        let config = ResolverConfig::from_parts(None, search.into(), Vec::new());
        Domain::new(name, "", None).unwrap().candidates(&config, ndots)
    }

    #[test]
    fn a_name_with_few_dots_is_completed_first() {
        for (name, ndots, expected) in [
            ("a", 2, &["a.", "a.corp.lan.", "a.lan."][..]),
            ("a", 3, &["a.corp.lan.", "a.lan.", "a."]),
            ("a.", 5, &["a."]),
        ] {
            let names: Vec<_> = completions(name, ndots).into_iter().map(|it| it.name).collect();
            assert_eq!(names, expected);
        }
    }

    #[test]
    #[cfg(not(target_vendor = "apple"))]
    fn resolv_conf_without_a_server_selects_the_local_one() {
        for (text, server, search) in [
            ("", "127.0.0.1", 0),
            ("# empty\nsearch corp.lan", "127.0.0.1", 1),
            ("nameserver 127.0.0.53\n", "127.0.0.53", 0),
        ] {
            let (config, _) = parse_resolv_conf(text.as_bytes()).unwrap();
            let servers: Vec<_> =
                config.name_servers().iter().map(|it| it.ip.to_string()).collect();
            assert_eq!(
                (servers, config.search().len()),
                (vec![server.to_owned()], search),
                "{text}"
            );
        }
    }

    #[tokio::test]
    async fn errors_are_ignored_only_if_another_domain_has_records() {
        let (some, none) = (SrvLookup::Records(Vec::new()), SrvLookup::Nothing(None));
        let failed = || Err("failed".to_owned());
        let searched = async |there: [Result<SrvLookup, String>; 2],
                              elsewhere: Result<SrvLookup, String>| {
            let query = |domain: Domain| {
                let elsewhere = [elsewhere.clone(), elsewhere.clone()];
                std::future::ready(if domain.name == "a.corp.lan." {
                    there.clone()
                } else {
                    elsewhere
                })
            };
            search(completions("a", 1), query).await
        };
        assert!(searched([failed(), Ok(some.clone())], Ok(none.clone())).await.is_err());
        assert!(searched([failed(), failed()], Ok(none.clone())).await.is_err());
        let found = searched([Ok(none.clone()), Ok(some.clone())], failed()).await;
        assert_eq!(found, Ok(vec![none, some]));
    }
}
