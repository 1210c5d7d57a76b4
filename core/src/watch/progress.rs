//! Progress messages, which tell a client that it has got all events up to a revision.
//!
//! One that was requested is about all watchers of the stream, with watch id -1. It is sent only if
//! all of them are synced; else there is no answer, and the client must ask again (WA-16). One that
//! is sent by the timer is about a single watcher that had no events since the last round (WA-15).
//! A stream that is full gets neither.
//!
//! The revision is the last published one, not that of the store, whose newest events may not have
//! reached the hub yet. The message goes through the same queue as the events, so it cannot
//! overtake any (T3).
//!
//! This file also ends the streams that need a leader when there was none for long (NL-2).

use alloc::vec::Vec;

use super::group::Group;
use super::message::Message;
use super::{Ending, Hub, StreamId, WatchId, WatcherId};
use crate::api::etcdserverpb::WatchResponse;
use crate::types::{Term, Ticks};

/// The watch id of a requested progress message: it is about all watchers of the stream.
const ALL: WatchId = WatchId(-1);

impl Hub {
    /// How long the hub needs no tick if there is no other input; none if it never needs one.
    #[must_use]
    pub fn rest(&self) -> Option<Ticks> {
        let round = self.rounds.first().map(|(due, _)| *due);
        let leaderless = self.leaderless.filter(|_| self.any_needs_leader());
        let leaderless = leaderless.map(|since| Ticks(since.0 + self.settings.leaderless.0));
        let due = round.into_iter().chain(leaderless).min()?;
        Some(Ticks(due.0.saturating_sub(self.clock.0)))
    }

    /// Answers a progress request.
    pub(super) fn answer_progress(&mut self, id: StreamId) {
        let Some(stream) = self.streams.get(&id) else { return };
        if stream.is_full(self.queue_limit()) {
            return;
        }
        let have_begun = || {
            stream.latest_start <= Some(self.published)
                || stream.watchers.values().all(|id| self.watchers[id].has_begun(self.published))
        };
        if stream.behind == 0 && have_begun() && !stream.watchers.is_empty() {
            self.send_progress(id, ALL, self.published);
        }
    }

    fn send_progress(&mut self, stream: StreamId, name: WatchId, revision: i64) {
        let response = WatchResponse { watch_id: name.0, ..self.response(revision) };
        self.send(stream, Message::bare(response));
    }

    /// Schedules the first round of progress messages for a stream, if there is none yet.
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
            self.streams.get_mut(&id).expect("a round is of an open stream").due = Some(due);
        }
        self.end_leaderless();
    }

    fn send_round(&mut self, id: StreamId) {
        let stream = &self.streams[&id];
        // A full stream gets no progress messages: its client has enough to read.
        if stream.is_full(self.queue_limit()) {
            return;
        }
        let watchers: Vec<(WatchId, WatcherId)> =
            stream.watchers.iter().map(|(name, id)| (*name, *id)).collect();
        for (name, watcher) in watchers {
            let watcher = self.watchers.get_mut(&watcher).expect("a stream's watcher is known");
            let quiet = watcher.progress && !core::mem::take(&mut watcher.had_events);
            let quiet = quiet && watcher.has_begun(self.published);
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

    /// Cancels the next round of a stream.
    pub(super) fn cancel_round(&mut self, id: StreamId, due: Option<Ticks>) {
        if let Some(due) = due {
            self.rounds.remove(&(due, id));
        }
    }
}
