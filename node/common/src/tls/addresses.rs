//! Verifies a peer certificate's subject alternative names (SANs) against its source address.
//!
//! A certificate without SANs always matches. Otherwise it must contain the address, or a host name
//! that resolves to it. A DNS lookup may outlast the peer's timeout, so it continues after the peer
//! disconnects, and a match is cached for the next attempt.
//!
//! Difference from etcd: a wildcard name matches every address. etcd compares it with the result of
//! a reverse lookup.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::net::lookup_host;

use super::names::Names;

const CACHE_TTL: Duration = Duration::from_secs(60);

/// A cache of matching host names and addresses, with the time of each lookup.
#[derive(Clone, Default)]
pub(crate) struct Addresses(Arc<Mutex<BTreeMap<(String, IpAddr), Instant>>>);

impl Addresses {
    /// Returns an error unless one of `names` matches `address`.
    pub(crate) async fn check(&self, names: &Names, address: IpAddr) -> Result<(), String> {
        if self.matches(names, address.to_canonical(), look_up).await {
            return Ok(());
        }
        Err(format!(
            "x509: certificate is valid for {names}, not {address}, from which the peer connects: \
             set --feature-gates=SetMemberLocalAddr=true on the peer, or skip this check with \
             --peer-skip-client-san-verification"
        ))
    }

    async fn matches<F>(
        &self,
        names: &Names,
        address: IpAddr,
        look_up: impl Fn(String) -> F,
    ) -> bool
    where
        F: Future<Output = Vec<IpAddr>> + Send + 'static,
    {
        let Names { hosts, addresses } = names;
        let wildcard = hosts.iter().any(|host| host.starts_with("*."));
        let nameless = hosts.is_empty() && addresses.is_empty();
        let is_known = |host: &String| self.recent().contains_key(&(host.clone(), address));
        if nameless || wildcard || addresses.contains(&address) || hosts.iter().any(is_known) {
            return true;
        }
        let spawn_lookup = |host: &String| {
            let (cache, host, found) = (self.clone(), host.clone(), look_up(host.clone()));
            tokio::spawn(async move {
                let matches = found.await.contains(&address);
                if matches {
                    cache.recent().insert((host, address), Instant::now());
                }
                matches
            })
        };
        let lookups: FuturesUnordered<_> = hosts.iter().map(spawn_lookup).collect();
        lookups.any(|matches| std::future::ready(matches.unwrap_or(false))).await
    }

    fn recent(&self) -> MutexGuard<'_, BTreeMap<(String, IpAddr), Instant>> {
        let mut cache = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        cache.retain(|_, found| found.elapsed() < CACHE_TTL);
        cache
    }
}

async fn look_up(host: String) -> Vec<IpAddr> {
    let found = lookup_host((host, 0)).await.into_iter().flatten();
    found.map(|found| found.ip().to_canonical()).collect()
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn lookup_that_outlives_its_connection_is_cached() {
        let [own, other] = ["10.0.0.1", "10.0.0.2"].map(|it| it.parse::<IpAddr>().unwrap());
        let names = Names { hosts: vec!["hangs".into(), "slow".into()], addresses: Vec::new() };
        let look_up = |host: String| async move {
            if host == "hangs" { std::future::pending().await } else { vec![own] }
        };
        let cache = Addresses::default();
        let poll_once = |address| cache.matches(&names, address, look_up).now_or_never();
        assert_eq!(poll_once(own), None, "its connection ends here");
        tokio::task::yield_now().await;
        assert_eq!([poll_once(own), poll_once(other)], [Some(true), None]);
        assert!(!cache.matches(&names, other, |_| async move { vec![own] }).await);
    }
}
