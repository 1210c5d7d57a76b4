//! Keeps a member that crashes repeatedly from filling the destination with bases.
//!
//! After three crashes within an hour, a large base waits until the process has run for twice the
//! previous uptime, from one to five minutes. Its generation buffers entries meanwhile, so a process
//! that survives skips none. The member waits only while its last base exists and is recent.

use alloc::vec::Vec;
use core::time::Duration;

use super::state::Crash;
use super::{Context, Event, Task, millis};
use crate::archive::{Generation, GenerationId, Listed, Now};

/// The number of crashes within an hour from which a large base is delayed.
const CRASHES: usize = 3;

#[derive(Debug)]
pub(super) struct CrashLoop {
    started: Duration,
    delay: Option<Delay>,
}

#[derive(Debug)]
struct Delay {
    until: Duration,
    /// The last complete base, and when to confirm that it exists.
    base: GenerationId,
    next_check: Duration,
}

impl CrashLoop {
    pub(crate) fn new(cx: &mut Context, now: Now) -> Self {
        let (minute, record) = (cx.minute(), &cx.archiver.record);
        let mut this = Self { started: now.monotonic, delay: None };
        let Some(uptime_ms) = cx.state.uptime_ms.replace(millis(minute / 2)) else { return this };

        let age = |unix_ms: u64| Duration::from_millis(now.unix_ms.abs_diff(unix_ms));
        let newest = record.generations().iter().rfind(|it| !cx.is_writing(it.id));
        let crashes = &mut cx.state.crashes;
        crashes.retain(|crash| age(crash.unix_ms) < 60 * minute);
        crashes.push(Crash { unix_ms: now.unix_ms, generation: newest.map(|it| it.id.0) });
        let Some(excess) = crashes.len().checked_sub(CRASHES) else { return this };
        crashes.drain(..excess);

        // No process may run long enough for the second round, which removes incomplete bases.
        if let Some(id) = crashes[0].generation {
            cx.archiver.retention.close_through(GenerationId(id), record);
        }
        this.delay = record.last_complete().map(|(base, completed)| {
            let wait = (2 * Duration::from_millis(uptime_ms)).clamp(minute, 5 * minute);
            let until = now.monotonic + wait.min((60 * minute).saturating_sub(age(completed)));
            Delay { until, base, next_check: now.monotonic }
        });
        this
    }

    /// Advances the recorded uptime while it affects the next delay, and ends this one on time.
    pub(crate) fn tick(&mut self, cx: &mut Context, now: Now) {
        let (minute, uptime) = (cx.minute(), now.monotonic.saturating_sub(self.started));
        if let Some(bound) = cx.state.uptime_ms.as_mut().filter(|bound| **bound <= millis(uptime)) {
            *bound = millis((uptime + minute / 30).min(5 * minute / 2));
        }
        if self.delay.as_ref().is_some_and(|delay| now.monotonic >= delay.until) {
            self.resume(cx, now);
        }
    }

    /// Delays a generation that has just begun, if its base is large.
    pub(crate) fn on_started(&self, id: GenerationId, cx: &mut Context, now: Now) {
        if let Some(delay) = &self.delay
            && let Some(writer) = cx.archiver.writers.iter_mut().find(|writer| writer.id == id)
            && writer.base_bytes() > Some(cx.config.small_base_bytes)
        {
            writer.is_delayed = true;
            cx.events.push_back(Event::Delayed(delay.until.saturating_sub(now.monotonic)));
        }
    }

    pub(crate) fn next_task(&mut self, cx: &Context, now: Now) -> Option<Task> {
        let is_waiting = cx.archiver.writers.iter().any(|writer| writer.is_delayed);
        let delay =
            self.delay.as_mut().filter(|it| is_waiting && now.monotonic >= it.next_check)?;
        delay.next_check = now.monotonic + cx.minute() / 6;
        Some(Task::list(delay.base.base_directory()))
    }

    /// Ends the delay if the last complete base is missing, and returns its generation.
    pub(crate) fn on_listed(
        &mut self,
        listing: Vec<Listed>,
        cx: &mut Context,
        now: Now,
    ) -> Option<GenerationId> {
        let base = self.delay.as_ref()?.base;
        let missing = Generation::of(base, listing).range().is_none().then_some(base);
        missing.inspect(|_| self.resume(cx, now))
    }

    pub(crate) fn shut_down(&mut self, cx: &mut Context, now: Now) {
        cx.state.uptime_ms = None;
        cx.state.crashes.clear();
        self.resume(cx, now);
    }

    pub(crate) fn resume(&mut self, cx: &mut Context, now: Now) {
        self.delay = None;
        for writer in cx.archiver.writers.iter_mut().filter(|writer| writer.is_delayed) {
            writer.is_delayed = false;
            writer.restart_part(now);
            cx.events.push_back(Event::Resumed);
        }
    }
}
