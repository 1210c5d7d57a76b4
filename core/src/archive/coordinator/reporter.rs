//! Writes the member's [`Report`]: at startup, when it has first caught up, every five minutes, and
//! after the last upload of a shutdown. Only a report can prove that the last segments are lost.
//!
//! A partitioned member has archived all that it knows. So it is caught up only as of a time at
//! which it followed a leader, once the commit index of that time is restorable.

use core::time::Duration;

use super::{Context, Task, millis};
use crate::archive::{Now, Report};
use crate::types::Index;

#[derive(Debug, Default)]
pub(super) struct Reporter {
    /// A commit index that is not archived yet, and when it was last current.
    target: Option<(Index, Duration)>,
    caught_up: Option<(Index, Duration)>,
    due: Duration,
    /// Whether a shutdown's report has been started. It is not retried, so that a destination that
    /// is down delays no shutdown that has nothing to upload.
    pub has_started_final: bool,
}

impl Reporter {
    pub(crate) fn observe(&mut self, commit: Option<Index>, cx: &Context, now: Now) {
        if let Some(commit) = commit.filter(|it| self.target.is_none_or(|target| target.0 == *it)) {
            self.target = Some((commit, now.monotonic));
        }
        let archived = cx.archiver.archived.map(|mark| mark.id.index);
        if let Some(target) = self.target.take_if(|(index, _)| Some(*index) <= archived)
            && self.caught_up.replace(target).is_none()
        {
            self.write_again();
        }
    }

    pub(crate) fn next_task(&mut self, cx: &mut Context, now: Now) -> Option<Task> {
        let is_final = cx.archiver.is_finished(now) && !self.has_started_final;
        if now.monotonic < self.due && !is_final {
            return None;
        }
        self.has_started_final |= is_final;
        self.due = now.monotonic + 5 * cx.minute();
        if let Some((index, at)) = self.caught_up {
            let age = now.monotonic.saturating_sub(at);
            cx.state.caught_up_index = index.0;
            cx.state.caught_up_ms = Some(now.unix_ms.saturating_sub(millis(age)));
        }
        // These entries exist even if the member no longer knows how current they are.
        if let Some(archived) = cx.archiver.archived {
            cx.state.caught_up_index = cx.state.caught_up_index.max(archived.id.index.0);
        }
        let report = Report {
            identity: cx.config.identity,
            retention: cx.config.retention,
            written_ms: now.unix_ms,
            caught_up_ms: cx.state.caught_up_ms,
            index: Index(cx.state.caught_up_index),
        };
        let name = Report::name(cx.state.id);
        let content = report.encode(&name);
        Some(Task::PutReport(name, content))
    }

    pub(crate) fn write_again(&mut self) {
        self.due = Duration::ZERO;
    }
}
