//! Discovers endpoints from DNS SRV records (`--discovery-srv`).
//!
//! Anyone who can forge a DNS response can list a plaintext endpoint, so those are ignored if the
//! flags ask for TLS.
//!
//! Differences from etcd: etcdctl ignores them only with `--insecure-discovery=false`. If none
//! remain, it falls back to `--endpoints`, which defaults to localhost. Quorate fails.

use quorate_client::dns::{Domain, Record, SrvService, server_of};
use quorate_client::failure::{Exit, Failure};
use quorate_common::to_stderr;

use super::settings::{Global, Settings};

/// Returns the discovery domain, if one is set.
fn domain(flags: &Global) -> Result<Option<Domain>, Failure> {
    let invalid = |reason| Failure::new(Exit::Arguments, reason);
    let Global { discovery_srv: name, discovery_srv_name: suffix, discovery_dns: server, .. } =
        flags;
    if name.is_empty() {
        return Ok(None);
    }
    let server = (!server.is_empty()).then(|| server_of(server)).transpose().map_err(invalid)?;
    Domain::new(name, suffix, server).map(Some).map_err(invalid)
}

/// Replaces the endpoints in `settings` with discovered ones, if a domain is set.
pub(crate) async fn find_endpoints(settings: &mut Settings, flags: &Global) -> Result<(), Failure> {
    let Some(domain) = domain(flags)? else { return Ok(()) };
    let failed = |reason| Failure::new(Exit::Error, format!("--discovery-srv: {reason}"));
    let records = domain.records(SrvService::Clients).await.map_err(failed)?;
    let (plain, secure): (Vec<Record>, Vec<Record>) =
        records.into_iter().partition(|record| !record.is_secure);
    let mut endpoints: Vec<String> = secure.iter().map(Record::url).collect();
    let plaintext_needs = if flags.insecure_discovery {
        settings.plaintext_needs
    } else {
        Some("--insecure-discovery")
    };
    if plaintext_needs.is_none() {
        endpoints.extend(plain.iter().map(Record::url));
    } else {
        for record in &plain {
            to_stderr!("ignoring discovered insecure endpoint \"{}\"", record.url());
        }
    }
    if let Some(flag) = plaintext_needs
        && endpoints.is_empty()
    {
        let services = domain.services(SrvService::Clients);
        let reason =
            format!("{services} list no TLS endpoint; set {flag} to accept plaintext endpoints");
        return Err(failed(reason));
    }
    settings.client.endpoints = endpoints;
    Ok(())
}
