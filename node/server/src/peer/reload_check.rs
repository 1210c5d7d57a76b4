//! Tries a new connection to a peer after its URLs have changed, or either side has reloaded its
//! certificates.
//!
//! Existing connections outlive both, so a mistake would go unnoticed until the next restart. The
//! check only requests the member list, and replaces no connection.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_common::url::Url;
use quorate_core::api::diagnosispb::DialFailure;
use quorate_core::types::NodeId;
use tokio::time::sleep;

use super::error::PeerRequestError;
use super::{dial_failure, members_request};
use crate::link::{Link, Peers};
use crate::member::Member;

/// Longer than the interval at which the dialer reloads its own copy of the files.
const INTERVAL: Duration = Duration::from_secs(2);

enum Handshake {
    Succeeded,
    Rejected(String),
    /// This says nothing about certificates.
    Unreached(DialFailure),
}

/// What a new connection depends on.
#[derive(Clone, PartialEq)]
struct Settings {
    urls: Vec<String>,
    reloads: [u64; 2],
}

pub(crate) async fn run(member: Arc<Member>, peers: Arc<Peers>) {
    // As of the last connection that has worked.
    let mut verified = BTreeMap::<NodeId, Settings>::new();
    loop {
        let links = peers.links();
        verified.retain(|peer, _| links.contains_key(peer));
        let current = |link: &Arc<Link>| Settings {
            urls: link.urls(),
            reloads: member.view.tls_reloads(link.peer),
        };
        let settings = Vec::from_iter(links.values().map(current));
        sleep(INTERVAL).await;
        for (link, settings) in links.values().zip(settings).filter(|(link, _)| link.is_active()) {
            let known = verified
                .entry(link.peer)
                .or_insert(Settings { reloads: [0; 2], ..settings.clone() });
            let has_failed = member.view.has_dial_problem(link.peer);
            if (*known != settings || has_failed)
                && check(&member, link, known.urls != settings.urls).await
            {
                *known = settings;
            }
        }
    }
}

/// Records the result of a new connection in the view, and returns whether it has worked.
async fn check(member: &Member, link: &Link, has_new_urls: bool) -> bool {
    let peer = link.peer;
    match try_urls(link).await {
        Handshake::Succeeded => {
            member.view.set_fails_after_reload(peer, false);
            member.view.set_url_failure(peer, DialFailure::None);
            return true;
        }
        Handshake::Rejected(_) if has_new_urls => {
            member.view.set_url_failure(peer, DialFailure::Tls);
        }
        Handshake::Unreached(failure) if has_new_urls => member.view.set_url_failure(peer, failure),
        Handshake::Rejected(reason) => {
            if !member.view.set_fails_after_reload(peer, true) {
                tracing::warn!(
                    %peer,
                    name = member.names.get(peer),
                    "since a reload of certificates, a new connection to this peer fails, \
                     although the existing one still works: {reason}"
                );
            }
        }
        Handshake::Unreached(_) => {}
    }
    false
}

/// One working URL is enough, as it is for the link.
async fn try_urls(link: &Link) -> Handshake {
    let mut result = Handshake::Unreached(DialFailure::None);
    for url in link.urls().iter().filter_map(|url| url.parse::<Url>().ok()) {
        match try_url(link, &url).await {
            Handshake::Succeeded => return Handshake::Succeeded,
            Handshake::Unreached(_) if matches!(result, Handshake::Rejected(_)) => {}
            failure @ (Handshake::Rejected(_) | Handshake::Unreached(_)) => result = failure,
        }
    }
    result
}

async fn try_url(link: &Link, url: &Url) -> Handshake {
    let stream = match link.dialer.dial(url).await {
        Ok(stream) => stream,
        Err(error) => {
            return match dial_failure::classify(&error) {
                DialFailure::Tls => Handshake::Rejected(error.into()),
                failure => Handshake::Unreached(failure),
            };
        }
    };
    // In TLS 1.3, the server rejects a client certificate only after the client has finished.
    match link.dialer.wait(members_request::TIMEOUT, members_request::send_to(stream, url)).await {
        Ok(Err(PeerRequestError::Failed(reason))) if url.is_secure() => Handshake::Rejected(reason),
        Ok(Err(PeerRequestError::Failed(_))) | Err(_) => {
            Handshake::Unreached(DialFailure::NoResponse)
        }
        Ok(_) => Handshake::Succeeded,
    }
}
