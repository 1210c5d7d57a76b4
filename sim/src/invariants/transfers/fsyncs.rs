//! The history of a member's WAL batches, on its own clock and without the pauses of its process.

use quorate_core::member::Input;

use crate::base::time::{Micros, TICK};

#[derive(Clone, Default)]
pub(crate) struct Fsyncs {
    clock: Micros,
    finished: Vec<Batch>,
    /// When the current batch began.
    started: Option<Micros>,
    last_write: u64,
    /// The receipts of the current turn, which the member handles after its decision.
    receipts: Vec<u64>,
}

#[derive(Clone, Copy)]
struct Batch {
    start: Micros,
    end: Micros,
    /// The end in true time.
    at: Micros,
}

impl Fsyncs {
    /// A new process has no evidence of a slow disk.
    pub(crate) fn restart(&mut self, at: Micros) {
        self.finished.push(Batch { start: self.clock, end: self.clock, at });
        self.started = None;
        self.receipts.clear();
    }

    pub(crate) fn begin_turn(&mut self, inputs: &[Input], heartbeat_interval: Micros) {
        for input in inputs {
            if let Input::Tick(ticks) = input {
                self.clock += heartbeat_interval.max(TICK).min(ticks.0 * TICK);
            } else if let Input::Persisted(receipt) = input {
                self.receipts.push(receipt.number());
            }
        }
    }

    pub(crate) fn end_turn(&mut self, at: Micros) {
        for number in self.receipts.drain(..) {
            let end = self.clock;
            self.finished.push(Batch { start: self.started.unwrap_or(end), end, at });
            self.started = (number < self.last_write).then_some(end);
        }
    }

    pub(crate) fn on_write(&mut self, number: u64) {
        self.last_write = number;
        self.started.get_or_insert(self.clock);
    }

    /// The time that the last batch took, or the current one if that is longer already.
    pub(crate) fn latency(&self) -> Micros {
        let last = self.finished.last().map_or(0, |batch| batch.end - batch.start);
        last.max(self.started.map_or(0, |start| self.clock - start))
    }

    /// The lowest latency that a report of this instant could truly have shown.
    pub(crate) fn latency_at(&self, time: Micros) -> Micros {
        let first = self.finished.partition_point(|batch| batch.at < time).saturating_sub(1);
        let latest = self.finished[first..].iter().take_while(|batch| batch.at <= time);
        latest.map(|batch| batch.end - batch.start).min().unwrap_or(0)
    }

    /// The time that the latest unbroken series of batches above `limit` spans.
    pub(crate) fn slow_for(&self, limit: Micros) -> Micros {
        let is_slow = |(start, end): &(Micros, Micros)| end - start > limit;
        let current = self.started.map(|start| (start, self.clock)).filter(is_slow);
        let earlier = self.finished.iter().rev().map(|it| (it.start, it.end)).take_while(is_slow);
        let series = current.into_iter().chain(earlier).reduce(|(_, end), (start, _)| (start, end));
        series.map_or(0, |(start, end)| end - start)
    }
}
