//! Measures how long the WAL takes to persist a batch of writes, without the time in its queue.

use crate::types::Ticks;

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct FsyncTimer {
    last_write: u64,
    /// When the WAL began its current batch.
    started: Option<Ticks>,
    /// How long the previous batch took, and when it was done.
    pub previous: Ticks,
    pub finished: Ticks,
}

impl FsyncTimer {
    pub(crate) fn on_write(&mut self, number: u64, now: Ticks) {
        self.last_write = number;
        self.started.get_or_insert(now);
    }

    pub(crate) fn on_persisted(&mut self, number: u64, now: Ticks) {
        (self.previous, self.finished) = (self.running(now), now);
        self.started = (number < self.last_write).then_some(now);
    }

    /// The duration of the previous batch, or of the current one if that is longer already.
    pub(crate) fn latency(&self, now: Ticks) -> Ticks {
        self.previous.max(self.running(now))
    }

    /// If the latency exceeds `limit`, the last time at which a batch showed that.
    pub(crate) fn slow_until(&self, now: Ticks, limit: Ticks) -> Ticks {
        if self.running(now) > limit { now } else { self.finished }
    }

    pub(crate) fn running(&self, now: Ticks) -> Ticks {
        self.started.map_or(Ticks(0), |started| Ticks(now.0 - started.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn consecutive_batches_are_timed_separately() {
        let mut timer = FsyncTimer::default();
        timer.on_write(1, Ticks(0));
        for batch in 1..5 {
            timer.on_write(batch + 1, Ticks(10 * batch - 5));
            timer.on_persisted(batch, Ticks(10 * batch));
            assert_eq!(timer.latency(Ticks(10 * batch)), Ticks(10));
        }
    }
}
