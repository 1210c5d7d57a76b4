//! The applier and the storage actor: committed entries change the store, and then its durable
//! copy.
//!
//! ```text
//!   entries --apply--> store --answers--> clients
//!                        |  --applied---> consensus
//!                        +--rows--> image --every so often--> batches --one by one--> durable copy
//!                                                                           synced --> consensus
//! ```
//! An incoming snapshot replaces the store before any later entry is applied, and then the durable
//! copy (`snapshotter.rs`).
//!
//! The durable copy is behind the store, and a crash may take it back to an earlier batch. The log
//! keeps every entry that is not synced in the durable copy, so that they can be applied again.

use prost::Message;
use quorate_core::api::wire::Command;
use quorate_core::api::wire::command::Action;
use quorate_core::member::Input;
use quorate_core::raft::Entry;
use quorate_core::request::requester_of;
use quorate_core::store::Effects;
use quorate_core::types::{LeaseId, LogId};
use quorate_core::watch::WatchInput;

use super::calls::denied;
use super::rights::keys_of_leases;
use super::{Name, World};
use crate::counters::Counter;
use crate::oracle::State;
use crate::plan::{Actor, Moment};
use crate::verdict::{Invariant, Violation};

impl World {
    /// Applies the entries up to the snapshot, installs the snapshot, and applies the rest.
    pub(super) fn run_applier(&mut self, member: usize) -> Result<(), Violation> {
        let Some(boot) = self.hosts[member].boot() else { return Ok(()) };
        let Some(running) = self.hosts[member].running() else { return Ok(()) };
        let entries = std::mem::take(&mut running.entries);
        let before = running
            .snapshots
            .install
            .map_or(0, |snapshot| entries.partition_point(|entry| entry.index <= snapshot.index));
        let (before, behind) = entries.split_at(before);
        self.apply_all(member, before)?;
        if self.is_alive(member, boot) {
            self.install(member)?;
        }
        if self.is_alive(member, boot) {
            self.apply_all(member, behind)?;
        }
        Ok(())
    }

    fn apply_all(&mut self, member: usize, entries: &[Entry]) -> Result<(), Violation> {
        let (Some(first), Some(last)) = (entries.first(), entries.last()) else { return Ok(()) };
        let line = format_args!("{} apply {first}..{last}", Name(member));
        let numbers = [member as u64, first.index.0, last.index.0, last.term.0];
        self.trace.numbers(self.now, &numbers, line);
        let mut effects = Effects::default();
        for entry in entries {
            self.oracle.on_apply(member, entry)?;
            let more = self.apply_one(member, entry)?;
            effects.answers.extend(more.answers);
            effects.rows.extend(more.rows);
            effects.events.extend(more.events);
            effects.facts.extend(more.facts);
            effects.held.append(more.held);
            effects.log_ins.extend(more.log_ins);
            effects.auth |= more.auth;
            effects.alarms |= more.alarms;
            effects.members |= more.members;
            effects.version |= more.version;
        }
        self.pass_effects(member, last.id(), effects)?;
        self.moment(member, Moment::Applies);
        Ok(())
    }

    /// Applies one entry at a time, so that the state after each of them is checked.
    fn apply_one(&mut self, member: usize, entry: &Entry) -> Result<Effects, Violation> {
        let command = self.checked_command(member, entry)?;
        let Some(running) = self.hosts[member].running() else { return Ok(Effects::default()) };
        let judged = command.as_ref().filter(|_| self.plan.settings.users > 0);
        let leased = judged.map(|command| keys_of_leases(&running.store, command));
        let ended = running.store.v2_next_end();
        // The judges read the answer of the member that applies an entry first.
        let is_first = self.applied_history.is_first(entry.index.0);
        let is_awaited = |id| is_first || running.waiters.is_own(id);
        let effects = running.store.apply_each(std::slice::from_ref(entry), is_awaited, |_, _| {});
        if running.store.v2_next_end() != ended {
            running.v2_ends.look_again();
        }
        let state = State::from(&running.store);
        self.oracle.on_state(member, entry.index, state)?;
        self.check_version(member)?;
        command.iter().try_for_each(|it| self.check_version_follows(entry.index.0, it))?;
        let ends = command.as_ref().and_then(|command| self.lease_end(entry, command));
        let first = self.applied_history.applied(self.now, entry.index.0, ends, &effects);
        let Some(news) = first else { return Ok(effects) };
        if let Some(id) = requester_of(&entry.command)
            && self.call_outcomes.was_denied(id)
        {
            return Err(denied(id));
        }
        self.note_hash(&state);
        self.judge_lease_grace(entry, &effects)?;
        let store = self.hosts[member].store();
        store.map_or(Ok(()), |store| self.learners.check(&entry.command, &effects, store))?;
        let Some(command) = command else { return Ok(effects) };
        self.follow_v2(&command, &effects)?;
        if let Some(store) = self.hosts[member].store() {
            self.reference.check(entry.id(), &command, &effects, store);
        }
        self.reload_sometimes(member, entry.index.0);
        if let Some(leased) = leased {
            self.tokens.extend(effects.log_ins.iter().cloned());
            self.judge_command((member, entry.index.0), &command, &leased, &effects)?;
        }
        self.counters.add(Counter::AlarmsChanged, u64::from(effects.alarms));
        self.counters.add(Counter::LeasesExpired, u64::from(news.lease_ended));
        let overtaken = ends.is_some() && !news.lease_ended;
        self.counters.add(Counter::LeaseEndsOvertaken, u64::from(overtaken));
        if self.applied_history.compacted(state.compact_revision) {
            self.counters.count(Counter::Compactions);
            let tombstone = self.applied_history.removes(state.compact_revision);
            self.counters.add(Counter::TombstonesAtMark, u64::from(tombstone));
        }
        Ok(effects)
    }

    /// The command of an entry that no other member has applied. The former release must know it.
    fn checked_command(&self, member: usize, entry: &Entry) -> Result<Option<Command>, Violation> {
        let (is_first, former) =
            (self.applied_history.is_first(entry.index.0), self.is_former(member));
        if !is_first && !former {
            return Ok(None);
        }
        let command = Command::decode(entry.command.clone()).unwrap_or_default();
        let unknown = |action: &Action| {
            matches!(
                action,
                Action::Auth(_)
                    | Action::Alarm(_)
                    | Action::RaisedAlarm(_)
                    | Action::MemberChange(_)
                    | Action::Voters(_)
            )
        };
        if former && command.action.as_ref().is_some_and(unknown) {
            let what =
                format!("{} stops at {entry}, which its release does not know", Name(member));
            return Violation::of(Invariant::MemberMustStart, what);
        }
        Ok(is_first.then_some(command))
    }

    fn pass_effects(
        &mut self,
        member: usize,
        id: LogId,
        effects: Effects,
    ) -> Result<(), Violation> {
        let version = effects.version;
        let Some(running) = self.hosts[member].running() else { return Ok(()) };
        running.image.push(effects.rows);
        // Calls that wait until compacted history is removed have already taken effect.
        let mut held = effects.held.clone();
        held.synced(Some(i64::MAX));
        running.held.append(effects.held);
        // As in the server: if nobody waits for this, consensus learns of it when it runs next.
        let awaited = !effects.facts.is_empty() || running.consensus.awaits_store();
        self.promptness.note_applied(member, awaited);
        running.inbox.push(Input::Applied { id, facts: effects.facts });
        running.tokens.learn(effects.log_ins);
        if effects.auth {
            let auth = WatchInput::auth(&running.store);
            self.tell_hub(member, auth);
        }
        if effects.members {
            self.members_changed(member);
        }
        self.publish(member, effects.events)?;
        self.call_outcomes.told(&held.release());
        self.call_outcomes.told(&effects.answers);
        self.answer(member, effects.answers);
        if awaited {
            self.wake(member, Actor::Consensus);
        }
        self.wake_after(member, Actor::Storage, self.plan.settings.store_every);
        self.wake_sweeper(member);
        if version {
            self.end_if_too_early(member);
        }
        Ok(())
    }

    /// Writes one batch to the durable copy; if there is none, makes new ones or syncs.
    pub(super) fn run_storage(&mut self, member: usize) {
        let settings = &self.plan.settings;
        let (every, sync_every, span) =
            (settings.store_every, settings.store_sync, settings.disk_write);
        let host = &mut self.hosts[member];
        let Some(running) = host.running() else { return };
        if running.snapshots.refills() {
            return self.refill(member);
        }
        // The last step of a removal may change no rows, and yet a call may wait for it.
        let (gone, told) = (running.store.removed(), running.removed);
        let awaited = running.held.would_release(gone) && !running.held.would_release(told);
        if running.batches.is_empty() && (running.image.bytes() > 0 || awaited) {
            running.batches = running.image.take(&running.store).into();
        }
        if let Some(batch) = running.batches.pop_front() {
            (running.written, running.removed) = (batch.applied.index, batch.removed);
            let line = format_args!("{} stores {}", Name(member), batch.applied);
            self.trace.numbers(self.now, &[member as u64, batch.applied.index.0], line);
            running.history.write(&batch);
            host.data.store.write(batch.rows);
            self.wake_sweeper(member);
            self.imagine_outage_of_store(member, "write");
            self.wake_after(member, Actor::Storage, span);
            return self.moment(member, Moment::Stores);
        }
        let due = running.synced_at + sync_every;
        // A call that waits for a removal waits until it is synced.
        let hurry = running.held.would_release(running.removed);
        if hurry || (running.written > running.stored && self.now >= due) {
            self.sync_storage(member);
        } else if running.written > running.stored {
            self.wake_after(member, Actor::Storage, every.min(due - self.now).max(1));
        }
    }

    fn sync_storage(&mut self, member: usize) {
        let host = &mut self.hosts[member];
        host.data.store.sync();
        self.imagine_outage_of_store(member, "sync");
        let Some(running) = self.hosts[member].running() else { return };
        running.stored = running.written;
        running.synced_at = self.now;
        running.inbox.push(Input::Stored(running.stored));
        running.held.synced(running.removed);
        let answers = running.held.release();
        self.wake(member, Actor::Consensus);
        self.answer(member, answers);
    }

    /// The lease that an entry ends, if no client has asked for that.
    fn lease_end(&self, entry: &Entry, command: &Command) -> Option<LeaseId> {
        let asked = requester_of(&entry.command).is_some_and(|id| self.call_outcomes.knows(id));
        match command.action.as_ref()? {
            Action::LeaseEnd(end) => Some(LeaseId(end.id)),
            Action::LeaseRevoke(revoke) if !asked => Some(LeaseId(revoke.id)),
            Action::LeaseRevoke(_)
            | Action::Put(_)
            | Action::DeleteRange(_)
            | Action::Txn(_)
            | Action::Compact(_)
            | Action::LeaseGrant(_)
            | Action::LeaseCheckpoint(_)
            | Action::Configuration(_)
            | Action::Auth(_)
            | Action::Alarm(_)
            | Action::RaisedAlarm(_)
            | Action::MemberChange(_)
            | Action::Voters(_)
            | Action::Downgrade(_)
            | Action::Running(_)
            | Action::V2Change(_)
            | Action::Publish(_) => None,
        }
    }
}
