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

use super::contenders::NAMES;
use super::{Asker, LockCalls, Told};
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
const LAST: &str = "/last-";

/// All election observers, and the leaders that they observed.
#[derive(Debug, Default)]
pub struct ElectionObservers {
    list: Vec<Observer>,
    news: Vec<News>,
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
    knows_last: bool,
}

/// A leader that was reported to an observer.
#[derive(Debug)]
struct News {
    observer: usize,
    /// The revision of the message.
    revision: i64,
    leader: KeyValue,
}

impl ElectionObservers {
    /// Whether an observer has put its key.
    pub fn has_put(&self, observer: usize) -> bool {
        self.list[observer].has_put
    }

    /// Returns whether every observer has learned the final leader.
    pub fn know_the_last(&self) -> bool {
        self.list.iter().all(|observer| observer.knows_last)
    }

    /// Checks that each reported leader did lead, with that value, at or before the response's
    /// revision.
    pub fn check(&self, history: &AppliedHistory) -> Check {
        for name in NAMES {
            let leaders = if self.news.is_empty() { Vec::new() } else { leaders(name, history) };
            let of_name = |news: &&News| name_of(news.observer) == name;
            for News { observer, revision, leader } in self.news.iter().filter(of_name) {
                let led = |(since, other): &(i64, KeyValue)| since <= revision && other == leader;
                if !leaders.iter().any(led) {
                    let what = format!(
                        "observer {observer} received the wrong leader {leader:?} at revision \
                         {revision}; expected a candidate that was the oldest by then"
                    );
                    return Violation::of(Invariant::TrueLeader, what);
                }
            }
        }
        Ok(())
    }

    pub fn open_election_observers(&mut self, cluster: &mut Cluster) {
        for observer in 0..cluster.plan.settings.election_observers as usize {
            self.list.push(Observer::default());
            let first = cluster.fate("first observation").of(observer as u64).below(SECOND);
            cluster.schedule_after(first, Event::ObserveElection { observer });
        }
    }

    /// Registers a pending call, and returns its target member and timeout. Any machine can be the
    /// target, because all initial members may have been removed.
    pub fn observer_waits(
        &mut self,
        cluster: &mut Cluster,
        observer: usize,
        call: u64,
    ) -> (usize, Micros) {
        let state = &mut self.list[observer];
        state.call = Some(call);
        let calls = state.calls;
        let fate = cluster.fate("observer waits").of(observer as u64).of(calls);
        let member = fate.named("member").below(cluster.hosts.len() as u64) as usize;
        (member, SECOND + fate.named("patience").below(4 * SECOND))
    }

    /// Handles the outcome of a call, and schedules the next one.
    pub fn tell_observer(&mut self, cluster: &mut Cluster, observer: usize, told: &Told) {
        let state = &mut self.list[observer];
        state.call = None;
        state.has_put |= matches!(told, Told::Plain(reply) if matches!(**reply, Reply::Put(_)));
        let calls = state.calls;
        let pause =
            cluster.fate("observer pauses").of(observer as u64).of(calls).below(300 * MILLI);
        cluster.schedule_after(pause, Event::ObserveElection { observer });
    }
}

impl LockCalls {
    /// Starts an observer's next call.
    pub fn observe_election(&mut self, cluster: &mut Cluster, observer: usize) {
        let state = &mut self.observers.list[observer];
        if state.call.is_some() || state.knows_last {
            return;
        }
        (state.calls, state.last) = (state.calls + 1, None);
        let (calls, has_put) = (state.calls, state.has_put);
        let (asker, name) = (Asker::Observer(observer), Bytes::from_static(name_of(observer)));
        let is_late = cluster.now >= cluster.plan.settings.duration / 4 * 3;
        if is_late && !has_put {
            let key = [&name, LAST.as_bytes(), &[b'0' + observer as u8]].concat().into();
            let put = PutRequest { key, ..PutRequest::default() };
            let others = client_count(cluster) + cluster.plan.settings.lock_clients as usize;
            let session = (others + observer) as u64 * 100_000 + calls;
            self.begin_plain(cluster, asker, session, Request::Put(put));
            return;
        }
        let asks_once = cluster.fate("ask once").of(observer as u64).of(calls).happens(250_000);
        let request = LeaderRequest { name };
        self.begin_work(
            cluster,
            asker,
            if asks_once { ServiceCall::Leader(request) } else { ServiceCall::Observe(request) },
        );
    }

    /// Records and checks a leader that was reported to an observer.
    pub fn hear_of_leader(
        &mut self,
        cluster: &mut Cluster,
        observer: usize,
        news: &LeaderResponse,
    ) {
        let revision = news.header.as_ref().map_or(0, |header| header.revision);
        let Some(leader) = news.kv.as_ref().map(record::pair) else { return };
        cluster.out.count(Counter::LeadersObserved);
        let key = &leader.key;
        cluster.log(format_args!("observer {observer} hears that {key} leads"));
        let state = &mut self.observers.list[observer];
        let last = state.last.replace((revision, leader.clone()));
        let is_kept = |revision: i64| revision >= cluster.ledger.applied.compact_revision();
        let skips = last.as_ref().is_some_and(|(_, last)| {
            let stays = (&last.key, last.create_revision) == (&leader.key, leader.create_revision);
            stays && is_kept(last.mod_revision.0) && leader.version > last.version + 1
        });
        let is_news = last.is_none_or(|(then, other)| then <= revision && other != leader);
        let is_last = leader.key.strip_prefix(name_of(observer));
        state.knows_last = is_last.is_some_and(|rest| rest.starts_with(LAST.as_bytes()));
        let leaves = state.call.filter(|_| state.knows_last);
        if !is_news || skips {
            let why = if skips { "but missed the previous value" } else { "twice or out of order" };
            let what =
                format!("observer {observer} received {leader:?} {why}; expected each value once");
            cluster.fail(Violation::new(Invariant::TrueLeader, what));
        }
        self.observers.news.push(News { observer, revision, leader });
        if let Some(call) = leaves {
            self.lock_patience_over(cluster, call);
        }
    }
}

/// Returns each leader and value of an election, with the revision at which it took effect.
fn leaders(name: &[u8], history: &AppliedHistory) -> Vec<(i64, KeyValue)> {
    let mut contenders = BTreeMap::new();
    let mut leaders = Vec::new();
    for revealed in history.revisions() {
        let under = |key: &[u8]| key.strip_prefix(name).is_some_and(|rest| rest.starts_with(b"/"));
        for event in revealed.events.iter().filter(|event| under(&event.kv.key)) {
            match event.kind {
                EventKind::Put => contenders.insert(event.kv.key.clone(), event.kv.clone()),
                EventKind::Delete => contenders.remove(&event.kv.key),
            };
        }
        let leader = contenders.values().min_by_key(|pair| pair.create_revision);
        leaders.extend(leader.map(|leader| (revealed.revision.0, leader.clone())));
    }
    leaders.dedup_by(|next, last| next.1 == last.1);
    leaders
}

fn name_of(observer: usize) -> &'static [u8] {
    NAMES[observer % NAMES.len()]
}
