//! Writes the member's [`Report`]: at startup, when it has first caught up, and every five minutes.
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
        if now.monotonic < self.due {
            return None;
        }
        self.due = now.monotonic + 5 * cx.minute();
        if let Some((index, at)) = self.caught_up {
            let age = now.monotonic.saturating_sub(at);
            cx.state.caught_up_index = index.0;
            cx.state.caught_up_ms = Some(now.unix_ms.saturating_sub(millis(age)));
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
