//! Clients that query and observe the leader of an election.
//!
//! Near the end of a run, each observer puts a key without a lease. One of those keys eventually
//! leads, and every observer must learn that on the call that it has open.
//!
//! Invariants:
//! - Each response of a call differs from the previous one, and is not older.
//! - A reported leader did lead, with that value, at or before the response's revision.
//! - Every observer learns the final leader.
//! - While the leader is unchanged, a call reports each of its values that was not compacted
//!   (LO-12).

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_checks::history::{EventKind, KeyValue};
use quorate_core::api::etcdserverpb::PutRequest;
use quorate_core::api::v3electionpb::{LeaderRequest, LeaderResponse};
use quorate_core::lock::Request as ServiceCall;
use quorate_core::router::Request;
use quorate_timeline::Category;

use super::contenders::NAMES;
use super::observer_lane;
use super::{LockCaller, LockCalls, LockOutcome};
use crate::base::counters::Counter;
use crate::base::time::{MILLI, Micros, SECOND};
use crate::base::violation::{Invariant, Violation};
use crate::cluster::Cluster;
use crate::cluster::applied_history::AppliedHistory;
use crate::cluster::checker::Check;
use crate::cluster::event::Event;
use crate::cluster::record;
use crate::cluster::reply::Reply;
use crate::workloads::client_count;

/// Follows the election name in the keys that observers put near the end of a run.
const FINAL_KEY_PREFIX: &str = "/last-";

/// All election observers, and the leaders that they observed.
#[derive(Debug, Default)]
pub(crate) struct ElectionObservers {
    list: Vec<Observer>,
    observations: Vec<Observation>,
}

#[derive(Debug, Default)]
struct Observer {
    /// How many calls it has made.
    calls: u64,
    /// The pending call.
    call: Option<u64>,
    /// The revision and leader of the current call's last response.
    last: Option<(i64, KeyValue)>,
    has_put: bool,
    knows_final_leader: bool,
}

/// A leader that was reported to an observer.
#[derive(Debug)]
struct Observation {
    observer: usize,
    /// The revision of the message.
    revision: i64,
    leader: KeyValue,
}

impl ElectionObservers {
    /// Whether an observer has put its key.
    pub(crate) fn has_put(&self, observer: usize) -> bool {
        self.list[observer].has_put
    }

    /// Returns whether every observer has learned the final leader.
    pub(crate) fn all_know_final_leader(&self) -> bool {
        self.list.iter().all(|observer| observer.knows_final_leader)
    }

    /// Checks that each reported leader did lead, with that value, at or before the response's
    /// revision.
    pub(crate) fn check(&self, history: &AppliedHistory) -> Check {
        for name in NAMES {
            let leaders =
                if self.observations.is_empty() { Vec::new() } else { leaders(name, history) };
            let in_election =
                |observation: &&Observation| election_name(observation.observer) == name;
            for Observation { observer, revision, leader } in
                self.observations.iter().filter(in_election)
            {
                let led = |(since, other): &(i64, KeyValue)| since <= revision && other == leader;
                if !leaders.iter().any(led) {
                    let leader = describe(leader);
                    let message = format!(
                        "observer {observer} received the wrong leader {leader} at revision \
                         {revision}; expected a candidate that was the oldest by then"
                    );
                    return Violation::of(Invariant::TrueLeader, message);
                }
            }
        }
        Ok(())
    }

    pub(crate) fn start(&mut self, cluster: &mut Cluster) {
        for observer in 0..cluster.plan.settings.election_observers as usize {
            self.list.push(Observer::default());
            let first = cluster.keyed_rng("first observation").of(observer as u64).below(SECOND);
            cluster.schedule_after(first, Event::ObserveElection { observer });
        }
    }

    /// Registers a pending call, and returns its target member and timeout. Any machine can be the
    /// target, because all initial members may have been removed.
    pub(crate) fn prepare_call(
        &mut self,
        cluster: &mut Cluster,
        observer: usize,
        call: u64,
    ) -> (usize, Micros) {
        let state = &mut self.list[observer];
        state.call = Some(call);
        let calls = state.calls;
        let rng = cluster.keyed_rng("observer waits").of(observer as u64).of(calls);
        let member = rng.named("member").below(cluster.hosts.len() as u64) as usize;
        (member, SECOND + rng.named("timeout").below(4 * SECOND))
    }

    /// Handles the outcome of a call, and schedules the next one.
    pub(crate) fn on_outcome(
        &mut self,
        cluster: &mut Cluster,
        observer: usize,
        outcome: &LockOutcome,
    ) {
        let state = &mut self.list[observer];
        state.call = None;
        state.has_put |=
            matches!(outcome, LockOutcome::Plain(reply) if matches!(**reply, Reply::Put(_)));
        let calls = state.calls;
        let pause =
            cluster.keyed_rng("observer pauses").of(observer as u64).of(calls).below(300 * MILLI);
        cluster.schedule_after(pause, Event::ObserveElection { observer });
    }
}

impl LockCalls {
    /// Starts an observer's next call.
    pub(crate) fn observe_election(&mut self, cluster: &mut Cluster, observer: usize) {
        let state = &mut self.observers.list[observer];
        if state.call.is_some() || state.knows_final_leader {
            return;
        }
        (state.calls, state.last) = (state.calls + 1, None);
        let (calls, has_put) = (state.calls, state.has_put);
        let (caller, name) =
            (LockCaller::Observer(observer), Bytes::from_static(election_name(observer)));
        let is_late = cluster.now >= cluster.plan.settings.duration / 4 * 3;
        if is_late && !has_put {
            let key =
                [&name, FINAL_KEY_PREFIX.as_bytes(), &[b'0' + observer as u8]].concat().into();
            let put = PutRequest { key, ..PutRequest::default() };
            let others = client_count(cluster) + cluster.plan.settings.lock_clients as usize;
            let session = (others + observer) as u64 * 100_000 + calls;
            self.begin_plain(cluster, caller, session, Request::Put(put));
            return;
        }
        let is_unary =
            cluster.keyed_rng("unary call").of(observer as u64).of(calls).happens(250_000);
        let request = LeaderRequest { name };
        self.begin_service_call(
            cluster,
            caller,
            if is_unary { ServiceCall::Leader(request) } else { ServiceCall::Observe(request) },
        );
    }

    /// Records and checks a leader that was reported to an observer.
    pub(crate) fn on_leader_response(
        &mut self,
        cluster: &mut Cluster,
        observer: usize,
        response: &LeaderResponse,
    ) {
        let revision = response.header.as_ref().map_or(0, |header| header.revision);
        let Some(leader) = response.kv.as_ref().map(record::pair) else { return };
        cluster.out.count(Counter::LeadersObserved);
        let key = &leader.key;
        let text = format_args!("hears that {key} leads");
        cluster.out.trace.log(cluster.now, observer_lane(observer), Category::Clients, text);
        let state = &mut self.observers.list[observer];
        let last = state.last.replace((revision, leader.clone()));
        let is_retained = |revision: i64| revision >= cluster.ledger.applied.compact_revision();
        let skips = last.as_ref().is_some_and(|(_, last)| {
            let stays = (&last.key, last.create_revision) == (&leader.key, leader.create_revision);
            stays && is_retained(last.mod_revision.0) && leader.version > last.version + 1
        });
        let is_new = last.is_none_or(|(then, other)| then <= revision && other != leader);
        let is_last = leader.key.strip_prefix(election_name(observer));
        state.knows_final_leader =
            is_last.is_some_and(|rest| rest.starts_with(FINAL_KEY_PREFIX.as_bytes()));
        let finished_call = state.call.filter(|_| state.knows_final_leader);
        if !is_new || skips {
            let reason =
                if skips { "but missed the previous value" } else { "twice or out of order" };
            let leader = describe(&leader);
            let message =
                format!("observer {observer} received {leader} {reason}; expected each value once");
            cluster.fail(Violation::new(Invariant::TrueLeader, message));
        }
        self.observers.observations.push(Observation { observer, revision, leader });
        if let Some(call) = finished_call {
            self.on_timeout(cluster, call);
        }
    }
}

/// Returns each leader and value of an election, with the revision at which it took effect.
fn leaders(name: &[u8], history: &AppliedHistory) -> Vec<(i64, KeyValue)> {
    let mut contenders = BTreeMap::new();
    let mut leaders = Vec::new();
    for applied in history.revisions() {
        let under = |key: &[u8]| key.strip_prefix(name).is_some_and(|rest| rest.starts_with(b"/"));
        for event in applied.events.iter().filter(|event| under(&event.kv.key)) {
            match event.kind {
                EventKind::Put => contenders.insert(event.kv.key.clone(), event.kv.clone()),
                EventKind::Delete => contenders.remove(&event.kv.key),
            };
        }
        let leader = contenders.values().min_by_key(|kv| kv.create_revision);
        leaders.extend(leader.map(|leader| (applied.revision.0, leader.clone())));
    }
    leaders.dedup_by(|next, last| next.1 == last.1);
    leaders
}

fn election_name(observer: usize) -> &'static [u8] {
    NAMES[observer % NAMES.len()]
}

fn describe(leader: &KeyValue) -> String {
    format!("{}={} of revision {}", leader.key, leader.value, leader.mod_revision.0)
}
