//! One member's side of the agreement. Its next step depends only on its own status, the latest
//! status of each peer, and a timer.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use super::status::{Ballot, Log, Stage, Status};
use crate::api::etcdserverpb::Member;
use crate::link::TimeoutScale;
use crate::types::{NodeId, Ticks};

/// How often a member exchanges its status with each peer. It also does so after each change.
pub const EXCHANGE_INTERVAL: Ticks = Ticks::from_millis(200);
/// A peer that is silent for this long is forgotten: it may have returned to etcd.
const PEER_TIMEOUT: Ticks = Ticks::from_millis(2000);
/// How long the first ballot may stall before another starts. It grows with the round, up to tenfold.
const BALLOT_TIMEOUT: Ticks = Ticks::from_millis(1000);
pub(super) const MAX_PEERS: usize = 100;

/// What the driver does next.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// Make this status durable, then pass it to [`Agreement::persisted`].
    Persist(Box<Status>),
    /// Download the converted data of a log from one of these members. Once it is verified and
    /// durable, call [`Agreement::fetched`]. This step repeats until then.
    Fetch(Log, Vec<NodeId>),
    /// Wait for a status or a tick.
    Wait,
    /// This log is chosen. A member that holds its data installs it; any other joins by snapshot.
    Decided(Log),
}

/// The agreement, as one process sees it.
#[derive(Clone, Debug)]
pub struct Agreement {
    own: Status,
    /// The latest status of each peer, and the time since it arrived.
    peers: BTreeMap<u64, (Status, Ticks)>,
    /// The owners of the logs whose converted data this member holds.
    held: BTreeSet<u64>,
    /// The time since this member's status last changed.
    stalled: Ticks,
    pub(super) scale: TimeoutScale,
}

impl Agreement {
    /// Starts from the durable status.
    #[must_use]
    pub fn new(own: Status, scale: TimeoutScale) -> Self {
        let held = own.choice.iter().chain([&own.log]).map(|log| log.owner).collect();
        Self { own, peers: BTreeMap::new(), held, stalled: Ticks(0), scale }
    }

    /// Returns the durable status, which may be sent to peers.
    #[must_use]
    pub fn status(&self) -> &Status {
        &self.own
    }

    /// Returns the members to exchange statuses with, using the URLs in the most up-to-date log.
    #[must_use]
    pub fn peers(&self) -> BTreeMap<NodeId, &Member> {
        let mut logs: Vec<&Log> = self.all().map(|status| &status.log).collect();
        logs.sort_by_key(|log| log.rank());
        let members = logs.into_iter().flat_map(|log| &log.members);
        let peers = members.filter(|member| member.id != self.own.log.owner);
        peers.map(|member| (NodeId(member.id), member)).collect()
    }

    /// Whether `peer` is known to be fenced.
    #[must_use]
    pub fn is_fenced(&self, peer: NodeId) -> bool {
        self.peers.contains_key(&peer.0)
    }

    /// Records the status of a peer that this member dialed. Statuses may be lost, duplicated and
    /// reordered.
    pub fn receive(&mut self, status: Status) {
        let peer = status.log.owner;
        let fits = self.peers.len() < MAX_PEERS || self.peers.contains_key(&peer);
        if status.cluster == self.own.cluster && peer != self.own.log.owner && fits {
            self.peers.insert(peer, (status, Ticks(0)));
        }
    }

    /// Advances time.
    pub fn tick(&mut self, ticks: Ticks) {
        self.stalled.0 = self.stalled.0.saturating_add(ticks.0);
        self.peers.retain(|_, (_, age)| {
            age.0 = age.0.saturating_add(ticks.0);
            *age < self.scale.ticks(PEER_TIMEOUT)
        });
    }

    /// Responds to [`Step::Persist`].
    pub fn persisted(&mut self, status: Status) {
        self.check_successor(&status);
        self.own = status;
        self.stalled = Ticks(0);
    }

    /// Checks the invariants that relate a member's next durable status to its last.
    fn check_successor(&self, next: &Status) {
        let last = &self.own;
        assert_eq!(next.log, last.log, "a member reports one log");
        assert!(next.stage() >= last.stage(), "the stage goes back");
        assert!(next.promised >= last.promised, "a promise is withdrawn");
        assert!(last.decision().is_none(), "a decision is final");
        if next.accepted != last.accepted {
            assert!(next.has_offered(), "a member accepts before it offers");
            assert_eq!(next.accepted, last.promised, "a member accepts in another ballot");
            let is_held = next.choice.as_ref().is_some_and(|log| self.held.contains(&log.owner));
            assert!(is_held, "a member accepts a log without its data");
        }
    }

    /// Responds to [`Step::Fetch`].
    pub fn fetched(&mut self, log: &Log) {
        self.held.insert(log.owner);
    }

    /// Decides what to do next.
    #[must_use]
    pub fn step(&self) -> Step {
        let own = &self.own;
        if let Some(log) = own.decision() {
            return Step::Decided(log.clone());
        }
        if let Some(log) = self.chosen() {
            let choice = Some(log.clone());
            return persist(Status { stage: Stage::Decided.into(), choice, ..own.clone() });
        }
        if !own.has_offered() {
            // Offering is irreversible, so wait until a quorum has converted its logs.
            let offer = || persist(Status { stage: Stage::Offered.into(), ..own.clone() });
            return self.best_log_of_quorum(|_| true).map_or(Step::Wait, |_| offer());
        }
        let highest = self.all().map(|status| status.promised).fold(own.promised, Ballot::max);
        if highest > own.promised {
            return persist(Status { promised: highest, ..own.clone() });
        }
        if let Some(log) = self.proposal().filter(|_| own.accepted < own.promised) {
            return self.accept(log);
        }
        if self.starts_ballot() {
            let promised =
                Ballot { round: highest.round.saturating_add(1), proposer: own.log.owner };
            return persist(Status { promised, ..own.clone() });
        }
        Step::Wait
    }

    /// A log is chosen once a quorum has accepted it in the same ballot.
    pub(super) fn chosen(&self) -> Option<&Log> {
        self.all().find_map(Status::decision).or_else(|| {
            self.all().find_map(|status| {
                let acceptors = self.group(|other| other.accepted == status.accepted);
                status.choice.as_ref().filter(|log| log.is_quorum(&acceptors))
            })
        })
    }

    /// Whether the fenced peers can choose a log without this member.
    pub(super) fn are_peers_a_quorum(&self) -> bool {
        self.best_log_of_quorum(|status| status.log.owner != self.own.log.owner).is_some()
    }

    pub(super) fn fenced_peers(&self) -> impl Iterator<Item = &Status> {
        self.peers.values().map(|(status, _)| status)
    }

    /// Returns the log to accept in the promised ballot. A proposer proposes by accepting, so even
    /// after a crash a ballot has only one proposal.
    fn proposal(&self) -> Option<&Log> {
        let ballot = self.own.promised;
        if ballot.proposer != self.own.log.owner {
            return self.all().find(|status| status.accepted == ballot)?.choice.as_ref();
        }
        let has_promised = |status: &Status| status.promised == ballot;
        let best = self.best_log_of_quorum(has_promised)?;
        // An earlier ballot may have chosen a log. If so, it is the one that was accepted last.
        let latest = self.group(has_promised).into_iter().max_by_key(|status| status.accepted)?;
        Some(latest.choice.as_ref().unwrap_or(best))
    }

    fn accept(&self, log: &Log) -> Step {
        if self.held.contains(&log.owner) {
            let (accepted, choice) = (self.own.promised, Some(log.clone()));
            return persist(Status { accepted, choice, ..self.own.clone() });
        }
        let holders =
            self.group(|status| status.log == *log || status.choice.as_ref() == Some(log));
        Step::Fetch(log.clone(), holders.iter().map(|status| status.identity().member).collect())
    }

    /// The owner of the best log starts the first ballot, because it has nothing to download.
    fn starts_ballot(&self) -> bool {
        let Some(best) = self.best_log_of_quorum(Status::has_offered) else { return false };
        let round = self.own.promised.round;
        let is_first = round == 0 && best.owner == self.own.log.owner;
        is_first || self.stalled.0 >= self.scale.ticks(BALLOT_TIMEOUT).0 * (round.min(9) + 1)
    }

    /// Returns the most up-to-date log in a group, if the group is a quorum according to that log.
    fn best_log_of_quorum(&self, is_in: impl Fn(&Status) -> bool) -> Option<&Log> {
        let group = self.group(is_in);
        let best = group.iter().map(|status| &status.log).max_by_key(|log| log.rank())?;
        best.is_quorum(&group).then_some(best)
    }

    fn group(&self, is_in: impl Fn(&Status) -> bool) -> Vec<&Status> {
        self.all().filter(|status| is_in(status)).collect()
    }

    fn all(&self) -> impl Iterator<Item = &Status> {
        self.fenced_peers().chain([&self.own])
    }
}

fn persist(status: Status) -> Step {
    Step::Persist(Box::new(status))
}
