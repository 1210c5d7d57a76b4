//! Wraps a migration participant in a model that predicts and checks each of its outputs.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::api::etcdserverpb::Member;
use quorate_core::link::TimeoutScale;
use quorate_core::migration::{Action, Log, Participant, Stage, Status};
use quorate_core::types::{LogId, NodeId, Ticks};

use super::paxos::{Group, decision, describe, rank};

/// The timeouts, in ticks.
const FORGET_PEER: u64 = 200;
const CONVERT: u64 = 50;
const GIVE_UP: u64 = 1000;
const ANNOUNCE: u64 = 50;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Conversion {
    Pending,
    Failed,
    /// It has failed, but the peers are a quorum.
    LeftToPeers,
    Done,
}

#[derive(Clone)]
pub(crate) struct Process {
    real: Participant,
    own: Status,
    committed: LogId,
    conversion: Conversion,
    now: u64,
    /// The last tick at which the peers were a quorum.
    had_quorum: u64,
    has_peer_connected: bool,
    /// The valid responses, and when they arrived.
    responses: BTreeMap<u64, (Status, u64)>,
    introduced: BTreeMap<u64, Member>,
    held: BTreeSet<u64>,
    /// When its state last changed, and the dials and requests since then.
    changed: u64,
    dialed: BTreeSet<u64>,
    requests: BTreeMap<u64, Status>,
}

impl Process {
    pub(crate) fn start(own: Status, committed: LogId) -> Self {
        let (real, conversion) = if own.stage() >= Stage::Offered {
            (Participant::resume(own.clone(), committed, TimeoutScale::default()), Conversion::Done)
        } else if lacks(&own.log, committed) {
            (Participant::new(own.clone(), committed, TimeoutScale::default()), Conversion::Failed)
        } else {
            (Participant::new(own.clone(), committed, TimeoutScale::default()), Conversion::Pending)
        };
        Self {
            real,
            held: own.choice.iter().chain([&own.log]).map(|log| log.owner).collect(),
            own,
            committed,
            conversion,
            now: 0,
            had_quorum: 0,
            has_peer_connected: false,
            responses: BTreeMap::new(),
            introduced: BTreeMap::new(),
            changed: 0,
            dialed: BTreeSet::new(),
            requests: BTreeMap::new(),
        }
    }

    pub(crate) fn status(&self) -> Option<Status> {
        let expected = (self.conversion == Conversion::Done).then_some(&self.own);
        let reported = self.real.status();
        expect_eq!(reported, expected, "the status of member {}", self.own.log.owner);
        reported.cloned()
    }

    pub(crate) fn contacts(&self) -> Vec<&Member> {
        let dialed: Vec<&Member> = self.real.contacts().collect();
        let expected: Vec<&Member> =
            self.listed().into_values().chain(self.introduced.values()).collect();
        expect_eq!(dialed, expected, "the peers of member {}", self.own.log.owner);
        dialed
    }

    pub(crate) fn step(&self) -> Action {
        let (id, action, expected) = (self.own.log.owner, self.real.step(), self.predict());
        assert!(
            action == expected,
            "member {id} decides to {}; expected it to {}, with responses from {:?} and {} ticks \
             after its last change",
            describe(&action),
            describe(&expected),
            self.responses.keys(),
            self.now - self.changed,
        );
        let may_give_up = matches!(self.conversion, Conversion::Pending | Conversion::Failed)
            && self.everyone().chosen().is_none();
        expect_eq!(self.real.is_starting(), may_give_up, "whether member {id} is starting");
        expect_eq!(
            self.real.has_peer_connected(),
            self.has_peer_connected,
            "whether a peer has connected to member {id}"
        );
        action
    }

    pub(crate) fn tick(&mut self, ticks: Ticks) {
        self.real.tick(ticks);
        self.now += ticks.0;
        self.responses.retain(|_, (_, arrived)| self.now < *arrived + FORGET_PEER);
        if self.are_peers_a_quorum() {
            self.had_quorum = self.now;
        }
    }

    pub(crate) fn on_handshake(&mut self) {
        self.real.on_handshake();
        self.has_peer_connected = true;
    }

    /// Returns whether it dials its peers at once.
    pub(crate) fn on_request(&mut self, theirs: &Status) -> bool {
        let is_new = theirs.cluster == self.own.cluster && self.record_request(theirs);
        let (dials, id) = (self.real.on_request(theirs), self.own.log.owner);
        expect_eq!(
            dials,
            is_new,
            "whether member {id} dials after a request from {}",
            theirs.log.owner
        );
        dials
    }

    pub(crate) fn on_response(&mut self, peer: u64, theirs: Option<Status>) {
        self.real.on_response(NodeId(peer), theirs.clone());
        self.dialed.insert(peer);
        if let Some(theirs) = theirs.filter(|it| it.log.owner == peer && self.is_valid(it)) {
            self.responses.insert(peer, (theirs, self.now));
        }
        let (is_valid, id) = (self.real.agreement().is_fenced(NodeId(peer)), self.own.log.owner);
        expect_eq!(
            is_valid,
            self.responses.contains_key(&peer),
            "whether member {id} has a valid status of {peer}"
        );
        if self.conversion == Conversion::Failed && self.are_peers_a_quorum() {
            self.had_quorum = self.now;
            self.change(Conversion::LeftToPeers);
        }
    }

    pub(crate) fn converted(&mut self, own: Status) {
        self.real.converted(own.clone());
        self.own = own;
        self.responses.clear();
        self.change(Conversion::Done);
    }

    pub(crate) fn blocked(&mut self) {
        self.real.blocked();
        self.change(Conversion::Failed);
    }

    pub(crate) fn persisted(&mut self, own: Status) {
        self.real.persisted(own.clone());
        self.own = own;
        self.change(Conversion::Done);
    }

    pub(crate) fn fetched(&mut self, log: &Log) {
        self.real.fetched(log);
        self.held.insert(log.owner);
    }

    fn predict(&self) -> Action {
        let (elapsed, everyone) = (self.now - self.changed, self.everyone());
        if decision(&self.own).is_some() {
            let knows =
                |it: &Status| decision(it).is_some() || self.requests.contains_key(&it.log.owner);
            let installs = elapsed >= ANNOUNCE || self.peers().all(knows);
            return if installs {
                Action::Install(Box::new(self.own.clone()))
            } else {
                Action::Wait
            };
        }
        let has_waited =
            |ticks| elapsed >= ticks || self.listed().keys().all(|id| self.dialed.contains(id));
        let may_be_copy = !self.has_peer_connected && !self.responses.is_empty();
        match (everyone.chosen(), self.conversion) {
            (Some(log), _) if lacks(log, self.committed) => Action::Diverged(log.clone()),
            (None, Conversion::Pending) if has_waited(CONVERT) => Action::Convert,
            (None, Conversion::Failed) if has_waited(GIVE_UP) => Action::GiveUp,
            (None, Conversion::LeftToPeers) if self.now - self.had_quorum >= GIVE_UP => {
                Action::GiveUp
            }
            (None, Conversion::Pending | Conversion::Failed | Conversion::LeftToPeers) => {
                Action::Wait
            }
            _ if may_be_copy => Action::Wait,
            (Some(_), _) | (None, Conversion::Done) => {
                everyone.next_step(&self.own, &self.held, elapsed)
            }
        }
    }

    /// A later log that agrees on this member's URLs makes its owner a peer. Returns whether the
    /// request is a peer's, and differs from that peer's last one.
    fn record_request(&mut self, theirs: &Status) -> bool {
        self.has_peer_connected = true;
        let (own, log, peer) = (&self.own.log, &theirs.log, theirs.log.owner);
        let is_later = (log.term, log.index) > (own.term, own.index);
        if is_later && peer != own.owner && listing(log, own.owner) == listing(own, own.owner) {
            self.introduced.extend(listing(log, peer).map(|member| (peer, member.clone())));
        }
        let is_peer = self.introduced.contains_key(&peer) || self.listed().contains_key(&peer);
        is_peer && self.requests.insert(peer, theirs.clone()).is_none_or(|last| last != *theirs)
    }

    /// Restored and old logs ignore each other, except that an old one learns of the decision.
    fn is_valid(&self, theirs: &Status) -> bool {
        let is_restored = |it: &Status| decision(it).unwrap_or(&it.log).term == 1;
        let is_comparable = is_restored(theirs) == is_restored(&self.own)
            || (is_restored(theirs) && decision(theirs).is_some());
        is_comparable
            && theirs.cluster == self.own.cluster
            && theirs.log.owner != self.own.log.owner
    }

    /// Each peer, according to the most up-to-date log that lists it.
    fn listed(&self) -> BTreeMap<u64, &Member> {
        let (mut statuses, mut listed) = (self.everyone().0, BTreeMap::new());
        statuses.sort_by_key(|status| rank(&status.log));
        listed.extend(statuses.iter().flat_map(|it| &it.log.members).map(|it| (it.id, it)));
        listed.remove(&self.own.log.owner);
        listed
    }

    fn peers(&self) -> impl Iterator<Item = &Status> {
        self.responses.values().map(|(status, _)| status)
    }

    fn are_peers_a_quorum(&self) -> bool {
        Group(self.peers().collect()).safe_log().is_some()
    }

    fn everyone(&self) -> Group<'_> {
        Group(self.peers().chain([&self.own]).collect())
    }

    fn change(&mut self, conversion: Conversion) {
        (self.conversion, self.changed) = (conversion, self.now);
        self.dialed.clear();
        self.requests.clear();
    }
}

fn listing(log: &Log, id: u64) -> Option<&Member> {
    log.members.iter().find(|member| member.id == id)
}

fn lacks(log: &Log, entry: LogId) -> bool {
    entry.index.0 > log.index || entry.term.0 > log.term
}
