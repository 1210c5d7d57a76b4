//! What a cluster must not hold any more when it has come to rest.
//!
//! ```text
//!   all calls answered, all entries applied --> does a member still hold something for somebody?
//!      a capture of its store, a read, a place for a call, an answer, history that was compacted
//! ```
//! A member that forgets to let go of something works on, and so do those around it: until its memory or its disk is
//! full, or until it refuses calls because so many seem to wait.
//!
//! Not here: progress after the faults (`liveness.rs`), what is under way in consensus, and what is on the disks
//! (`rest.rs`).

use quorate_core::router::{Call, Request};

use super::calls::{CallOrigin, PendingCall};
use super::{Name, World};

impl World {
    /// What is left over, if anything.
    pub(super) fn leftover(&mut self) -> Option<String> {
        self.held_for_somebody().or_else(|| self.left_over())
    }

    /// Members that are down for good may still be waited for.
    fn held_for_somebody(&mut self) -> Option<String> {
        if self.hosts.iter().any(|host| host.retired && !host.in_reserve) {
            return None;
        }
        if let Some(what) = self.clients.unanswered() {
            return Some(what);
        }
        (0..self.hosts.len()).find_map(|member| {
            let what = self.held_by(member)?;
            Some(format!("{} holds {what}", Name(member)))
        })
    }

    fn held_by(&mut self, member: usize) -> Option<&'static str> {
        if self.keeps_ended_v2_keys(member) {
            return Some("keys of version 2 of the API whose time is over");
        }
        let room = self.room(member);
        let running = self.hosts[member].running()?;
        if running.snapshots.captures() > 0 {
            return Some("a capture of its store, though nobody gets a snapshot");
        }
        if running.snapshots.holds_store() {
            return Some("a second store, though it gets no snapshot");
        }
        if running.store.has_to_sweep() {
            return Some("history that was compacted");
        }
        if running.store.has_to_archive() {
            return Some("replaced pairs in memory that its durable copy has");
        }
        if running.store.readers() > 0 {
            return Some("its history for a read that is over");
        }
        // The largest call that it ever takes must have room.
        let id = running.waiters.id();
        let call = PendingCall::New(CallOrigin::Observer, Call::of_client(Request::Status));
        let has_room = running.waiters.wait(id, room.bytes, call).is_ok();
        running.waiters.take(id);
        (!has_room).then_some("room for calls that do not wait any more")
    }
}
