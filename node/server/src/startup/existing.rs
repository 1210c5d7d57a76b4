//! Finds a running cluster's members, and identifies this one among them.
//!
//! ```text
//!   --initial-cluster --> peer URLs --GET /quorate/members--> which member has our peer URLs?
//!       none yet: the core's `Search` picks the next peer or gives up,
//!                 while the ports report the wait (waiting.rs)
//! ```
//!
//! The IDs come from the cluster rather than the flags, because an added member's ID is random.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use quorate_common::clock::TICK;
use quorate_common::url::Url;
use quorate_common::{shell, version};
use quorate_core::startup::{RunningCluster, Search, SearchStep};
use quorate_core::types::{ClusterId, NodeId};
use quorate_core::wal::Identity;
use tokio::sync::watch::Sender;
use tokio::time::sleep;

use super::own_urls::OwnUrls;
use crate::config::{Config, url_strings};
use crate::datadir::rejection::{Advice, WITHOUT_QUORUM};
use crate::diagnostics::waiting::Waiting;
use crate::error::{Error, ErrorKind};
use crate::link::{Dialer, Peers};
use crate::peer::http_request::is_etcd;
use crate::peer::members_request;

/// The interval between requests for the current voters.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// This member's IDs, and the cluster that lists it.
pub(crate) type Joining = (Identity, RunningCluster);

/// Queries the peers until one of them lists this member.
pub(crate) async fn find_cluster(
    config: &Config,
    dialer: &Dialer,
    own: Option<Identity>,
    waiting: &Waiting,
) -> Result<Joining, Error> {
    let others = peer_urls(config);
    if others.is_empty() && own.is_some() {
        return Err(ErrorKind::Startup.with(
            "if this member has peers, list them in --initial-cluster so that it can fetch a \
             snapshot",
        ));
    }
    if others.is_empty() {
        return Err(ErrorKind::Startup.with(
            "--initial-cluster-state is existing, but --initial-cluster lists no other member; \
             set the state to new to bootstrap a cluster, or use the value that quorate ctl \
             member add prints",
        ));
    }
    let (mut search, mut errors) = (Search::new(others.len()), Vec::new());
    // A peer that runs etcd, and whether another one runs Quorate.
    let (mut etcd, mut has_quorate) = (None, false);
    loop {
        match search.step() {
            SearchStep::Ask(index) => {
                let url = others[index];
                match members_request::send(url, dialer).await {
                    Ok((cluster, cluster_version)) => {
                        cluster_version
                            .admit(version::RELEASE)
                            .map_err(|error| ErrorKind::Startup.with(error))?;
                        if let Some(own) = identify(config, &cluster, own) {
                            return Ok((own, cluster));
                        }
                        search.not_listed();
                        has_quorate = true;
                    }
                    Err(error) if error.is_not_found() && runs_etcd(url, dialer).await => {
                        errors.push(format!("{url}: it runs etcd"));
                        etcd = Some(url);
                    }
                    Err(error) => errors.push(format!("{url}: {error}")),
                }
            }
            SearchStep::Pause(pause) => {
                if let Some(url) = etcd.filter(|_| own.is_none() && !has_quorate) {
                    return Err(ErrorKind::Startup.with(added_to_etcd(url)));
                }
                let errors = std::mem::take(&mut errors).join("; ");
                if waiting.set_detail(&errors) && !errors.is_empty() {
                    tracing::warn!("looking for the other members: {errors}");
                }
                sleep(TICK * u32::try_from(pause.0).unwrap_or(u32::MAX)).await;
            }
            SearchStep::GiveUp => {
                return Err(ErrorKind::Startup.with(not_listed_error(config, own)));
            }
        }
    }
}

async fn runs_etcd(url: &Url, dialer: &Dialer) -> bool {
    dialer.wait(5 * POLL_INTERVAL, is_etcd(url, dialer)).await.unwrap_or(false)
}

fn added_to_etcd(url: &Url) -> String {
    format!(
        "the peer at {url} runs etcd, and a cluster cannot mix etcd and Quorate members. Remove this \
         member with `etcdctl member remove`. To migrate, replace the binary of each existing member \
         in turn, keep its flags and data directory, and add --migrate-from-etcd"
    )
}

fn not_listed_error(config: &Config, own: Option<Identity>) -> String {
    if let Some(Identity { member, cluster }) = own {
        return format!(
            "member {member} is no longer in cluster {cluster}, or the listed peers belong to \
             another cluster: correct --initial-cluster, or rejoin, skipping any step that is \
             already done: {}",
            Advice::new(config, Some(member)).add()
        );
    }
    let urls = url_strings(&config.advertise_peer).join(",");
    format!(
        "the cluster has no member with the peer URLs {urls}: add it with quorate ctl member add {} \
         --peer-urls={}, and then start it. {WITHOUT_QUORUM}",
        shell::quote(&config.name),
        shell::quote(&urls)
    )
}

/// Polls the peers for the current voters and publishes them, until the receiver is dropped.
pub(crate) async fn follow_voters(
    peers: Arc<Peers>,
    own: ClusterId,
    sender: Sender<BTreeSet<NodeId>>,
) {
    while !sender.is_closed() {
        sleep(POLL_INTERVAL).await;
        let urls: Vec<String> = peers.links().values().flat_map(|link| link.urls()).collect();
        for url in urls.iter().filter_map(|url| url.parse().ok()) {
            // The address of a member that is down may belong to another cluster by now.
            if let Ok((cluster, _)) = members_request::send(&url, &peers.dialer).await
                && cluster.id == own
            {
                sender.send_if_modified(|voters| {
                    std::mem::replace(voters, cluster.voters.clone()) != cluster.voters
                });
                break;
            }
        }
    }
}

/// Returns the URLs of the other members in `--initial-cluster`.
pub(crate) fn peer_urls(config: &Config) -> Vec<&Url> {
    let others = config.founders.iter().filter(|(name, _)| **name != config.listed_as);
    others.flat_map(|(_, urls)| urls).collect()
}

/// Finds this member in a running cluster, by its IDs if it knows them.
fn identify(config: &Config, cluster: &RunningCluster, own: Option<Identity>) -> Option<Identity> {
    if own.is_some() {
        return cluster.identify(own, |_| false);
    }
    // The ports already report the search.
    let matching = OwnUrls::new(&config.advertise_peer, &|| None).members(&cluster.members);
    let matching = cluster.members.iter().filter(|it| matching.contains(&NodeId(it.id)));
    // A stopped peer's name may still resolve to our address. An added member has no name yet.
    let best = matching.min_by_key(|it| !it.name.is_empty() && it.name != config.name)?;
    cluster.identify(None, |it| it.id == best.id)
}
