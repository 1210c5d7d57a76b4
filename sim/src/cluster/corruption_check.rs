//! Drives the core's corruption check, in which the leader compares the members' keyspace hashes.
//!
//! Its messages are subject to partitions. No fault corrupts a keyspace, so any mismatch is a bug.

use quorate_core::maintenance::{
    HashCheck, HashCheckInput, HashCheckOutput, HashCheckSchedule, HashQuery, MemberSample,
};
use quorate_core::store::{HashStep, KvHash};
use quorate_core::types::Ticks;

use super::event::Event;
use super::{Cluster, Name};
use crate::base::counters::Counter;
use crate::base::ids::{id, index_of};
use crate::base::time::{Micros, SECOND, TICK};
use crate::base::violation::{Invariant, Violation};

/// The timeout of a hash request. It is short enough that some responses arrive during the next
/// round.
const REQUEST_TIMEOUT: Ticks = Ticks::from_millis(300);
/// How many messages per million are delayed, and the maximum extra delay.
const LATE: (u32, Micros) = (50_000, SECOND);

/// A request in flight for a member's keyspace hash.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SentHashRequest {
    pub(super) from: usize,
    /// The sender's boot number.
    pub(super) boot: u64,
    pub(super) request: HashQuery,
}

impl SentHashRequest {
    /// Returns the recipient.
    pub(super) fn to(self) -> usize {
        index_of(self.request.member)
    }
}

/// Advances a member's corruption check by `ticks`.
pub(crate) fn tick(cluster: &mut Cluster, member: usize, ticks: u64) {
    if cluster.plan.settings.corrupt_check_interval == 0 {
        return;
    }
    let leads = cluster.hosts[member].leads();
    let Some(store) = cluster.hosts[member].store() else { return };
    let sight =
        MemberSample { leads, revision: store.revision(), compacted: store.compact_revision() };
    step_comparison(cluster, member, HashCheckInput::Tick(Ticks(ticks), sight));
}

fn step_comparison(cluster: &mut Cluster, member: usize, input: HashCheckInput) {
    let Some(running) = cluster.hosts[member].running() else { return };
    let Some(comparison) = &mut running.corruption_check else { return };
    let mut out = Vec::new();
    comparison.step(input, &mut out);
    for output in out {
        match output {
            HashCheckOutput::Ask(request) => request_hash(cluster, member, request),
            HashCheckOutput::Compared(2..) => cluster.out.count(Counter::Comparisons),
            HashCheckOutput::Compared(_) => {}
            HashCheckOutput::Differs(wrong) => {
                let what = format!(
                    "{} finds that the hash of n{wrong} differs; expected equal hashes",
                    Name(member)
                );
                cluster.fail(Violation::new(Invariant::CorruptionCheck, what));
            }
        }
    }
}

fn request_hash(cluster: &mut Cluster, from: usize, request: HashQuery) {
    let Some(boot) = cluster.hosts[from].boot() else { return };
    let sent = SentHashRequest { from, boot, request };
    let delay =
        cluster.network.latency(sent.from, sent.to()) + extra_delay(cluster, sent, "hash question");
    cluster.schedule_after(delay, Event::HashRequest(sent));
}

/// Computes the hash at the recipient, and schedules the response.
pub(crate) fn on_hash_request(cluster: &mut Cluster, sent: SentHashRequest) {
    let (from, to, revision) = (sent.from, sent.to(), sent.request.revision);
    let store =
        cluster.hosts[to].store().filter(|_| from == to || cluster.network.is_open(from, to));
    let hash = store.and_then(|store| match store.hash_kv(revision, None, usize::MAX) {
        Ok(HashStep::Done(hash)) => Some(hash),
        Ok(HashStep::More(_)) | Err(_) => None,
    });
    let delay =
        cluster.network.latency(sent.to(), sent.from) + extra_delay(cluster, sent, "hash answer");
    cluster.schedule_after(delay, Event::HashResponse(sent, hash.map(Box::new)));
}

/// Passes a hash response to the requester, unless it has restarted.
pub(crate) fn on_hash_response(cluster: &mut Cluster, sent: SentHashRequest, hash: Option<KvHash>) {
    let (SentHashRequest { from, boot, request }, to) = (sent, sent.to());
    if cluster.is_alive(from, boot) {
        let hash = hash.filter(|_| from == to || cluster.network.is_open(from, to));
        step_comparison(cluster, from, HashCheckInput::Told(request, hash));
    }
}

fn extra_delay(cluster: &Cluster, sent: SentHashRequest, kind: &str) -> Micros {
    let (from, to, revision) = (sent.from, sent.to(), sent.request.revision);
    let rng = cluster.keyed_rng(kind).of(from as u64).of(to as u64).of(revision.cast_unsigned());
    let settings = &cluster.plan.settings;
    let late = if rng.named("late").happens(LATE.0) { rng.below(LATE.1) } else { 0 };
    rng.below(settings.jitter + 1) + late
}

/// Creates the corruption check of a new process, or `None` if the plan disables it.
pub(crate) fn comparison(interval: Micros, members: usize) -> Option<HashCheck> {
    let interval = Some(Ticks(interval / TICK)).filter(|ticks| *ticks > Ticks(0));
    let when = HashCheckSchedule { regular: interval, compactions: interval };
    let new = || HashCheck::new((0..members).map(id).collect(), when);
    interval.map(|_| new().with_timeout(REQUEST_TIMEOUT))
}
