//! Discovers the initial members from DNS SRV records, and identifies this member among them.

use std::collections::BTreeMap;

use quorate_client::dns::{Domain, Record, SrvService};
use quorate_common::url::{Url, resolve_all};
use quorate_core::discovery::{Address, Mismatch, initial_members, own_index};

use super::with_initial_members;
use crate::config::{Config, url_strings};
use crate::error::{Classify, Error, ErrorKind};

/// Returns `config` with the initial members listed in DNS.
pub(crate) async fn discover(config: &Config, domain: &Domain) -> Result<Config, Error> {
    let records = domain
        .records(SrvService::Members)
        .await
        .map_err(|reason| ErrorKind::Startup.wrap("--discovery-srv", reason))?;
    let services = domain.services(SrvService::Members);
    let urls = records.iter().map(Record::url).map(|url| url.parse::<Url>());
    let urls: Vec<Url> = urls.collect::<Result<_, _>>().map_err(|reason| {
        ErrorKind::Startup.wrap(format!("--discovery-srv: invalid record in {services}"), reason)
    })?;
    let mut own: Vec<Address> = config.advertise_peer.iter().map(address).collect();
    let is_secure = own.iter().any(|own| own.is_secure);
    let mut all = initial_members(urls.iter().map(address).collect(), is_secure);
    // Addresses matter only if no record has one of our host names.
    if matches!(own_index(&all, &own), Err(Mismatch::Missing)) {
        resolve(own.iter_mut().chain(&mut all).collect()).await?;
    }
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
    Address { host: host.to_ascii_lowercase(), port, is_secure: url.is_secure(), places: vec![] }
}

async fn resolve(addresses: Vec<&mut Address>) -> Result<(), Error> {
    // The URL of a Unix socket has no host to resolve.
    let parse = |address: &'_ mut Address| address.to_string().parse::<Url>().ok();
    let (addresses, urls): (Vec<_>, Vec<Url>) =
        addresses.into_iter().filter_map(|it| parse(it).map(|url| (it, url))).unzip();
    // The system resolver blocks.
    let resolved = tokio::task::spawn_blocking(move || resolve_all(&urls)).await;
    let resolved = resolved.map_err(|error| ErrorKind::Startup.with_cause(error))?;
    for (address, places) in addresses.into_iter().zip(resolved) {
        address.places = places;
    }
    Ok(())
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
