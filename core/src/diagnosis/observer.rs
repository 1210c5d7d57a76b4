//! Makes a member's observations, and keeps those of its peers. Times are in milliseconds.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use core::mem::replace;
use core::time::Duration;

use super::samples::Samples;
use crate::api::diagnosispb::{Link, Observation, Progress};
use crate::link::bulk::ChannelStatus;
use crate::member::Consensus;
use crate::types::{Index, NodeId, Term, Ticks};

/// In election timeouts: the silence after which a link is down, the samples of a median, and how
/// long the last fsync describes an idle disk.
const SILENCE: u64 = 2;
const WINDOW: u64 = 5;
const FSYNC_VALIDITY: u64 = 10;
/// The election timeouts for which an election is recent.
pub(super) const ELECTION_WINDOW: u64 = 240;
/// The largest `--election-timeout`.
const MAX_ELECTION_TIMEOUT: u64 = 50_000;

/// Follows consensus and the links of one member.
#[derive(Debug, Default)]
pub struct Observer {
    now: u64,
    election_timeout: u64,
    next_observation: u64,
    leader: (Term, Option<NodeId>),
    /// When it last knew a leader.
    led_at: u64,
    elections: Elections,
    commit_wait: CommitWait,
    peers: BTreeMap<NodeId, Peer>,
    /// The durations of WAL batches, and when the last one finished on the clock of consensus.
    batches: Samples,
    batch_finished: Ticks,
}

#[derive(Debug, Default)]
struct Peer {
    /// Set by each report of the channel, and cleared by each tick.
    is_listed: bool,
    channel: ChannelStatus,
    last_contact: Option<u64>,
    /// When it last showed that it receives from this member.
    last_response: Option<u64>,
    is_up: bool,
    /// The peer's own election timeout, on which the intervals of its messages depend.
    election_timeout: u64,
    last_load: Option<u64>,
    round_trips: Samples,
    /// A committed index that this follower lacks, and since when.
    missing: Option<(Index, u64)>,
}

/// Counts the new leaders that followed an election timeout without one. So it ignores leadership
/// transfers, and the first leader of this process.
#[derive(Debug, Default)]
struct Elections {
    /// The last term with a leader, and when this member last heard from it or led itself.
    last_leader: Option<(Term, u64)>,
    times: VecDeque<u64>,
}

impl Elections {
    fn on_leader(&mut self, term: Term, heard_at: u64, election_timeout: u64) {
        if let Some((last_term, last_heard)) = self.last_leader
            && term > last_term
            && heard_at >= last_heard + election_timeout
        {
            self.times.push_back(heard_at);
        }
        self.last_leader = Some((term, heard_at));
    }

    fn expire(&mut self, now: u64, window: u64) {
        while self.times.pop_front_if(|at| now - *at > window).is_some() {}
    }
}

/// Times one uncommitted entry of a leader after another.
#[derive(Debug, Default)]
struct CommitWait {
    /// The entry, and when it was the last one.
    pending: Option<(Index, u64)>,
    /// How long the one before it took, if there has been a backlog ever since.
    previous: u64,
}

impl CommitWait {
    fn update(&mut self, commit: Index, last: Index, now: u64) {
        if commit >= last {
            *self = Self::default();
        } else if self.pending.is_none_or(|(index, _)| index <= commit) {
            self.previous = self.pending.map_or(0, |(_, since)| now - since);
            self.pending = Some((last, now));
        }
    }

    fn at_least(&self, now: u64) -> u64 {
        self.pending.map_or(0, |(_, since)| self.previous.max(now - since))
    }
}

fn millis(ticks: Ticks) -> u64 {
    ticks.0 * (1000 / Ticks::from_millis(1000).0)
}

impl Observer {
    /// Records a sign that a peer's consensus runs, such as a disk report.
    pub fn on_contact(&mut self, peer: NodeId) {
        self.peers.entry(peer).or_default().last_contact = Some(self.now);
    }

    /// Call it for every current peer before each tick.
    pub fn on_channel(&mut self, peer: NodeId, channel: ChannelStatus) {
        let peer = self.peers.entry(peer).or_default();
        (peer.is_listed, peer.channel) = (true, channel);
        if channel.round_trip.is_some() {
            peer.last_response = Some(self.now);
        }
        if channel.transit.is_some_and(|it| it.is_sending || it.is_receiving) {
            peer.last_load = Some(self.now);
        }
        if !peer.is_up {
            // The first response after an outage measures the outage.
            peer.round_trips = Samples::default();
        } else if let Some(sample) = channel.round_trip {
            let window = WINDOW * self.election_timeout;
            peer.round_trips.push(self.now, sample.as_micros() as u64, window);
        }
    }

    /// Takes the peers' election timeouts from their observations.
    pub fn learn_timeouts(&mut self, observations: &Observations) {
        for (id, peer) in &mut self.peers {
            let theirs = observations.0.get(&id.0).map(|(it, _)| it.election_timeout_ms);
            peer.election_timeout = theirs.unwrap_or(0).min(MAX_ELECTION_TIMEOUT);
        }
    }

    /// Advances time. Returns whether an observation is due for the peers.
    pub fn tick(&mut self, elapsed: Ticks, consensus: &Consensus) -> bool {
        let node = consensus.raft_node();
        // A longer time means that this process was paused, not that a peer was silent.
        self.now += millis(elapsed.min(node.config().heartbeat_interval));
        self.election_timeout = millis(node.config().election_timeout);
        let (now, timeout, commit) = (self.now, self.election_timeout, node.log().commit_index());
        let leader = (node.current_term(), node.leader_id());
        let mut is_due = replace(&mut self.leader, leader) != leader;
        if node.leader_id().is_some() {
            self.led_at = now;
            let silence = if node.is_leader() { 0 } else { millis(node.election_elapsed()) };
            self.elections.on_leader(node.current_term(), now.saturating_sub(silence), timeout);
        }
        self.elections.expire(now, ELECTION_WINDOW * timeout);
        let last = if node.is_leader() { node.log().last().index } else { commit };
        self.commit_wait.update(commit, last, now);
        self.peers.retain(|_, peer| replace(&mut peer.is_listed, false));
        for (id, peer) in &mut self.peers {
            let timeout = timeout.max(peer.election_timeout);
            let is_within =
                |at: Option<u64>, timeouts| at.is_some_and(|at| now - at <= timeouts * timeout);
            // An idle channel requests one response per election timeout.
            let is_recent =
                is_within(peer.last_contact, SILENCE) && is_within(peer.last_response, SILENCE + 1);
            let is_up = is_recent && peer.channel.is_connected;
            is_due |= replace(&mut peer.is_up, is_up) != is_up;
            peer.missing = node.progress(*id).and_then(|progress| {
                let mut goals = peer.missing.into_iter().chain([(commit, now)]);
                goals.find(|(index, _)| *index > progress.match_index())
            });
        }
        let (finished, duration) = consensus.disks().last_batch();
        if replace(&mut self.batch_finished, finished) != finished {
            self.batches.push(now, millis(duration), WINDOW * timeout);
        }
        is_due |= now >= self.next_observation;
        if is_due {
            // A fixed rate would take much of a link that is slow enough to need a long timeout.
            self.next_observation = now + timeout / 2;
        }
        is_due
    }

    /// Returns what consensus and the links show. The driver adds the rest.
    ///
    /// Ticks are too coarse for a fast disk, so the driver also passes the last fsync's duration.
    #[must_use]
    pub fn observe(&self, consensus: &Consensus, last_fsync: Option<Duration>) -> Observation {
        let (view, disks, timeout) = (consensus.view(), consensus.disks(), self.election_timeout);
        let (write_wait, latest) = (millis(disks.write_wait()), self.batches.latest());
        // One batch that takes an election timeout is evidence enough.
        let longest = latest.map_or(0, |(_, duration)| duration).max(write_wait);
        let batch = if longest > timeout { Some(longest) } else { self.batches.median() };
        let resolution = millis(Ticks(1));
        let precise = last_fsync.map(|it| (it.as_micros() as u64).min(2000 * resolution));
        Observation {
            id: consensus.raft_node().id().0,
            election_timeout_ms: timeout,
            term: view.term.0,
            leader: view.leader.map_or(0, |leader| leader.0),
            commit: view.commit.0,
            applied: view.applied.0,
            links: self.peers.iter().map(|(id, peer)| self.link(consensus, *id, peer)).collect(),
            fsync_us: batch.filter(|it| *it > resolution).map(|it| 1000 * it).or(precise),
            is_fsync_recent: write_wait > timeout
                || latest.is_some_and(|(at, _)| self.now - at <= FSYNC_VALIDITY * timeout),
            write_wait_ms: write_wait,
            apply_wait_ms: millis(disks.apply_wait()),
            is_below_reserve: !disks.has_space(),
            voters: consensus.raft_node().membership().voters.iter().map(|id| id.0).collect(),
            leaderless_ms: self.now - self.led_at,
            elections: self.elections.times.len() as u32,
            commit_wait_ms: self.commit_wait.at_least(self.now),
            ..Observation::default()
        }
    }

    fn link(&self, consensus: &Consensus, id: NodeId, peer: &Peer) -> Link {
        let node = consensus.raft_node();
        Link {
            peer: id.0,
            is_up: peer.is_up,
            last_contact_ms: peer.last_contact.map(|at| self.now - at),
            round_trip_us: peer.round_trips.median(),
            transit_ms: peer.channel.oldest.as_millis() as u64,
            progress: node.progress(id).map(|progress| Progress {
                is_active: progress.activity().is_active(),
                missing: node.log().commit_index().0.saturating_sub(progress.match_index().0),
                missing_ms: peer.missing.map_or(0, |(_, since)| self.now - since),
            }),
            has_load: (peer.last_load)
                .is_some_and(|at| self.now - at <= WINDOW * self.election_timeout),
            ..Link::default()
        }
    }
}

/// The latest observation of a member and of each peer. Times are those of any monotonic clock.
#[derive(Debug, Default)]
pub struct Observations(BTreeMap<u64, (Observation, Duration)>);

impl Observations {
    /// Records this member's observation, and forgets the peers that it no longer has.
    pub fn set_own(&mut self, own: Observation, now: Duration) {
        self.0.retain(|id, _| own.links.iter().any(|link| link.peer == *id));
        self.0.insert(own.id, (own, now));
    }

    /// Records an observation, which can describe only its sender.
    pub fn receive(&mut self, from: NodeId, observation: Observation, now: Duration) {
        self.0.insert(from.0, (Observation { id: from.0, ..observation }, now));
    }

    /// Returns them all, with their ages.
    #[must_use]
    pub fn list(&self, now: Duration) -> Vec<Observation> {
        let age = |at: &Duration| now.saturating_sub(*at).as_millis() as u64;
        self.0.values().map(|(it, at)| Observation { age_ms: age(at), ..it.clone() }).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elections_are_forgotten_after_the_window() {
        let mut elections = Elections::default();
        for (term, at) in [(1, 0), (2, 1000), (3, 2000)] {
            elections.on_leader(Term(term), at, 1000);
        }
        for (now, count) in [(6000, 2), (6001, 1), (7001, 0)] {
            elections.expire(now, 5000);
            assert_eq!(elections.times.len(), count, "at {now} ms");
        }
    }
}
