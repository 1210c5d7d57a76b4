//! Drives the core's corruption check, in which the leader compares the members' keyspace hashes.
//!
//! Its messages are subject to partitions. No fault corrupts a keyspace, so any mismatch is a bug.

use quorate_core::maintenance::{
    Comparison, ComparisonInput, ComparisonOutput, Comparisons, HashQuestion, Sight,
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
const SHORT: Ticks = Ticks::from_millis(300);
/// How many messages per million are delayed, and the maximum extra delay.
const LATE: (u32, Micros) = (50_000, SECOND);

/// A request in flight for a member's keyspace hash.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SentQuestion {
    pub(super) from: usize,
    /// The sender's boot number.
    pub(super) boot: u64,
    pub(super) asked: HashQuestion,
}

impl SentQuestion {
    /// Returns the recipient.
    pub(super) fn to(self) -> usize {
        index_of(self.asked.member)
    }
}

/// Advances a member's corruption check by `ticks`.
pub fn tick(cluster: &mut Cluster, member: usize, ticks: u64) {
    if cluster.plan.settings.corrupt_check_interval == 0 {
        return;
    }
    let leads = cluster.hosts[member].leads();
    let Some(store) = cluster.hosts[member].store() else { return };
    let sight = Sight { leads, revision: store.revision(), compacted: store.compact_revision() };
    step_comparison(cluster, member, ComparisonInput::Tick(Ticks(ticks), sight));
}

fn step_comparison(cluster: &mut Cluster, member: usize, input: ComparisonInput) {
    let Some(running) = cluster.hosts[member].running() else { return };
    let Some(comparison) = &mut running.comparison else { return };
    let mut out = Vec::new();
    comparison.step(input, &mut out);
    for output in out {
        match output {
            ComparisonOutput::Ask(asked) => ask_for_hash(cluster, member, asked),
            ComparisonOutput::Compared(2..) => cluster.out.count(Counter::Comparisons),
            ComparisonOutput::Compared(_) => {}
            ComparisonOutput::Differs(wrong) => {
                let what = format!(
                    "{} finds that the hash of n{wrong} differs; expected equal hashes",
                    Name(member)
                );
                cluster.fail(Violation::new(Invariant::CorruptionCheck, what));
            }
        }
    }
}

fn ask_for_hash(cluster: &mut Cluster, from: usize, asked: HashQuestion) {
    let Some(boot) = cluster.hosts[from].boot() else { return };
    let question = SentQuestion { from, boot, asked };
    let takes = hash_question_takes(cluster, question, "hash question");
    cluster.schedule_after(takes, Event::HashQuestion(question));
}

/// Computes the hash at the recipient, and schedules the response.
pub fn on_hash_question(cluster: &mut Cluster, question: SentQuestion) {
    let (from, to, revision) = (question.from, question.to(), question.asked.revision);
    let store =
        cluster.hosts[to].store().filter(|_| from == to || cluster.network.is_open(from, to));
    let hash = store.and_then(|store| match store.hash_kv(revision, None, usize::MAX) {
        Ok(HashStep::Done(hash)) => Some(hash),
        Ok(HashStep::More(_)) | Err(_) => None,
    });
    let takes = hash_question_takes(cluster, question, "hash answer");
    cluster.schedule_after(takes, Event::HashAnswer(question, hash.map(Box::new)));
}

/// Passes a hash response to the requester, unless it has restarted.
pub fn on_hash_answer(cluster: &mut Cluster, question: SentQuestion, hash: Option<KvHash>) {
    let (SentQuestion { from, boot, asked }, to) = (question, question.to());
    if cluster.is_alive(from, boot) {
        let hash = hash.filter(|_| from == to || cluster.network.is_open(from, to));
        step_comparison(cluster, from, ComparisonInput::Told(asked, hash));
    }
}

fn hash_question_takes(cluster: &Cluster, question: SentQuestion, kind: &str) -> Micros {
    let (from, to, revision) = (question.from, question.to(), question.asked.revision);
    let fate = cluster.fate(kind).of(from as u64).of(to as u64).of(revision.cast_unsigned());
    let settings = &cluster.plan.settings;
    let late = if fate.named("late").happens(LATE.0) { fate.below(LATE.1) } else { 0 };
    settings.latency + fate.below(settings.jitter + 1) + late
}

/// Creates the corruption check of a new process, or `None` if the plan disables it.
pub fn comparison(interval: Micros, members: usize) -> Option<Comparison> {
    let interval = Some(Ticks(interval / TICK)).filter(|ticks| *ticks > Ticks(0));
    let when = Comparisons { regular: interval, compactions: interval };
    let new = || Comparison::new((0..members).map(id).collect(), when);
    interval.map(|_| new().with_patience(SHORT))
}
