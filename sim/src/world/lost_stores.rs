//! Key spaces that are lost while the log is whole.
//!
//! ```text
//!   the store is lost --> the member starts with an empty one, and votes --another one's state--> whole
//!          ^                                                                  |
//!          +--------------------- a crash before it is there -----------------+
//! ```
//! Core asks the other members for their state (`raft/lost_store.rs`). Members of the former release do
//! not know that question, so they must not be asked.
//!
//! Not here: how a state arrives (`snapshotter.rs`).

use quorate_core::member::Input;
use quorate_core::raft::{Envelope, Message};
use quorate_core::version::Release;

use super::{Name, World, id};
use crate::counters::Counter;
use crate::ids::index_of;
use crate::verdict::{Invariant, Violation};

impl World {
    /// Kills a member and removes the durable copy of its store, unless too many have lost data.
    pub(super) fn lose_store(&mut self, member: usize) {
        if self.is_spared(member) || !self.hosts[member].founded {
            return self.trace.event(self.now, format_args!("{} is spared", Name(member)));
        }
        self.crash(member, false);
        let host = &mut self.hosts[member];
        host.data.store.clear();
        host.data.store.sync();
        host.store_lost = true;
        self.counters.count(Counter::StoresLost);
        self.trace.event(self.now, format_args!("{} has lost its key space", Name(member)));
    }

    /// Tells a member without a store which others know the question.
    pub(super) fn tell_who_may_be_asked(&mut self, member: usize) {
        for other in (0..self.hosts.len()).filter(|other| *other != member) {
            let release = (!self.is_former(other)).then_some(Release::FIRST);
            if let Some(running) = self.hosts[member].running() {
                running.inbox.push(Input::Runs(id(other), release));
            }
        }
    }

    /// The process of a member has started, perhaps with another release.
    pub(super) fn tell_those_without_store(&mut self) {
        if !self.has_former() {
            return;
        }
        let lost = |member: &usize| self.hosts[*member].store_lost;
        let asking: Vec<usize> = (0..self.hosts.len()).filter(lost).collect();
        asking.into_iter().for_each(|member| self.tell_who_may_be_asked(member));
    }

    /// A state has taken the place of the lost store.
    pub(super) fn store_is_replaced(&mut self, member: usize) {
        if std::mem::take(&mut self.hosts[member].store_lost) {
            self.counters.count(Counter::StoresReplaced);
        }
    }

    /// The former release ends a connection on which something comes that it does not know.
    pub(super) fn check_question(&mut self, envelope: &Envelope) {
        let to = index_of(envelope.to);
        let is_new = matches!(envelope.message, Message::AskState { .. } | Message::State { .. });
        if is_new && self.is_former(to) {
            let what = format!("{} does not know {envelope}", Name(to));
            self.fail(Violation { invariant: Invariant::MemberMustStart, what });
        }
    }
}
