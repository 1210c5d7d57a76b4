//! Reads the base of the running generation, because an audit's listing cannot show that it is
//! corrupted.
//!
//! A pass begins after an audit: the first one, one that shows a part to be rewritten, and otherwise
//! as often as [`Config::scrub_bytes`](crate::archive::Config::scrub_bytes) allows.

use alloc::vec::Vec;
use core::time::Duration;

use super::{Context, Response, Task};
use crate::archive::{Generation, GenerationId, Now, Object};

#[derive(Debug, Default)]
pub(super) struct Scrub {
    last_pass: Option<Pass>,
    /// The parts that this pass has yet to read.
    unread: Vec<Object>,
}

#[derive(Clone, Copy, Debug)]
struct Pass {
    generation: GenerationId,
    /// The sum of the parts' modification times.
    modified: u64,
    /// When an unchanged base is read again.
    next: Duration,
}

impl Scrub {
    pub(crate) fn next_task(&mut self, cx: &mut Context, now: Now) -> Option<Task> {
        if self.running_generation(cx).is_none() {
            self.unread.clear();
        }
        if self.unread.is_empty()
            && let Some(base) = cx.archiver.retention.audited_base.take()
        {
            self.begin_if_due(&base, cx, now);
        }
        self.unread.last().cloned().map(Task::Verify)
    }

    pub(crate) fn on_response(&mut self, response: &Response, cx: &mut Context, now: Now) {
        self.unread.pop();
        // Retention may have removed a generation that has ended during the read.
        if let Some(id) = self.running_generation(cx)
            && !matches!(response, Response::IsIntact(true))
        {
            cx.report_loss(id, now);
        }
    }

    fn begin_if_due(&mut self, base: &Generation, cx: &Context, now: Now) {
        let modified = base.objects().map(|part| part.listed.modified).fold(0, u64::wrapping_add);
        if let Some(last) = self.last_pass
            && (last.generation, last.modified) == (base.id(), modified)
            && now.monotonic < last.next
        {
            return;
        }
        let minutes = u32::try_from(base.bytes() / cx.config.scrub_bytes).unwrap_or(u32::MAX);
        let next = now.monotonic + cx.config.retention.min(minutes * cx.minute());
        self.last_pass = Some(Pass { generation: base.id(), modified, next });
        self.unread = base.base().to_vec();
    }

    /// Returns the generation of the last pass, if it still accepts entries.
    fn running_generation(&self, cx: &Context) -> Option<GenerationId> {
        let id = self.last_pass?.generation;
        cx.archiver.writers.iter().any(|writer| writer.id == id && writer.is_open).then_some(id)
    }
}
