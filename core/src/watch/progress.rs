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
use super::{Ending, Hub, StreamId, WatchId, WatcherId};
use crate::api::etcdserverpb::WatchResponse;
use crate::types::{Term, Ticks};

/// The watch ID of a notification that covers the whole stream.
const ALL: WatchId = WatchId(-1);

impl Hub {
    /// Returns the time until the hub's next timer fires, if one is set.
    #[must_use]
    pub fn rest(&self) -> Option<Ticks> {
        let round = self.rounds.first().map(|(due, _)| *due);
        let leaderless = self.leaderless.filter(|_| self.any_needs_leader());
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

    fn send_progress(&mut self, stream: StreamId, name: WatchId, revision: i64) {
        let response = WatchResponse { watch_id: name.0, ..self.response(revision) };
        self.send(stream, Message::bare(response));
    }

    /// Starts a stream's progress timer, unless it is already running.
    pub(super) fn schedule_round(&mut self, id: StreamId) {
        let due = self.next_round();
        let stream = self.streams.get_mut(&id).expect("a watcher's stream is open");
        if stream.due.is_none() {
            stream.due = Some(due);
            self.rounds.insert((due, id));
        }
    }

    fn next_round(&mut self) -> Ticks {
        let every = self.settings.progress.0;
        Ticks(self.clock.0 + every + self.random.below((every / 10).max(1)))
    }

    pub(super) fn on_tick(&mut self, ticks: Ticks) {
        self.clock.0 += ticks.0;
        while let Some((due, id)) = self.rounds.first().copied() {
            if due > self.clock {
                break;
            }
            self.rounds.remove(&(due, id));
            self.send_round(id);
            let due = self.next_round();
            self.rounds.insert((due, id));
            self.streams.get_mut(&id).expect("only open streams have a progress timer").due =
                Some(due);
        }
        self.end_leaderless();
    }

    fn send_round(&mut self, id: StreamId) {
        let stream = &self.streams[&id];
        if stream.is_full(self.queue_limit()) {
            return;
        }
        let watchers: Vec<(WatchId, WatcherId)> =
            stream.watchers.iter().map(|(name, id)| (*name, *id)).collect();
        for (name, watcher) in watchers {
            let watcher = self.watchers.get_mut(&watcher).expect("a stream's watcher is known");
            let quiet = watcher.progress && !core::mem::take(&mut watcher.had_events);
            let quiet = quiet && watcher.has_started(self.published);
            if quiet && matches!(watcher.group(), Group::Synced(_)) {
                self.send_progress(id, name, self.published);
            }
        }
    }

    pub(super) fn on_leader(&mut self, term: Term, known: bool) {
        self.term = term;
        self.leaderless = if known { None } else { self.leaderless.or(Some(self.clock)) };
    }

    fn end_leaderless(&mut self) {
        let limit = self.settings.leaderless.0;
        let Some(since) = self.leaderless else { return };
        if self.clock.0 < since.0 + limit {
            return;
        }
        let ending = self.streams.iter().filter(|(_, stream)| stream.needs_leader);
        let ending: Vec<StreamId> = ending.map(|(id, _)| *id).collect();
        ending.into_iter().for_each(|id| self.end(id, Ending::NoLeader));
    }

    fn any_needs_leader(&self) -> bool {
        self.streams.values().any(|stream| stream.needs_leader)
    }

    /// Stops a stream's progress timer.
    pub(super) fn cancel_round(&mut self, id: StreamId, due: Option<Ticks>) {
        if let Some(due) = due {
            self.rounds.remove(&(due, id));
        }
    }
}
