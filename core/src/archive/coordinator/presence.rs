//! Raises an alert when the destination is not the one that the member has archived to.
//!
//! An unmounted volume accepts uploads like the real one. So the member looks for its last complete
//! generation at startup, and for the running one after an audit has failed.
//!
//! Invariants:
//! - The expected generation is persisted, and no later one replaces it until a listing shows it.
//! - The marker is created before the state records it. So only the operator can make it absent.

use core::mem::replace;
use core::time::Duration;

use super::{Context, Event, Response, Task};
use crate::archive::{Generation, GenerationId, Now};

#[derive(Debug, Default)]
pub(super) struct Presence {
    pub is_missing: bool,
    /// The previous process's last complete generation.
    previous: Option<GenerationId>,
    /// That generation, while the member still looks for one that an earlier process expected.
    postponed: Option<GenerationId>,
    /// That generation, if it was found before this process completed a base.
    confirmed: Option<GenerationId>,
    /// Whether the marker may exist without an alert.
    has_stale_marker: bool,
    next_listing: Duration,
    next_marker_check: Duration,
    next_warning: Duration,
    /// A volume that is mounted again hides the running generation. That raises no second alert.
    quiet_until: Duration,
    pub base_started: Duration,
}

impl Presence {
    pub(crate) fn new(cx: &mut Context) -> Self {
        let previous = cx.archiver.record.last_complete().map(|(id, _)| id);
        expect(cx.state.expected.map(GenerationId).or(previous), cx);
        let postponed = previous.filter(|id| cx.state.expected != Some(id.0));
        let is_missing = cx.state.has_marker;
        Self { is_missing, previous, postponed, has_stale_marker: !is_missing, ..Self::default() }
    }

    pub(crate) fn on_lost(&mut self, id: GenerationId, cx: &mut Context, now: Now) {
        if cx.state.expected.is_none() && now.monotonic >= self.quiet_until {
            self.next_listing = now.monotonic;
            expect(Some(id), cx);
        }
    }

    /// Looks for the previous generation again, because the volume may have gone since startup.
    pub(crate) fn on_completed(&mut self, cx: &mut Context, now: Now) {
        // While its base was delayed, `prune` may have taken the generation for an abandoned one.
        if now.monotonic > self.base_started + cx.minute() / 60 {
            cx.archiver.retention.request_audit();
        }
        if let Some(previous) = self.confirmed.take() {
            self.on_lost(previous, cx, now);
        }
    }

    pub(crate) fn next_task(&mut self, cx: &Context, now: Now) -> Option<Task> {
        let is_due = |next: &mut Duration| {
            (now.monotonic >= *next).then(|| *next = now.monotonic + cx.minute() / 6).is_some()
        };
        if replace(&mut self.has_stale_marker, false) {
            return Some(Task::SetMarker(false));
        }
        let expected = GenerationId(cx.state.expected?);
        if self.is_missing && is_due(&mut self.next_marker_check) {
            return Some(if cx.state.has_marker {
                Task::CheckMarker
            } else {
                Task::SetMarker(true)
            });
        }
        is_due(&mut self.next_listing).then(|| Task::list(expected.directory()))
    }

    pub(crate) fn on_response(&mut self, response: Response, cx: &mut Context, now: Now) {
        let Some(id) = cx.state.expected.map(GenerationId) else { return };
        match response {
            Response::Listing(listing) => match Generation::of(id, listing).range() {
                Some(_) => self.on_found(id, cx, now),
                None => self.on_missing(id, cx, now),
            },
            Response::Done => cx.state.has_marker = self.is_missing,
            Response::HasMarker(false) => {
                cx.archiver.record.set_defective(id);
                self.end_alert(Event::Accepted(id), cx);
            }
            Response::HasMarker(true)
            | Response::Segment(_)
            | Response::Generations(_)
            | Response::Generation(_)
            | Response::IsIntact(_) => {}
        }
    }

    fn on_missing(&mut self, id: GenerationId, cx: &mut Context, now: Now) {
        // Retention may have replaced it with a generation whose base arrived after a crash.
        let recorded = cx.archiver.record.generations().iter();
        let mut complete = recorded.filter(|it| it.completed.is_some()).map(|it| it.id);
        if !self.is_missing && !complete.clone().any(|it| it == id) {
            return expect(complete.rfind(|it| !cx.is_writing(*it)), cx);
        }
        if !replace(&mut self.is_missing, true) || now.monotonic >= self.next_warning {
            self.next_warning = now.monotonic + 10 * cx.minute();
            cx.events.push_back(Event::Missing(id));
        }
    }

    fn on_found(&mut self, id: GenerationId, cx: &mut Context, now: Now) {
        if !self.is_missing {
            if let Some(previous) = self.postponed.take() {
                self.next_listing = now.monotonic;
                return expect(Some(previous), cx);
            }
            self.confirmed = self.previous.filter(|_| cx.state.lagging_since_ms.is_some());
            return expect(None, cx);
        }
        // What was archived during the alert may now be hidden under the mount point.
        if let Some((last, _)) = cx.archiver.record.last_complete()
            && last != id
            && !cx.is_writing(last)
        {
            cx.archiver.record.set_defective(last);
            cx.suspect = Some(last);
        }
        cx.archiver.retention.request_audit();
        self.quiet_until = now.monotonic + cx.minute();
        self.end_alert(Event::Returned(id), cx);
    }

    fn end_alert(&mut self, event: Event, cx: &mut Context) {
        (self.is_missing, self.has_stale_marker, cx.state.has_marker) = (false, true, false);
        expect(None, cx);
        self.postponed = None;
        self.confirmed = None;
        cx.events.push_back(event);
    }
}

fn expect(generation: Option<GenerationId>, cx: &mut Context) {
    cx.state.expected = generation.map(|id| id.0);
    cx.archiver.retention.protected = generation;
}
