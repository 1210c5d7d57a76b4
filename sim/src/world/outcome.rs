//! The outcome of a run: its history is put together and judged, and the last counters are read.
//!
//! Not here: when a run ends (`liveness.rs`), the judges of a history (`judge/`).

use std::panic::{AssertUnwindSafe, catch_unwind};

use quorate_checks::history::{Operation, Record};

use super::{World, assertion};
use crate::counters::Counter;
use crate::judge;
use crate::verdict::{Invariant, Outcome, Violation};

impl World {
    /// Ends the run. Judges what the clients saw, if everything else held.
    #[must_use]
    pub fn close(mut self) -> Outcome {
        let verdict = self.verdict.take().unwrap_or_else(|| {
            let what = "the run came to nothing: no event is left".to_owned();
            Violation::of(Invariant::Liveness, what)
        });
        let verdict = verdict.and_then(|()| self.locks.observers.judge(&self.applied_history));
        let mut records = self.clients.close();
        records.extend(self.applied_history.close());
        records.extend(self.own_operations());
        records.extend(self.healthy());
        records.extend(std::mem::take(&mut self.locks.record).into_iter().map(Record::Operation));
        let locks = std::mem::take(&mut self.locks.clients.held);
        let history = judge::history(records).map(|history| history.with_locks(locks));
        let seen = history.as_ref().map_err(Clone::clone);
        let (plan, counters) = (&self.plan, &mut self.counters);
        let (call_outcomes, end) = (&self.call_outcomes, self.now);
        let reveal = |record: &[Operation]| call_outcomes.reveal(record, end);
        let judge = |()| seen.and_then(|seen| judge::judge(seen, plan, counters, reveal));
        let verdict = verdict.and_then(|()| {
            let judged = catch_unwind(AssertUnwindSafe(|| judge(())));
            judged.unwrap_or_else(|panic| Err(assertion(panic.as_ref())))
        });
        let verdict = verdict.and_then(|()| self.reference.verdict());
        let verdict = verdict.and_then(|()| self.read_indexes.verdict());
        if let Err(violation) = &verdict {
            self.trace.event(self.now, format_args!("violation of {violation}"));
        }
        self.counters.add(Counter::Committed, self.oracle.committed());
        self.counters.add(Counter::VotersChanged, self.oracle.voters_changed());
        let newest = self.hosts.iter().filter_map(|host| host.view()).map(|view| view.term.0).max();
        let unled = newest.unwrap_or(1).saturating_sub(1 + self.oracle.terms_led());
        self.counters.add(Counter::LeaderlessTerms, unled);
        Outcome {
            history: history.ok(),
            verdict,
            counters: self.counters,
            hash: self.trace.hash(),
            lines: self.trace.lines(),
            simulated: self.now,
            fields: self.fields,
        }
    }

    /// The same before the end of the run: whatever has held so far has held.
    #[must_use]
    pub fn close_early(mut self) -> Outcome {
        self.verdict.get_or_insert(Ok(()));
        self.close()
    }
}
