//! Applies committed entries. Each has one result, which is the same on every member (CO-4).
//!
//! ```text
//!  Entry --decode--> Command --permitted?--> put | delete | txn | compact | members | leases | ..
//!                          no alarm?
//!                                               |
//!                                               v
//!                              new state + rows + events + facts + answer --> Effects
//!                                           \---> rolling hash
//! ```
//! A rejection is a normal outcome, which changes only the applied position. Conditions that were
//! validated before the proposal (`request.rs`) are asserted here: an entry that violates them is a
//! bug on every member.
//!
//! Invariants:
//! - Entries are applied one at a time, in log order, exactly once.
//! - The outcome depends only on the state and the entry.

use alloc::vec::Vec;
use core::mem;
use core::task::Poll;

use prost::Message;

use super::auth::command_target;
use super::effects::{Effects, Outcome, Recorder};
use super::mvcc::Values;
use super::operation::Operation;
use super::rows::{Row, Tally};
use super::steps::Applier;
use super::txn::Txn;
use super::write::{Allowance, Context, Delete, Writer};
use super::{OmittedPairs, OmittedPrevious, Store};
use crate::api::etcdserverpb::{LeaseRevokeRequest, PutRequest};
use crate::api::wire::command::Action;
use crate::api::wire::{Caller, Command, LeaseEnd};
use crate::api::{RequestError, Response, Subject, Unavailable};
use crate::digest::Digest;
use crate::entry::Entry;
use crate::request::{RequestOutcome, check, requester};
use crate::types::{Index, LogId, RequestId};

/// The number of earlier state hashes that a store keeps. It exceeds the number of entries by which
/// a leader's store can lag behind a follower's before the leader rejects proposals.
const MAX_EARLIER_HASHES: usize = 8192;

/// An entry that has been decoded and authorized.
#[derive(Debug)]
pub(super) struct Started {
    pub entry: LogId,
    pub task: Task,
    pub allowance: Allowance,
    pub request: Option<RequestId>,
    operation: Option<Operation>,
    is_physical: bool,
    /// The sums and hashes of the rows from earlier steps.
    tally: Tally,
    hashes: Vec<u64>,
}

/// The part of a command that may take several steps.
#[derive(Debug)]
pub(super) enum Task {
    Put(PutRequest),
    Delete(Delete),
    Txn(Txn),
    Revoke(LeaseRevokeRequest),
    Expire(LeaseEnd),
    /// The command has finished. A no-op has no outcome.
    Done(Option<Outcome>),
}

impl Started {
    /// Hashes the new ones among the entry's `rows`, so that its last step does not have to.
    pub(crate) fn hash_rows(&mut self, rows: &[Row]) {
        let new = &rows[self.hashes.len()..];
        self.hashes.extend(new.iter().map(|row| self.tally.add_row(row)));
    }
}

impl Store {
    /// Applies whole entries and loads all values of their results, as tests and offline tools need.
    /// A member uses an [`Applier`].
    pub fn apply(&mut self, entries: &[Entry]) -> Effects {
        let mut step = Applier::new(Values::default()).step(self, entries, |_| true, |_, _| {});
        step.load_omitted(self);
        step.effects
    }

    /// Applies an entry that no client or watcher waits for. Its events lack evicted values.
    pub fn replay(&mut self, entry: &Entry) -> Effects {
        let mut applier = Applier::new(Values::default());
        applier.has_watchers = false;
        applier.step(self, core::slice::from_ref(entry), |_| false, |_, _| {}).effects
    }

    /// Executes `action` regardless of permissions and alarms. Only for a store that has not joined
    /// a cluster yet. The applied index advances only if the state changes.
    ///
    /// Returns whether the state changed, or an error if the action could not have been proposed.
    pub fn import(&mut self, action: Action) -> Result<bool, RequestError> {
        check(&action)?;
        let (applied, compacted) = (self.applied, self.compact_revision());
        let alarms = self.check_alarms(&action).is_err().then(|| mem::take(&mut self.alarms));
        let (action, caller) = (Some(action), Subject::System.caller());
        let command = Command { action, caller, ..Command::default() }.encode_to_vec().into();
        let entry = Entry { index: applied.index.next(), term: applied.term, command };
        let effects = self.replay(&entry);
        if let Some(alarms) = alarms {
            self.alarms = alarms;
        }
        let has_changed = !effects.rows.is_empty() || self.compact_revision() != compacted;
        if !has_changed {
            self.applied = applied;
            self.earlier_hashes.clear();
        }
        Ok(has_changed)
    }

    /// Starts an entry. A command that changes no keys takes effect here.
    pub(super) fn start(
        &mut self,
        entry: &Entry,
        is_awaited: impl Fn(RequestId) -> bool,
        limits: &Applier,
        effects: &mut Effects,
    ) -> Started {
        assert_eq!(
            entry.index,
            self.applied.index.next(),
            "out of order: {entry} after {}",
            self.applied
        );
        assert!(entry.term >= self.applied.term, "out of order: {entry} after {}", self.applied);
        assert_eq!(self.keyspace.head(), self.revision(), "{entry} is already in progress");
        let command = decode(entry);
        let (request, is_physical) = (requester(&command), is_physical(&command));
        let Command { caller, action, .. } = command;
        let operation = action.as_ref().and_then(Operation::of);
        let is_awaited = request.is_some_and(is_awaited);
        let allowance = Allowance {
            reads_ranges: is_awaited,
            reads_previous: is_awaited || self.keyspace.cached_bytes().is_none(),
            response: Some(limits.response_bytes),
            has_watchers: limits.has_watchers,
            has_previous: true,
            inline_response: limits.inline_bytes,
            inline_events: limits.inline_bytes,
            omitted_pairs: OmittedPairs::default(),
            omitted_previous: OmittedPrevious::default(),
        };
        let task = action.map_or(Ok(Task::Done(None)), |action| {
            self.permit_command(caller.as_ref(), &action)?;
            self.check_alarms(&action)?;
            self.dispatch(action, (entry.index, request), effects)
        });
        let task = task.unwrap_or_else(|error| Task::Done(Some(Err(error))));
        let (entry, tally, hashes) = (entry.id(), Tally::default(), Vec::new());
        Started { entry, task, allowance, request, operation, is_physical, tally, hashes }
    }

    pub(super) fn resume(
        &mut self,
        task: &mut Task,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Outcome>> {
        let mut writer = self.writer();
        let outcome = match task {
            Task::Put(put) => writer.write_put(put, cx).map(|put| Ok(Response::Put(put))),
            Task::Delete(delete) => {
                writer.write_delete(delete, cx).map(Response::DeleteRange).map(Ok)
            }
            Task::Txn(txn) => writer.txn(txn, cx),
            Task::Revoke(revoke) => writer.lease_revoke(*revoke, cx),
            Task::Expire(end) => writer.lease_expire(*end, cx).map(|()| Ok(Response::Done)),
            Task::Done(outcome) => return Poll::Ready(outcome.take()),
        };
        outcome.map(Some)
    }

    /// Makes an entry visible. Its rows and events in `effects` begin at the given positions.
    pub(super) fn finish(
        &mut self,
        started: &Started,
        outcome: Option<Outcome>,
        (rows, events): (usize, usize),
        effects: &mut Effects,
    ) -> Option<(Operation, bool)> {
        self.keyspace.commit();
        self.applied = started.entry;
        self.account(started, &effects.rows[rows..], outcome.as_ref());
        let succeeded = !matches!(&outcome, Some(Err(error)) if *error != RequestError::Compacted);
        let keys = effects.events.len() - events;
        if keys > 0 && started.operation == Some(Operation::LeaseRevoke) {
            effects.released.push(keys);
        }
        if let Some(id) = started.request.filter(|id| !self.cluster.awaits_removal(*id)) {
            let outcome = outcome.unwrap_or(Ok(Response::Done));
            let awaited_revision =
                if started.is_physical { self.awaited_removal(&outcome) } else { None };
            let result = match started.allowance.response {
                Some(_) => RequestOutcome::Applied(outcome),
                None => RequestOutcome::Failed(Unavailable::AnswerTooLarge),
            };
            effects.respond(id, result, awaited_revision);
        }
        started.operation.map(|operation| (operation, succeeded))
    }

    /// Checks permissions against the auth state at this log position (AU-7).
    fn permit_command(&self, caller: Option<&Caller>, action: &Action) -> Result<(), RequestError> {
        if !self.auth.is_enabled() {
            return Ok(());
        }
        let Some((method, target)) = command_target(action) else { return Ok(()) };
        self.permit(&Subject::of_command(caller), method, target)
    }

    /// Fails if an active alarm blocks the command.
    fn check_alarms(&self, action: &Action) -> Result<(), RequestError> {
        self.alarms.rejection(action).map_or(Ok(()), Err)
    }

    fn dispatch(
        &mut self,
        action: Action,
        (index, id): (Index, Option<RequestId>),
        effects: &mut Effects,
    ) -> Result<Task, RequestError> {
        let out = &mut Recorder { effects, revision: self.revision(), tally: &mut self.tally };
        let outcome = match action {
            Action::Put(put) => return self.writer().check_put(&put).map(|()| Task::Put(put)),
            Action::DeleteRange(delete) => return Ok(Task::Delete(Delete::new(delete))),
            Action::Txn(txn) => return Ok(Task::Txn(Txn::new(txn))),
            Action::LeaseRevoke(revoke) => return Ok(Task::Revoke(revoke)),
            Action::LeaseEnd(end) => return Ok(Task::Expire(end)),
            Action::Compact(compaction) => self.compact(&compaction),
            Action::LeaseGrant(grant) => self.leases.lease_grant(&grant, index, out),
            Action::LeaseCheckpoint(checkpoint) => {
                Ok(self.leases.lease_checkpoint(&checkpoint, out))
            }
            Action::Configuration(members) => Ok(self.cluster.apply_configuration(members, out)),
            Action::Publish(publish) => Ok(self.cluster.apply_publish(publish, out)),
            Action::MemberChange(change) => self.cluster.change_members(&change, id, out),
            Action::Voters(voters) => Ok(self.cluster.apply_voters(&voters, out)),
            Action::Auth(command) => self.auth.change_auth(&command, index, out),
            Action::Alarm(request) => self.alarms.change_alarm(&request, out),
            Action::RaisedAlarm(raised) => Ok(self.alarms.raise_alarm(&raised, out)),
            Action::Downgrade(ask) => self.version.downgrade(&ask, out),
            Action::Running(running) => Ok(self.version.follow_releases(running, out)),
            Action::V2Change(change) => Ok(self.v2.change_v2(&change, &mut self.version, out)),
        };
        Ok(Task::Done(Some(outcome)))
    }

    fn writer(&mut self) -> Writer<'_> {
        let Self { keyspace, leases, tally, feature_level, .. } = self;
        Writer { space: keyspace, leases, tally, feature_level }
    }

    /// Adds the effect of an entry to the sums and the rolling hash.
    fn account(&mut self, started: &Started, rows: &[Row], outcome: Option<&Outcome>) {
        let mut digest = Digest::new(self.state_hash);
        digest.word(self.applied.index.0);
        digest.word(self.applied.term.0);
        digest.word(outcome.map_or(0, code));
        digest.word(self.compact_revision().cast_unsigned());
        self.tally.merge(started.tally);
        started.hashes.iter().for_each(|hash| digest.word(*hash));
        for row in &rows[started.hashes.len()..] {
            digest.word(self.tally.add_row(row));
        }
        if self.earlier_hashes.len() == MAX_EARLIER_HASHES {
            self.earlier_hashes.pop_front();
        }
        self.earlier_hashes.push_back(self.state_hash);
        self.state_hash = digest.finish();
        self.size = self.size.max(self.tally.bytes);
    }
}

/// An empty command is a new leader's no-op; any other has an action.
fn decode(entry: &Entry) -> Command {
    match Command::decode(entry.command.clone()) {
        Ok(command) if command.action.is_some() || entry.command.is_empty() => command,
        Ok(_) => panic!("entry {} asks for nothing that this version knows", entry.id()),
        Err(error) => panic!("entry {} is no command: {error}", entry.id()),
    }
}

/// Whether the response waits until the compacted history is removed.
fn is_physical(command: &Command) -> bool {
    matches!(&command.action, Some(Action::Compact(compaction)) if compaction.physical)
}

/// Returns the code of an outcome for the rolling hash. The codes must never change.
fn code(outcome: &Outcome) -> u64 {
    match outcome {
        Ok(Response::Done) => 1,
        Ok(Response::Put(_)) => 2,
        Ok(Response::DeleteRange(_)) => 3,
        Ok(Response::Txn(_)) => 4,
        Ok(Response::Compact(_)) => 5,
        Ok(Response::LeaseGrant(_)) => 6,
        Ok(Response::LeaseRevoke(_)) => 7,
        Ok(Response::Auth(_)) => 8,
        Ok(Response::LoggedIn { .. }) => 9,
        Ok(Response::Alarm(_)) => 10,
        Ok(Response::Members { .. }) => 11,
        Ok(Response::Downgrade(_)) => 12,
        Ok(Response::V2(_)) => 13,
        Err(error) => *error as u64,
    }
}
