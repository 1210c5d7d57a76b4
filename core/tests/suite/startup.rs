//! Model-checks the join protocol for two and three members: no acknowledged write is lost, and no
//! member waits forever.
//!
//! ```text
//!   state: directories, processes, requests and responses in flight
//!   steps: start | crash | lose the directory | tick | deliver or lose a message
//!          | a quorum of joined members commits a write
//! ```
//! Consensus is reduced to one rule: a quorum that holds the last write can commit the next one. If
//! a quorum forms without it, that write is lost.
//!
//! With three members, a request and its response are one step, to limit the state space. This is
//! sound because a delayed response is still true: members never forget a recorded peer.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use quorate_core::link::TimeoutScale;
use quorate_core::startup::{
    Bootstrap, Incarnation, Input, Introduction, JoinReply, Newcomer, Output, RejectReason, Roster,
    Status, Verdict,
};
use quorate_core::types::{NodeId, Ticks};

/// The delay between two join requests, and the timeout for a response.
const RETRY_DELAY: Ticks = Ticks(20);
const TIMEOUT: Ticks = Ticks(200);

#[derive(Clone, PartialEq, Eq, Hash)]
struct Member {
    disk: Option<Disk>,
    process: Process,
    /// The number of data directories that it has had.
    directories: u64,
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct Disk {
    roster: Roster,
    /// Whether it has participated in consensus, and the last write that it holds.
    promised: bool,
    holds: u8,
}

#[derive(Clone, PartialEq, Eq, Hash)]
enum Process {
    Down,
    Joining(Newcomer),
    Running,
    Rejected,
}

#[derive(Clone, PartialEq, Eq, Hash)]
enum Call {
    Request(Introduction),
    Response(JoinReply, Introduction),
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct State {
    members: Vec<Member>,
    calls: BTreeMap<(usize, usize), Call>,
    writes: u8,
    crashes: u8,
    losses: u8,
    /// Whether requests and responses are delivered in separate steps.
    slow: bool,
}

/// The result of an attempted write.
#[derive(PartialEq, Eq, Debug)]
enum Commit {
    Done,
    /// A handshake within the quorum failed.
    Disconnected,
    /// The protocol's known limitation: no member of the quorum has any record of participating, so
    /// they bootstrap a new cluster.
    Rebootstrapped,
    /// The last write is lost.
    Forgotten,
}

/// Coverage counters, so that a vacuous search does not pass.
#[derive(Default, Debug)]
struct Seen {
    states: usize,
    rejected: usize,
    writes: usize,
    rebootstrapped: usize,
}

fn id(at: usize) -> NodeId {
    NodeId(at as u64 + 1)
}

impl State {
    fn new(members: usize, crashes: u8, losses: u8) -> Self {
        let member = Member { disk: None, process: Process::Down, directories: 0 };
        Self {
            members: vec![member; members],
            calls: BTreeMap::new(),
            writes: 0,
            crashes,
            losses,
            slow: members == 2,
        }
    }

    fn others(&self, at: usize) -> impl Iterator<Item = usize> + use<> {
        (0..self.members.len()).filter(move |other| *other != at)
    }

    fn start(&mut self, at: usize) {
        let member = &mut self.members[at];
        let disk = member.disk.take();
        member.directories += u64::from(disk.is_none());
        let directory = Incarnation(at as u64 * 10 + member.directories);
        let (promised, holds) =
            disk.as_ref().map_or((false, 0), |disk| (disk.promised, disk.holds));
        let remembered = disk.map(|disk| disk.roster);
        let roster = Roster::start(remembered, Some(promised), directory, 1);
        let roster = roster.expect("its log is there");
        let others = self.others(at).map(id);
        self.members[at].process = match roster.has_joined() {
            true => Process::Running,
            false => {
                Process::Joining(Newcomer::new(others, Bootstrap::Quorum, TimeoutScale::default()))
            }
        };
        self.members[at].disk = Some(Disk { roster, promised, holds });
    }

    fn stop(&mut self, at: usize) {
        self.members[at].process = Process::Down;
        // Responses to a stopped process are dropped.
        self.calls.retain(|(from, _), _| *from != at);
    }

    fn disk(&self, at: usize) -> &Disk {
        self.members[at].disk.as_ref().expect("it has started")
    }

    fn disk_mut(&mut self, at: usize) -> &mut Disk {
        self.members[at].disk.as_mut().expect("it has started")
    }

    fn introduce(&self, at: usize) -> Introduction {
        self.disk(at).roster.introduce(id(at))
    }

    /// Lets member `at` check and record a peer's introduction.
    fn meet(&mut self, at: usize, introduction: &Introduction) -> JoinReply {
        let disk = self.disk_mut(at);
        let status = Status { promised: disk.promised, ..Status::default() };
        JoinReply::new(disk.roster.meet(introduction, status), disk.roster.has_joined())
    }

    fn handle(&mut self, at: usize, input: Input) {
        let Process::Joining(newcomer) = &mut self.members[at].process else { return };
        let mut out = Vec::new();
        newcomer.step(input, &mut out);
        for output in out {
            match output {
                Output::Ask(to) => {
                    let introduction = self.introduce(at);
                    self.calls
                        .entry((at, to.0 as usize - 1))
                        .or_insert(Call::Request(introduction));
                }
                Output::Decided(Verdict::Join) => {
                    self.disk_mut(at).roster.join();
                    self.members[at].process = Process::Running;
                }
                Output::Decided(Verdict::Refuse(_)) => {
                    self.stop(at);
                    self.members[at].process = Process::Rejected;
                }
            }
        }
    }

    /// Delivers a request or its response.
    fn deliver(&mut self, (from, to): (usize, usize)) {
        match self.calls.remove(&(from, to)) {
            Some(Call::Request(introduction)) => match self.members[to].process {
                Process::Down | Process::Rejected => self.handle(from, Input::Unreached(id(to))),
                Process::Joining(_) | Process::Running => {
                    let reply = self.meet(to, &introduction);
                    let reply = Call::Response(reply, self.introduce(to));
                    self.calls.insert((from, to), reply);
                }
            },
            Some(Call::Response(reply, introduction)) => {
                let known = matches!(self.meet(from, &introduction), JoinReply::Remembered { .. });
                let input = Input::Answered(id(to), reply);
                self.handle(from, if known { input } else { Input::Unreached(id(to)) });
            }
            None => {}
        }
    }

    /// The connection breaks.
    fn lose(&mut self, call: (usize, usize)) {
        if self.calls.remove(&call).is_some() {
            self.handle(call.0, Input::Unreached(id(call.1)));
        }
    }

    /// Tries to commit a write with `quorum`, whose first member is the leader.
    fn commit(&mut self, quorum: &[usize]) -> Commit {
        let (leader, followers) = quorum.split_first().expect("a quorum is not empty");
        for follower in followers {
            for (at, by) in [(*leader, *follower), (*follower, *leader)] {
                let introduction = self.introduce(by);
                if !matches!(self.meet(at, &introduction), JoinReply::Remembered { .. }) {
                    return Commit::Disconnected;
                }
            }
        }
        let disks = || quorum.iter().map(|at| self.disk(*at));
        if !disks().any(|disk| disk.holds == self.writes) {
            let none_participated = disks().all(|disk| !disk.promised);
            return if none_participated { Commit::Rebootstrapped } else { Commit::Forgotten };
        }
        self.writes += 1;
        let newest = self.writes;
        for at in quorum {
            let disk = self.disk_mut(*at);
            (disk.promised, disk.holds) = (true, newest);
        }
        Commit::Done
    }

    fn quorums(&self) -> Vec<Vec<usize>> {
        let members = self.members.len();
        let running = |at: &usize| matches!(self.members[*at].process, Process::Running);
        let mut quorums = Vec::new();
        for set in 0_u32..1 << members {
            let set: Vec<usize> = (0..members).filter(|at| set >> at & 1 == 1).collect();
            if set.len() == members / 2 + 1 && set.iter().all(running) {
                // Each of them may lead.
                quorums.extend((0..set.len()).map(|by| {
                    let mut set = set.clone();
                    set.rotate_left(by);
                    set
                }));
            }
        }
        quorums
    }
}

/// Returns every state reachable in one step.
fn successors(state: &State, writes: u8, seen: &mut Seen) -> Vec<State> {
    let mut next = Vec::new();
    let mut step = |act: &mut dyn FnMut(&mut State)| {
        let mut state = state.clone();
        act(&mut state);
        next.push(state);
    };
    for (at, member) in state.members.iter().enumerate() {
        match &member.process {
            Process::Down => {
                step(&mut |state| state.start(at));
                if state.losses > 0 && member.disk.is_some() {
                    step(&mut |state| {
                        state.losses -= 1;
                        state.members[at].disk = None;
                    });
                }
            }
            Process::Joining(_) if !state.slow => {
                for other in state.others(at) {
                    let send = |state: &mut State| {
                        let introduction = state.introduce(at);
                        state.calls.insert((at, other), Call::Request(introduction));
                        state.deliver((at, other));
                    };
                    step(&mut |state| {
                        send(state);
                        state.deliver((at, other));
                    });
                    step(&mut |state| {
                        send(state);
                        state.lose((at, other));
                    });
                    step(&mut |state| state.handle(at, Input::Unreached(id(other))));
                }
            }
            Process::Joining(_) => {
                let waits = state.calls.keys().any(|(from, _)| *from == at);
                let span = if waits { TIMEOUT } else { RETRY_DELAY };
                step(&mut |state| state.handle(at, Input::Tick(span)));
            }
            Process::Running | Process::Rejected => {}
        }
        if state.crashes > 0 && matches!(member.process, Process::Joining(_) | Process::Running) {
            step(&mut |state| {
                state.crashes -= 1;
                state.stop(at);
            });
        }
    }
    for call in state.calls.keys() {
        step(&mut |state| state.deliver(*call));
        step(&mut |state| state.lose(*call));
    }
    if state.writes < writes {
        for quorum in state.quorums() {
            let mut state = state.clone();
            match state.commit(&quorum) {
                Commit::Done => {
                    seen.writes += 1;
                    next.push(state);
                }
                Commit::Disconnected => {}
                Commit::Rebootstrapped => seen.rebootstrapped += 1,
                Commit::Forgotten => panic!("write {} is lost by {quorum:?}", state.writes),
            }
        }
    }
    next
}

/// Starts all members, and runs without faults for long enough that all can join.
fn settle(mut state: State) -> State {
    for at in 0..state.members.len() {
        if state.members[at].process == Process::Down {
            state.start(at);
        }
    }
    for _ in 0..4 {
        for at in 0..state.members.len() {
            state.handle(at, Input::Tick(TIMEOUT));
            state.handle(at, Input::Tick(RETRY_DELAY));
        }
        while let Some(call) = state.calls.keys().next().copied() {
            state.deliver(call);
        }
    }
    state
}

/// Whole states would not fit into memory.
fn fingerprint(state: &State) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(state)
}

fn explore(members: usize, crashes: u8, losses: u8, writes: u8) -> Seen {
    let mut seen = Seen::default();
    let first = State::new(members, crashes, losses);
    let mut known = BTreeSet::from([fingerprint(&first)]);
    let mut open = vec![first];
    while let Some(state) = open.pop() {
        let rejected = state.members.iter().filter(|member| member.process == Process::Rejected);
        let rejected = rejected.count();
        seen.rejected += rejected;
        if state.losses == losses {
            assert_eq!(rejected, 0, "refused, though no directory was lost");
            let settled = settle(state.clone());
            let run = settled.members.iter().all(|member| member.process == Process::Running);
            assert!(run, "a member never joins");
        }
        for next in successors(&state, writes, &mut seen) {
            if known.insert(fingerprint(&next)) {
                open.push(next);
            }
        }
    }
    seen.states = known.len();
    seen
}

#[test]
fn two_members_lose_no_write_and_always_join() {
    let seen = explore(2, 2, 1, 2);
    println!("{seen:?}");
    assert!(seen.rejected > 0 && seen.writes > 0, "{seen:?}");
}

#[test]
fn three_members_lose_no_write_and_always_join() {
    let seen = explore(3, 1, 1, 2);
    println!("{seen:?}");
    assert!(seen.rejected > 0 && seen.writes > 0 && seen.rebootstrapped > 0, "{seen:?}");
}

/// A peer has recorded a directory's third start. An earlier copy is then restarted repeatedly in
/// isolation.
#[test]
fn a_copy_is_detected_after_many_restarts() {
    let start = |roster: Roster, token| {
        Roster::start(Some(roster), Some(true), Incarnation(0), token).expect("its log is there")
    };
    let copy = start(start(Roster::new(Incarnation(5)), 1), 2);
    let original = start(copy.clone(), 3);
    let mut other = Roster::new(Incarnation(6));
    assert!(other.meet(&original.introduce(id(0)), Status::default()).is_ok());
    let mut again = copy;
    for token in 100..131 {
        again = start(again, token);
        let met = other.meet(&again.introduce(id(0)), Status::default());
        assert_eq!(met, Err(RejectReason::Copy), "start {token} of the copy");
    }
    // The original is still accepted after unobserved restarts.
    let later = (4..20).fold(original, start);
    assert!(other.meet(&later.introduce(id(0)), Status::default()).is_ok());
}

/// Every peer is retried, but never while a request to it is pending.
#[test]
fn join_requests_are_retried_after_a_timeout() {
    let mut newcomer = Newcomer::new([id(1), id(2)], Bootstrap::Quorum, TimeoutScale::default());
    let mut requests = Vec::new();
    for tick in 0..1000 {
        let mut out = Vec::new();
        newcomer.step(Input::Tick(Ticks(1)), &mut out);
        requests.extend(out.into_iter().map(|output| (tick, output)));
        if tick == 300 {
            newcomer.step(Input::Unreached(id(1)), &mut Vec::new());
        }
    }
    let of = |member| -> Vec<u64> {
        let of_it = requests.iter().filter(|(_, output)| *output == Output::Ask(id(member)));
        of_it.map(|(tick, _)| *tick).collect()
    };
    assert_eq!(of(1), [0, 220, 320, 540, 760, 980]);
    assert_eq!(of(2), [0, 220, 440, 660, 880]);
}

/// The removal takes precedence over the member's own claims.
#[test]
fn a_removed_member_is_rejected() {
    let removed = Status { removed: true, ..Status::default() };
    let mut other = Roster::new(Incarnation(6));
    for joined in [false, true] {
        let mut roster = Roster::new(Incarnation(5));
        assert!(other.meet(&roster.introduce(id(0)), Status::default()).is_ok());
        if joined {
            roster.join();
        }
        assert_eq!(other.meet(&roster.introduce(id(0)), removed), Err(RejectReason::Removed));
    }
}
