//! What the network has shown a member of its peers, and how soon it must notice a dead leader.

use std::collections::{BTreeMap, BTreeSet};

use crate::base::ids::index_of;
use crate::base::time::{MILLI, Micros, Span};
use crate::base::violation::{Invariant, Violation};
use crate::cluster::checker::{Check, LinkEvent};
use crate::cluster::member_time::MemberTime;
use crate::cluster::{Cluster, Name, links};

/// A member pauses for at most 150 ms in total to dial all URLs of a peer. The rest is slack.
const LIMIT: Micros = 200 * MILLI;

/// The dials of one process.
#[derive(Debug, Default)]
pub(crate) struct Detection {
    peers: BTreeMap<usize, Dials>,
    /// The leader whose process has exited, and since when nothing has hidden that.
    dead_leader: Option<(usize, MemberTime)>,
}

#[derive(Debug, Default)]
struct Dials {
    /// The URL of the dial in progress.
    pending: Option<usize>,
    /// The URLs that refused their latest dial, after the last connection had closed.
    refused: BTreeSet<usize>,
}

impl Detection {
    /// Returns whether the event is evidence that the peer is down.
    pub(crate) fn on_link(
        &mut self,
        cluster: &Cluster,
        member: usize,
        peer: usize,
        event: LinkEvent,
    ) -> bool {
        let dials = self.peers.entry(peer).or_default();
        match event {
            LinkEvent::Dialing { url } => {
                dials.pending = Some(url);
                dials.refused.remove(&url);
                return false;
            }
            LinkEvent::Refused => {
                let url = dials.pending.take();
                dials.refused.extend(url.filter(|_| !links::has_socket(cluster, member, peer)));
                return dials.refused.len() == links::peer_urls(cluster)
                    && links::has_fast_failover(cluster);
            }
            LinkEvent::Failed => dials.pending = None,
            LinkEvent::Established => *dials = Dials::default(),
            LinkEvent::Accepted => dials.refused.clear(),
            // A dial in progress takes the place of the one to the first new URL.
            LinkEvent::UrlsChanged => {
                *dials = Dials { pending: dials.pending.and(Some(0)), ..Dials::default() }
            }
        }
        self.restart_timer(peer);
        false
    }

    /// The member has reason to think that `peer` may be running, such as a late message.
    pub(crate) fn restart_timer(&mut self, peer: usize) {
        self.dead_leader.take_if(|(leader, _)| *leader == peer);
    }

    /// Bounds how long a member follows a dead process, whether or not it has dialed it.
    pub(crate) fn check(&mut self, cluster: &Cluster, member: usize, ticked: bool) -> Check {
        let leader = cluster.hosts[member].view().and_then(|view| view.leader).map(index_of);
        let dead = leader.filter(|leader| cluster.hosts[*leader].process.is_none());
        self.dead_leader.take_if(|(leader, _)| Some(*leader) != dead);
        let Some(leader) = dead.filter(|_| links::has_fast_failover(cluster)) else {
            return Ok(());
        };
        // After a power loss or in a partition, connections stay open and dials hang.
        let awaits_network = links::has_socket(cluster, member, leader)
            || self.peers.get(&leader).is_some_and(|dials| dials.pending.is_some());
        let now = cluster.time_of(member);
        let Some((_, since)) = &mut self.dead_leader else {
            self.dead_leader = (!awaits_network).then_some((leader, now));
            return Ok(());
        };
        if ticked && awaits_network {
            since.skip_tick();
        }
        let waited = now.usable_since(*since);
        if waited <= LIMIT {
            return Ok(());
        }
        let what = format!(
            "{} still follows a dead leader {} after its connections closed; expected at most \
             {}: {}",
            Name(member),
            Span(waited),
            Span(LIMIT),
            self.describe(cluster, member, leader)
        );
        Violation::of(Invariant::ElectionTiming, what)
    }

    /// The real state of a peer, for a verdict.
    pub(crate) fn describe(&self, cluster: &Cluster, member: usize, peer: usize) -> String {
        let state = if cluster.hosts[peer].as_running().is_none() {
            "is down"
        } else if cluster.network.connections.is_rejected(member, peer) {
            "runs behind a rejecting firewall"
        } else {
            "is running"
        };
        let refused = self.peers.get(&peer).map_or(0, |dials| dials.refused.len());
        format!(
            "{} {state}, and {refused} of its {} peer URLs refused a connection",
            Name(peer),
            links::peer_urls(cluster)
        )
    }
}
