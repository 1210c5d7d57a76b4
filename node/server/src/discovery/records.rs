//! Discovers the initial members from DNS SRV records, and identifies this member among them.

use std::collections::BTreeMap;

use quorate_client::dns::{Domain, Record, SrvService};
use quorate_common::url::Url;
use quorate_core::discovery::{Address, Mismatch, initial_members, own_index};

use super::with_initial_members;
use crate::config::{Config, url_strings};
use crate::error::{Classify, Error, ErrorKind};

/// Returns `config` with the initial members listed in DNS.
pub async fn discover(config: &Config, domain: &Domain) -> Result<Config, Error> {
    let records = domain
        .records(SrvService::Members)
        .await
        .map_err(|reason| ErrorKind::Startup.wrap("--discovery-srv", reason))?;
    let services = domain.services(SrvService::Members);
    let urls = records.iter().map(Record::url).map(|url| url.parse::<Url>());
    let urls: Vec<Url> = urls.collect::<Result<_, _>>().map_err(|reason| {
        ErrorKind::Startup.wrap(format!("--discovery-srv: invalid record in {services}"), reason)
    })?;
    // The system resolver blocks.
    let advertised = config.advertise_peer.clone();
    let addresses = |urls: Vec<Url>| urls.iter().map(address).collect::<Vec<_>>();
    let looked_up = tokio::task::spawn_blocking(move || (addresses(urls), addresses(advertised)));
    let (records, own) = looked_up.await.map_err(|error| ErrorKind::Startup.with_cause(error))?;
    let is_secure = own.iter().any(|own| own.is_secure);
    let all = initial_members(records, is_secure);
    let listed = all.iter().map(Address::to_string).collect::<Vec<_>>().join(", ");
    let own = match own_index(&all, &own) {
        Ok(own) => name(&all[own]),
        // A joining member only needs peers to contact.
        Err(Mismatch::Missing) if !config.may_found => String::new(),
        Err(reason) => {
            return Err(ErrorKind::Startup.with(explain(config, &reason, &services, &listed)));
        }
    };
    let mut members = BTreeMap::new();
    for address in &all {
        let url = address.to_string().parse::<Url>().or_kind(ErrorKind::Startup)?;
        members.insert(name(address), vec![url]);
    }
    tracing::info!("discovered members in DNS: {listed}");
    Ok(with_initial_members(config, members, (&own, &config.token)))
}

fn address(url: &Url) -> Address {
    let (host, port) = url.address();
    let (is_secure, places) = (url.is_secure(), url.resolve());
    Address { host: host.to_ascii_lowercase(), port, is_secure, places }
}

/// Returns a member's placeholder name, used until it publishes its own.
fn name(address: &Address) -> String {
    format!("{}:{}", address.host, address.port)
}

fn explain(config: &Config, error: &Mismatch, services: &str, listed: &str) -> String {
    let own = url_strings(&config.advertise_peer).join(",");
    let own = format!("--initial-advertise-peer-urls is {own}");
    match error {
        Mismatch::Missing => format!(
            "cannot find local etcd member \"{}\" in SRV records: {services} list {listed}, and \
             {own}; one record must resolve to the same address and port",
            config.name
        ),
        Mismatch::Scheme(record) => format!(
            "the SRV records {services} have {record} for this member, but {own}: records with -ssl are for \
             https, the others for http"
        ),
        Mismatch::Several(records) => {
            let records = records.iter().map(Address::to_string).collect::<Vec<_>>().join(" and ");
            format!(
                "the SRV records {services} have {records} for this member, which peers would \
                 treat as several members: use one record and one URL ({own})"
            )
        }
    }
}
