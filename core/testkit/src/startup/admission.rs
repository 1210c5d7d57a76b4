//! A started member meets restarted, copied, emptied, removed and misaddressed peers.
//!
//! Each response, and the identity file after it, must match `admission_model.rs`.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::link::TimeoutScale;
use quorate_core::random::Random;
use quorate_core::startup::{
    self, Admission, AdmissionState, HandshakeError, PeerProcesses, RejectReason, Started,
};
use quorate_core::types::{NodeId, Term};
use quorate_core::wal::Identity;

use super::admission_model::{Model, State};
use super::handshake::{Record, Side};
use super::history::{History, MAX_ID, draw_ids, next_entry};
use super::lineage::Lineage;
use super::outcome::Outcome;
use super::planner::{Startup, name, prepare};
use super::scenario::mostly;
use super::{IDENTITY, OTHER_CLUSTER, OWN};
use crate::faults::one_in;
use crate::narration::{brief, silently};
use crate::wal::disk::Disk;

struct World<'a> {
    random: &'a mut Random,
    admission: Admission,
    processes: PeerProcesses,
    disk: Disk,
    model: Model<'a>,
    /// The two latest processes with each ID.
    peers: BTreeMap<NodeId, [Lineage; 2]>,
    /// The odds against a peer having evidence that the member is stale.
    odds: u64,
    results: BTreeSet<String>,
}

/// Runs several members. Returns the names of the errors of their handshakes.
pub fn world(seed: u64) -> BTreeSet<String> {
    let random = &mut Random::new(seed);
    let (history, mut results) = (History::draw(random), BTreeSet::new());
    for _ in 0..4 {
        let (scenario, dir, outcome) = prepare(&history, random);
        let startup = silently(|| Startup::run(&scenario, &history, dir));
        let Ok(mut started) = startup.result else { continue };
        for odds in [1, 3, 30] {
            results.extend(World::new(&outcome, &mut started, odds, random).run());
        }
    }
    results
}

impl<'a> World<'a> {
    fn new(outcome: &'a Outcome, started: &mut Started, odds: u64, random: &'a mut Random) -> Self {
        let (lineage, mut disk) = (Lineage::new(random), Disk::default());
        narrate!("member {OWN} runs as {lineage:?}");
        started.roster = silently(|| lineage.record(outcome.has_joined, &mut disk));
        let processes = |id| {
            let first = if id == OWN { lineage.clone() } else { Lineage::new(random) };
            (id, [first.successor(random), first])
        };
        Self {
            peers: (1..=MAX_ID).map(NodeId).map(processes).collect(),
            random,
            admission: Admission::new(started, TimeoutScale::default()),
            processes: PeerProcesses::new(started, TimeoutScale::default()),
            disk,
            model: Model::new(outcome, started, lineage),
            odds,
            results: BTreeSet::new(),
        }
    }

    fn run(mut self) -> BTreeSet<String> {
        match self.random.below(16) {
            0..4 => self.meet_other_generation(),
            4 => self.meet_many_copies(),
            _ => {}
        }
        let mut peer = NodeId(2);
        // Half of the runs stay with one peer for long enough to probe it.
        let persistence = mostly(self.random, 1, 2, &[20]);
        for _ in 0..50 {
            if self.is_rejected() {
                break;
            }
            if one_in(self.random, persistence) {
                peer = NodeId(1 + self.random.below(MAX_ID));
            }
            let theirs = self.draw_side(peer);
            self.step(&theirs);
            self.check_state();
        }
        if let State::Rejected(reason) = self.model.state {
            self.check_rejection(reason, !self.model.is_disposable());
        }
        self.results
    }

    fn step(&mut self, theirs: &Side) {
        let Self { admission, processes, model, random, .. } = self;
        let (peer, from) = (theirs.id, theirs.introduce());
        match random.below(if model.state == State::Joining { 60 } else { 24 }) {
            0..7 => self.handshake(theirs),
            7..9 => {
                let term = random.below(4);
                narrate!("in term {term}, a join request from {}", brief(theirs));
                let screened = admission.screen_join_request(&from, &model.store, processes);
                let reply =
                    screened.map(|()| admission.on_join_request(&from, &model.store, Term(term)));
                expect_eq!(
                    reply,
                    model.join_request(theirs, term > 1),
                    "the response to a join request"
                );
            }
            9 => self.join_response(theirs),
            10 if model.state == State::Admitted => {
                let entry = next_entry(&model.store, random);
                model.store.replay(&entry);
                narrate!("the members are now {}", brief(&model.store.members()));
            }
            11 if one_in(random, 4) => {
                narrate!("member {peer} is no longer dialed");
                processes.remove(peer);
                model.observations.remove(&peer);
            }
            10..21 => model
                .observations
                .entry(peer)
                .or_default()
                .step(processes, peer, from.start, random),
            _ => {
                let input = model.joining.draw_input(random);
                narrate!("{input:?}");
                let recipients = admission.step(input.clone());
                expect_eq!(recipients, model.step(&input), "the peers that get a join request");
            }
        }
    }

    /// Most peers belong to another cluster with the same IDs, so both sides have equal evidence.
    fn meet_other_generation(&mut self) {
        for peer in (2..=MAX_ID).rev().map(NodeId) {
            let mut theirs = Side { has_joined: true, ..self.draw_side(peer) };
            self.join_response(&theirs);
            if !one_in(self.random, 4) {
                let lineage = Lineage::new(self.random);
                theirs.record = Some(Record { lineage, is_initial: true, has_joined: true });
                theirs.lineage = Lineage::new(self.random);
            }
            self.handshake(&theirs);
            self.check_state();
            if self.is_rejected() {
                return;
            }
        }
    }

    /// More processes claim one ID than the member tracks, and each retries after a probe.
    fn meet_many_copies(&mut self) {
        let peer = NodeId(2);
        let copies =
            [(); 12].map(|()| Side { lineage: Lineage::new(self.random), ..self.draw_side(peer) });
        for _ in 0..2 {
            copies.iter().for_each(|copy| _ = self.screen(copy, IDENTITY));
            let observed = self.model.observations.entry(peer).or_default();
            observed.probe(&mut self.processes, peer);
            observed.echo(&mut self.processes, peer, u64::MAX);
        }
    }

    fn is_rejected(&self) -> bool {
        matches!(self.model.state, State::Rejected(_))
    }

    fn join_response(&mut self, theirs: &Side) {
        narrate!("a join response from {}", brief(theirs));
        let result = self.admission.on_join_response(&theirs.introduce());
        expect_eq!(result, self.model.join_response(theirs), "the result of a join response");
    }

    /// Returns whether the handshake may continue.
    fn screen(&mut self, theirs: &Side, to: Identity) -> bool {
        narrate!("{:?} claims to be member {}", theirs.lineage, theirs.id);
        let screened = self.admission.screen_hello(&theirs.hello(to), &mut self.processes);
        expect_eq!(screened, self.model.screen_hello(theirs, to), "whether the peer must retry");
        self.results.extend(screened.err().map(|deferral| name(&deferral)));
        screened.is_ok()
    }

    fn handshake(&mut self, theirs: &Side) {
        let Self { admission, processes, model, random, .. } = self;
        let peer = theirs.id;
        if peer != OWN {
            let sent = admission.hello(peer, &model.store, processes.connected(peer));
            let expected = model.side(peer).hello(Identity { member: peer, ..IDENTITY });
            expect_eq!(sent, expected, "the handshake for member {peer}");
        }
        // Only for a sole voter can a misaddressed handshake have an effect.
        let odds = if matches!(model.state, State::Listening(_)) { 2 } else { 10 };
        let cluster = mostly(random, IDENTITY.cluster, odds, &[OTHER_CLUSTER]);
        let to = Identity { cluster, member: mostly(random, OWN, odds, &[NodeId(9)]) };
        narrate!(
            "a handshake for member {} of cluster {cluster} from {}",
            to.member,
            brief(theirs)
        );
        // An unscreened one stands for a retry after the probe, so that more evidence is weighed.
        if one_in(random, 2) && !self.screen(theirs, to) {
            return;
        }
        let result = self.admission.on_hello(&theirs.hello(to), &self.model.store);
        expect_eq!(result, self.model.hello(theirs, to), "the handshake from member {peer}");
        self.results.extend(result.err().map(|error| name(&error)));
    }

    fn draw_side(&mut self, id: NodeId) -> Side {
        let (random, odds, own) = (&mut *self.random, self.odds, &self.model.lineage);
        let processes = self.peers.get_mut(&id).unwrap();
        let at = random.below(2) as usize;
        if one_in(random, 2 * odds) {
            let next = processes[1 - at].successor(random);
            processes[at] = if one_in(random, 8) { next.without_history() } else { next };
        }
        let lineage =
            if one_in(random, odds) { own.successor(random) } else { own.ancestor(random) };
        let record =
            Record { lineage, is_initial: one_in(random, 2), has_joined: !one_in(random, 3) };
        Side {
            id,
            lineage: processes[at].clone(),
            has_joined: !one_in(random, 5),
            is_listening: one_in(random, 8),
            is_sole_voter: one_in(random, odds + 1),
            voters: draw_ids(random, 2 + odds / 4),
            cut_off: draw_ids(random, 10 * odds),
            record: (!one_in(random, 4)).then_some(record),
            is_connected: one_in(random, 4),
            saw_publish: one_in(random, 2 * odds),
            saw_removal: one_in(random, 8 * odds),
        }
    }

    fn check_state(&mut self) {
        let Self { admission, model, .. } = self;
        let state = match admission.state() {
            AdmissionState::Joining => State::Joining,
            AdmissionState::Listening(ticks) => State::Listening(ticks.0),
            AdmissionState::Admitted => State::Admitted,
            AdmissionState::Rejected(rejection) => State::Rejected(rejection.reason),
        };
        expect_eq!(state, model.state, "the member's admission");
        expect_eq!(
            admission.is_disposable(),
            model.is_disposable(),
            "whether its directory is disposable"
        );
        expect_eq!(
            admission.roster().has_peers(),
            !model.records.is_empty(),
            "whether it has records of peers"
        );
        self.persist();
    }

    /// The identity file must be durable before the member responds.
    fn persist(&mut self) {
        let writes = self.admission.take_writes();
        if !writes.is_empty() || one_in(self.random, 8) {
            silently(|| {
                self.disk.run_all(&writes);
                self.disk.lose_power(self.random);
            });
            let (stored, expected) = (startup::read(&self.disk), self.admission.roster().clone());
            expect_eq!(stored, Ok(Some(expected)), "the identity file after a power loss");
        }
    }

    fn check_rejection(&mut self, reason: RejectReason, must_record: bool) {
        let hello = self.draw_side(NodeId(2)).hello(IDENTITY);
        let result = self.admission.on_hello(&hello, &self.model.store);
        expect_eq!(result, Err(HandshakeError::Stale(reason)), "a handshake after the rejection");
        self.persist();
        let is_recorded = String::from_utf8_lossy(self.disk.bytes("identity")).contains("rejected");
        expect_eq!(is_recorded, must_record, "the rejection in the identity file");
    }
}
