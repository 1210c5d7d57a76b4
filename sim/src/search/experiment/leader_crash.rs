//! The trial of §9.3 of the Raft paper, on `quorate-raft` alone, because a member's ticks of 10 ms
//! are too coarse for it.
//!
//! At time 0, the leader broadcasts a heartbeat, which synchronizes the election timers. It crashes
//! at a random time before its next one. The trial ends when a follower wins an election. The old
//! leader does nothing else, so only its followers are simulated.

use std::collections::BTreeMap;

use quorate_raft::{
    Config, Entry, Envelope, HardState, Index, InitialState, LogId, Membership, Message, NodeId,
    Output, Payload, Raft, Term, Ticks,
};

use super::Run;
use super::text::take;
use crate::base::ids::{id, index_of};
use crate::base::keyed_rng::KeyedRng;
use crate::base::panics;
use crate::base::time::{Micros, Span};
use crate::base::violation::{Invariant, Violation};
use crate::plan::Settings;
use crate::plan::domain::{Domain as _, Number, Switch, TIME, Time};
use crate::plan::text::parser::{Source, message};

const TICK: Micros = 500;
const TICKS: Time = TIME.in_steps_of(TICK);
const FIRST_TERM: Term = Term(1);

/// The settings of a trial. Most have the name and the default of a plan's setting.
#[derive(Clone, Debug)]
pub(crate) struct LeaderCrash {
    members: usize,
    election_timeout: Micros,
    max_election_timeout: Micros,
    heartbeat_interval: Micros,
    pre_vote: bool,
    fast_failover: bool,
    /// Whether all followers' logs differ in length, so that some cannot win.
    unequal_logs: bool,
    latency: Micros,
    jitter: Micros,
    fsync_latency: Micros,
    /// The time after the crash at which a trial is abandoned.
    duration: Micros,
}

impl LeaderCrash {
    pub(crate) fn read(mut lines: Vec<Source<'_>>) -> Result<Self, String> {
        let (plan, mut known) = (Settings::DEFAULT, Vec::new());
        macro_rules! setting {
            ($keyword:literal, $domain:expr, $default:expr) => {{
                known.push($keyword);
                take(&mut lines, $keyword, |word| $domain.parse(word))?.unwrap_or($default)
            }};
        }
        let timeout = setting!("election-timeout", TICKS, plan.election_timeout);
        let setup = Self {
            members: setting!("members", Number(3..=25), plan.members) as usize,
            election_timeout: timeout,
            max_election_timeout: setting!("max-election-timeout", TICKS, 2 * timeout),
            heartbeat_interval: setting!(
                "heartbeat-interval",
                TICKS,
                (timeout / 2).next_multiple_of(TICK)
            ),
            pre_vote: setting!("pre-vote", Switch, plan.pre_vote),
            fast_failover: setting!("fast-failover", Switch, plan.fast_failover),
            unequal_logs: setting!("unequal-logs", Switch, false),
            latency: setting!("latency", TIME, plan.latency),
            jitter: setting!("jitter", TIME, plan.jitter),
            fsync_latency: setting!("fsync-latency", TIME, plan.fsync_latency),
            duration: setting!("duration", TICKS, plan.duration),
        };
        if let Some(unknown) = lines.first() {
            let reason = format!("the leader-crash model has only {}", known.join(", "));
            return Err(message(*unknown, &reason));
        }
        let rule = if timeout > setup.max_election_timeout {
            "not exceed max-election-timeout"
        } else if timeout <= setup.heartbeat_interval {
            "exceed heartbeat-interval"
        } else if timeout <= setup.latency + setup.jitter {
            "exceed latency plus jitter"
        } else {
            return Ok(setup);
        };
        Err(format!("election-timeout ({}) must {rule}", Span(timeout)))
    }

    pub(crate) fn measure(&self, seed: u64) -> Run {
        let run = panics::catch(|| Trial::new(self, seed).run()).unwrap_or_else(|panic| Run {
            violation: Some(Violation::new(Invariant::Assertion, panic)),
            ..Run::default()
        });
        Run { seed, ..run }
    }

    fn follower(&self, member: usize, log_length: u64, rng: KeyedRng) -> Raft {
        let mut config = Config::new(id(member), rng.named("timer").of(member as u64).number());
        config.heartbeat_interval = Ticks(self.heartbeat_interval / TICK);
        config.election_timeout = Ticks(self.election_timeout / TICK);
        config.elections.max_timeout = Some(Ticks(self.max_election_timeout / TICK));
        config.elections.pre_vote = self.pre_vote;
        let mut state = InitialState::new(Membership::new((0..self.members).map(id)));
        state.hard_state.term = FIRST_TERM;
        let ids = (1..=log_length).map(|index| LogId { index: Index(index), term: FIRST_TERM });
        state.entries = ids.map(|id| Entry { id, payload: Payload::Noop }).collect();
        Raft::new(config, state).expect("the settings were validated")
    }
}

enum Input {
    Message(Envelope),
    Persisted(u64, HardState),
    LeaderRefused,
}

struct Trial<'a> {
    setup: &'a LeaderCrash,
    rng: KeyedRng,
    /// The old leader has the index after theirs.
    followers: Vec<Raft>,
    log_lengths: Vec<u64>,
    now: Micros,
    /// Inputs and their receivers, by time and then by order of scheduling.
    queue: BTreeMap<(Micros, u64), (usize, Input)>,
    scheduled: u64,
    messages: u64,
    /// The durable votes, by term and voter.
    votes: BTreeMap<(Term, usize), NodeId>,
}

impl<'a> Trial<'a> {
    fn new(setup: &'a LeaderCrash, seed: u64) -> Self {
        let rng = KeyedRng::new(seed, "leader crash");
        let length = |rank| if setup.unequal_logs { rank } else { 1 };
        let mut log_lengths: Vec<u64> = (1..setup.members as u64).map(length).collect();
        // Shuffle them, because fast failover takes turns in order of ID.
        log_lengths.sort_by_key(|length| rng.named("log").of(*length).number());
        let followers = log_lengths.iter().enumerate();
        let followers = followers.map(|(at, length)| setup.follower(at, *length, rng)).collect();
        let (queue, votes) = (BTreeMap::new(), BTreeMap::new());
        Self { setup, rng, followers, log_lengths, now: 0, queue, scheduled: 0, messages: 0, votes }
    }

    fn run(mut self) -> Run {
        let crash = self.rng.named("crash").below(self.setup.heartbeat_interval);
        self.crash_leader(crash);
        let result = self.elect(crash + self.setup.duration);
        let terms = self.followers.iter().map(|raft| raft.node().current_term().0 - FIRST_TERM.0);
        Run {
            leaderless: self.now.saturating_sub(crash),
            terms: terms.fold(0, u64::max),
            messages: self.messages,
            leader: result.clone().ok().flatten().map(|winner| id(winner).0),
            violation: result.err(),
            ..Run::default()
        }
    }

    fn crash_leader(&mut self, at: Micros) {
        let (from, leader_commit, replicated_index) = (self.old_leader(), Index(0), Index(0));
        for member in 0..self.followers.len() {
            let hop = |nth| self.latency(self.rng.named("leader").of(member as u64).of(nth));
            let heard = hop(0);
            // The connection closes, the follower dials again, and the refusal returns.
            let refused = heard.max(at + hop(1)) + hop(2) + hop(3);
            let message = Message::Heartbeat { leader_commit, read_round: 1, replicated_index };
            let heartbeat = Envelope { from, to: id(member), term: FIRST_TERM, message };
            self.schedule(heard, member, Input::Message(heartbeat));
            if self.setup.fast_failover {
                self.schedule(refused, member, Input::LeaderRefused);
            }
        }
    }

    /// Runs until a follower wins, or until the deadline.
    fn elect(&mut self, deadline: Micros) -> Result<Option<usize>, Violation> {
        while self.now < deadline {
            let tick = deadline.min(self.now + TICK);
            while let Some(next) = self.queue.first_entry().filter(|next| next.key().0 <= tick) {
                let ((at, _), (member, input)) = next.remove_entry();
                self.now = at;
                self.deliver(member, input)?;
                if self.followers[member].node().is_leader() {
                    return self.check_winner(member).map(|()| Some(member));
                }
                self.flush(member);
            }
            self.now = tick;
            for member in 0..self.followers.len() {
                self.followers[member].tick(Ticks(1));
                self.flush(member);
            }
        }
        Ok(None)
    }

    fn deliver(&mut self, member: usize, input: Input) -> Result<(), Violation> {
        let (old_leader, raft) = (self.old_leader(), &mut self.followers[member]);
        match input {
            Input::Message(envelope) => raft.step(envelope),
            Input::LeaderRefused => raft.report_down(old_leader),
            Input::Persisted(number, HardState { term, vote }) => {
                raft.persisted(number);
                if vote.is_some_and(|it| *self.votes.entry((term, member)).or_insert(it) != it) {
                    let what = format!("n{} votes twice in term {term}", id(member));
                    return Violation::of(Invariant::ElectionSafety, what);
                }
            }
        }
        Ok(())
    }

    fn flush(&mut self, member: usize) {
        for output in self.followers[member].flush() {
            if let Output::Persist(write) = output {
                let input = Input::Persisted(write.number, write.hard_state);
                self.schedule(self.setup.fsync_latency, member, input);
            } else if let Output::Send(envelope) = output {
                self.messages += 1;
                if envelope.to != self.old_leader() {
                    let latency = self.latency(self.rng.named("message").of(self.messages));
                    self.schedule(latency, index_of(envelope.to), Input::Message(envelope));
                }
            }
        }
    }

    /// The winner must have a majority of durable votes, and every entry that the old leader may
    /// have committed.
    fn check_winner(&self, winner: usize) -> Result<(), Violation> {
        let (name, term) = (id(winner), self.followers[winner].node().current_term());
        let majority = self.setup.members / 2 + 1;
        let votes = self.votes.iter().filter(|((of, _), vote)| (*of, **vote) == (term, name));
        if votes.count() < majority {
            let what = format!("n{name} leads term {term} without a majority of durable votes");
            return Violation::of(Invariant::ElectionSafety, what);
        }
        let longer = self.log_lengths.iter().filter(|length| **length > self.log_lengths[winner]);
        if longer.count() + 1 >= majority {
            let what = format!("n{name} leads term {term} without an entry that a majority has");
            return Violation::of(Invariant::LeaderCompleteness, what);
        }
        Ok(())
    }

    fn old_leader(&self) -> NodeId {
        id(self.followers.len())
    }

    fn latency(&self, rng: KeyedRng) -> Micros {
        self.setup.latency + rng.below(self.setup.jitter + 1)
    }

    fn schedule(&mut self, delay: Micros, member: usize, input: Input) {
        self.scheduled += 1;
        self.queue.insert((self.now + delay, self.scheduled), (member, input));
    }
}
