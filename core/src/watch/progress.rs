//! Progress notifications, which confirm that a client has received all events up to a revision.
//!
//! A requested notification covers the whole stream and has watch ID -1. It is sent only if all
//! watchers are synced. Otherwise the request is dropped, and the client must retry (WA-16). A
//! periodic notification covers one watcher that has had no events since the last round (WA-15). A
//! full stream gets neither.
//!
//! Notifications report the published revision, because the store's latest events may not have
//! reached the hub. They share the queue with events, so they cannot overtake any.
//!
//! This file also closes streams that require a leader after a prolonged loss of the leader (NL-2).

use alloc::vec::Vec;

use super::group::Group;
use super::message::Message;
use super::{CloseReason, Hub, StreamId, WatchId, WatcherId};
use crate::api::etcdserverpb::WatchResponse;
use crate::types::{Term, Ticks};

/// The watch ID of a notification that covers the whole stream.
const ALL: WatchId = WatchId(-1);

impl Hub {
    /// Returns the time until the hub's next timer fires, if one is set.
    #[must_use]
    pub fn next_timeout(&self) -> Option<Ticks> {
        let round = self.progress_rounds.first().map(|(due, _)| *due);
        let leaderless = self.leaderless_since.filter(|_| self.any_needs_leader());
        let leaderless = leaderless.map(|since| Ticks(since.0 + self.settings.leaderless.0));
        let due = round.into_iter().chain(leaderless).min()?;
        Some(Ticks(due.0.saturating_sub(self.clock.0)))
    }

    pub(super) fn handle_progress_request(&mut self, id: StreamId) {
        let Some(stream) = self.streams.get(&id) else { return };
        if stream.is_full(self.queue_limit()) {
            return;
        }
        let have_started = || {
            stream.latest_start <= Some(self.published)
                || stream.watchers.values().all(|id| self.watchers[id].has_started(self.published))
        };
        if stream.behind == 0 && have_started() && !stream.watchers.is_empty() {
            self.send_progress(id, ALL, self.published);
        }
    }

    fn send_progress(&mut self, stream: StreamId, watch_id: WatchId, revision: i64) {
        let response = WatchResponse { watch_id: watch_id.0, ..self.response(revision) };
        self.send(stream, Message::without_events(response));
    }

    /// Starts a stream's progress timer, unless it is already running.
    pub(super) fn schedule_round(&mut self, id: StreamId) {
        let due = self.next_round();
        let stream = self.streams.get_mut(&id).expect("a watcher's stream is open");
        if stream.progress_due.is_none() {
            stream.progress_due = Some(due);
            self.progress_rounds.insert((due, id));
        }
    }

    fn next_round(&mut self) -> Ticks {
        let interval = self.settings.progress.0;
        Ticks(self.clock.0 + interval + self.random.below((interval / 10).max(1)))
    }

    pub(super) fn on_tick(&mut self, ticks: Ticks) {
        self.clock.0 += ticks.0;
        while let Some((due, id)) = self.progress_rounds.first().copied() {
            if due > self.clock {
                break;
            }
            self.progress_rounds.remove(&(due, id));
            self.send_round(id);
            let due = self.next_round();
            self.progress_rounds.insert((due, id));
            self.streams
                .get_mut(&id)
                .expect("only open streams have a progress timer")
                .progress_due = Some(due);
        }
        self.close_leaderless_streams();
    }

    fn send_round(&mut self, id: StreamId) {
        let stream = &self.streams[&id];
        if stream.is_full(self.queue_limit()) {
            return;
        }
        let watchers: Vec<(WatchId, WatcherId)> =
            stream.watchers.iter().map(|(watch_id, id)| (*watch_id, *id)).collect();
        for (watch_id, watcher) in watchers {
            let watcher = self.watchers.get_mut(&watcher).expect("a stream's watcher is known");
            let quiet = watcher.progress && !core::mem::take(&mut watcher.had_events);
            let quiet = quiet && watcher.has_started(self.published);
            if quiet && matches!(watcher.group(), Group::Synced(_)) {
                self.send_progress(id, watch_id, self.published);
            }
        }
    }

    pub(super) fn on_leader(&mut self, term: Term, known: bool) {
        self.term = term;
        self.leaderless_since =
            if known { None } else { self.leaderless_since.or(Some(self.clock)) };
    }

    fn close_leaderless_streams(&mut self) {
        let limit = self.settings.leaderless.0;
        let Some(since) = self.leaderless_since else { return };
        if self.clock.0 < since.0 + limit {
            return;
        }
        let ending = self.streams.iter().filter(|(_, stream)| stream.needs_leader);
        let ending: Vec<StreamId> = ending.map(|(id, _)| *id).collect();
        ending.into_iter().for_each(|id| self.terminate(id, CloseReason::NoLeader));
    }

    fn any_needs_leader(&self) -> bool {
        self.streams.values().any(|stream| stream.needs_leader)
    }

    /// Stops a stream's progress timer.
    pub(super) fn cancel_round(&mut self, id: StreamId, due: Option<Ticks>) {
        if let Some(due) = due {
            self.progress_rounds.remove(&(due, id));
        }
    }
}
