//! Members that compare their keys, in plans that ask for it.
//!
//! ```text
//!   leader --question--> every member, itself too --hash of its store--> answer
//! ```
//! Questions and answers cross the same cuts as all else. Data never rots here, so a member that finds
//! a difference is wrong, or has found what no other judge did.
//!
//! Not here: when members are compared, and who is wrong (core's `Comparison`).

use quorate_core::actors::{
    Comparison, ComparisonInput, ComparisonOutput, Comparisons, HashQuestion, Sight,
};
use quorate_core::planted::Bug;
use quorate_core::store::{HashStep, KvHash};
use quorate_core::types::Ticks;

use super::{Event, Name, World, id};
use crate::clock::{Micros, SECOND, TICK};
use crate::counters::Counter;
use crate::ids::index_of;
use crate::verdict::{Invariant, Violation};

/// After this, a member that was asked counts as not reached: so short that some answers come in the next round.
const SHORT: Ticks = Ticks::from_millis(300);
/// So many of a million questions and answers take up to so long.
const LATE: (u32, Micros) = (50_000, SECOND);

/// A question for the hash of a member's keys, on its way.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SentQuestion {
    /// The member that asks.
    pub(super) from: usize,
    /// Which start of its process.
    pub(super) boot: u64,
    /// Who is asked, and what.
    pub(super) asked: HashQuestion,
}

impl SentQuestion {
    /// The member that is asked.
    pub(super) fn to(self) -> usize {
        index_of(self.asked.member)
    }
}

/// The comparisons of a process that starts; none if the plan has none.
pub fn comparison(interval: Micros, members: usize, planted: Option<Bug>) -> Option<Comparison> {
    let interval = Some(Ticks(interval / TICK)).filter(|ticks| *ticks > Ticks(0));
    let when = Comparisons { regular: interval, compactions: interval };
    let new = || Comparison::new((0..members).map(id).collect(), when);
    interval.map(|_| new().with_patience(SHORT).with_planted(planted))
}

impl World {
    /// Time has passed for a member.
    pub(super) fn pass_comparison_time(&mut self, member: usize, ticks: u64) {
        if self.plan.settings.comparison == 0 {
            return;
        }
        let leads = self.hosts[member].leads();
        let Some(store) = self.hosts[member].store() else { return };
        let sight =
            Sight { leads, revision: store.revision(), compacted: store.compact_revision() };
        self.step_comparison(member, ComparisonInput::Tick(Ticks(ticks), sight));
    }

    fn step_comparison(&mut self, member: usize, input: ComparisonInput) {
        let Some(running) = self.hosts[member].running() else { return };
        let Some(comparison) = &mut running.comparison else { return };
        let mut out = Vec::new();
        comparison.step(input, &mut out);
        for output in out {
            match output {
                ComparisonOutput::Ask(asked) => self.ask_for_hash(member, asked),
                ComparisonOutput::Compared(2..) => self.counters.count(Counter::Comparisons),
                ComparisonOutput::Compared(_) => {}
                ComparisonOutput::Differs(wrong) => {
                    let what = format!("{} finds that {wrong} holds other keys", Name(member));
                    self.fail(Violation { invariant: Invariant::SameKeys, what });
                }
            }
        }
    }

    fn ask_for_hash(&mut self, from: usize, asked: HashQuestion) {
        let Some(boot) = self.hosts[from].boot() else { return };
        let question = SentQuestion { from, boot, asked };
        let takes = self.hash_question_takes(question, "hash question");
        self.schedule_after(takes, Event::HashQuestion(question));
    }

    /// A question arrives at its member.
    pub(super) fn on_hash_question(&mut self, question: SentQuestion) {
        let (from, to, revision) = (question.from, question.to(), question.asked.revision);
        let store = self.hosts[to].store().filter(|_| from == to || self.network.is_open(from, to));
        let hash = store.and_then(|store| match store.hash_kv(revision, None, usize::MAX) {
            Ok(HashStep::Done(hash)) => Some(hash),
            Ok(HashStep::More(_)) | Err(_) => None,
        });
        let takes = self.hash_question_takes(question, "hash answer");
        self.schedule_after(takes, Event::HashAnswer(question, hash.map(Box::new)));
    }

    /// The answer to a question arrives.
    pub(super) fn on_hash_answer(&mut self, question: SentQuestion, hash: Option<KvHash>) {
        let (SentQuestion { from, boot, asked }, to) = (question, question.to());
        if self.is_alive(from, boot) {
            let hash = hash.filter(|_| from == to || self.network.is_open(from, to));
            self.step_comparison(from, ComparisonInput::Told(asked, hash));
        }
    }

    fn hash_question_takes(&self, question: SentQuestion, kind: &str) -> Micros {
        let (from, to, revision) = (question.from, question.to(), question.asked.revision);
        let fate = self.fate(kind).of(from as u64).of(to as u64).of(revision.cast_unsigned());
        let settings = &self.plan.settings;
        let late = if fate.named("late").happens(LATE.0) { fate.below(LATE.1) } else { 0 };
        settings.latency + fate.below(settings.jitter + 1) + late
    }
}
