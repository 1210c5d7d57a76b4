//! Records the history of a round.
//!
//! A client takes an operation number and a timestamp before it sends a request, and records the
//! operation once it has an outcome. All clients share the machine's monotonic clock, so their
//! timestamps define a real-time order.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use quorate_checks::history::{ClientId, Micros, OpNumber, Outcome, Record, StreamId, WatchNumber};

/// Collects what clients saw.
#[derive(Debug)]
pub(crate) struct Recorder {
    begin: Instant,
    /// One counter for operations, clients and watches, so that every number is unique.
    numbers: AtomicU64,
    recorded: Mutex<Recorded>,
}

#[derive(Debug, Default)]
struct Recorded {
    records: Vec<Record>,
    tally: Tally,
}

/// Running totals for progress reports.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Tally {
    /// Operations that succeeded or were rejected.
    pub completed: u64,
    /// Operations with an unknown outcome.
    pub unknown: u64,
    /// Events that watchers received.
    pub events: u64,
    /// Locks that were held.
    pub locks: u64,
}

impl Recorder {
    /// Creates an empty history whose clock starts now.
    pub(crate) fn new() -> Self {
        Self { begin: Instant::now(), numbers: AtomicU64::new(1), recorded: Mutex::default() }
    }

    /// Returns the current time on the shared clock.
    pub(crate) fn now(&self) -> Micros {
        Micros(u64::try_from(self.begin.elapsed().as_micros()).unwrap_or(u64::MAX))
    }

    /// Returns a new client ID. A client needs one after an indeterminate request, which may still
    /// be in flight.
    pub(crate) fn next_client(&self) -> ClientId {
        ClientId(self.number())
    }

    /// Returns a new operation number.
    pub(crate) fn next_operation(&self) -> OpNumber {
        OpNumber(self.number())
    }

    /// Returns a new watch number, and the ID of a stream for that watch alone.
    pub(crate) fn next_watch(&self) -> (WatchNumber, StreamId) {
        let number = self.number();
        (WatchNumber(number), StreamId(number))
    }

    /// Appends a finished record.
    pub(crate) fn record(&self, record: Record) {
        let mut recorded = self.recorded();
        recorded.tally.count(&record);
        recorded.records.push(record);
    }

    /// Returns the current totals.
    pub(crate) fn tally(&self) -> Tally {
        self.recorded().tally
    }

    /// Removes and returns all records.
    pub(crate) fn take(&self) -> Vec<Record> {
        std::mem::take(&mut self.recorded().records)
    }

    fn number(&self) -> u64 {
        self.numbers.fetch_add(1, Ordering::Relaxed)
    }

    fn recorded(&self) -> MutexGuard<'_, Recorded> {
        // A panic cannot leave the lists inconsistent, so poisoning is ignored.
        self.recorded.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Tally {
    fn count(&mut self, record: &Record) {
        match record {
            Record::Operation(operation) => match operation.outcome {
                Outcome::Ok { .. } | Outcome::Rejected { .. } => self.completed += 1,
                Outcome::Unknown { .. } => self.unknown += 1,
            },
            Record::Watch(watch) => {
                let events = watch.messages.iter().map(|message| message.events.len() as u64);
                self.events += events.sum::<u64>();
            }
            Record::Lock(_) => self.locks += 1,
            Record::LeaseEnd(_) | Record::Healthy(_) | Record::Revealed(_) => {}
        }
    }
}

#[cfg(test)]
mod tests;
