//! The sweeper: removes the history that was compacted, and gives up the memory of pairs that were
//! replaced, in small steps.
//!
//! ```text
//!   a compaction was applied --> step .. pause .. step .. pause .. done
//!                                 \--rows to remove--> image (applier.rs) --> durable copy
//! ```
//! No client can see how far it is, and a crash may come between any two steps. A read in progress
//! pins what it needs; then a step removes nothing.

use quorate_core::store::{Left, Store};

use super::liveness::Phase;
use super::{Name, World};
use crate::counters::Counter;
use crate::plan::{Actor, Moment};

impl World {
    /// Lets the sweeper run if there is something to remove.
    pub(super) fn wake_sweeper(&mut self, member: usize) {
        let pause = self.plan.settings.sweep_pause;
        let has_work = |store: &Store| store.has_to_sweep() || store.has_to_archive();
        if self.hosts[member].store().is_some_and(has_work) {
            self.wake_after(member, Actor::Sweeper, pause.max(1));
        }
    }

    pub(super) fn run_sweeper(&mut self, member: usize) {
        let budget = (self.plan.settings.sweep as usize).max(1);
        let Some(running) = self.hosts[member].running() else { return };
        if running.store.has_to_archive() {
            let visited = running.store.archive(budget);
            self.counters.add(Counter::ChangesArchived, visited as u64);
            self.allow_for_pause(visited);
            self.wake_sweeper(member);
        }
        let Some(running) = self.hosts[member].running() else { return };
        self.counters.add(Counter::HistoryReads, running.history.take_reads());
        if !running.store.has_to_sweep() {
            return;
        }
        let swept = running.store.sweep(budget);
        let gone = swept.rows.len();
        running.image.push(swept.rows);
        self.trace.event(self.now, format_args!("{} removes {gone} rows", Name(member)));
        self.counters.count(Counter::SweepSteps);
        self.counters.add(Counter::RowsRemoved, gone as u64);
        self.allow_for_pause(gone);
        match swept.left {
            Left::Nothing => {}
            Left::More => self.wake_sweeper(member),
            Left::Pinned => {
                self.counters.count(Counter::SweepsPinned);
                self.wake_sweeper(member);
            }
        }
        self.wake_after(member, Actor::Storage, self.plan.settings.store_every);
        self.moment(member, Moment::Sweeps);
    }

    /// A plan can make steps so small that a long history takes half a minute. So the pause of a step that has `done`
    /// something is no part of the time in which a cluster must come to rest.
    fn allow_for_pause(&mut self, done: usize) {
        if let Phase::Settling(deadline) = &mut self.phase
            && done > 0
        {
            *deadline += self.plan.settings.sweep_pause;
        }
    }
}
