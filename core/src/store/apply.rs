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
//! A refusal is an outcome like any other: it changes nothing but the position. What was checked
//! before the proposal is asserted here, not refused: an entry that violates it is a bug, and would
//! be one on every member.
//!
//! Invariants:
//! - A1. Entries are applied one by one, in log order, each once.
//! - A2. The outcome depends only on the state and the entry.
//!
//! Not here: the checks before a proposal (`request.rs`); transactions (`txn.rs`) and compaction
//! (`compact.rs`).

use alloc::vec::Vec;

use prost::Message;

use super::auth::command_target;
use super::held::Held;
use super::lease::Span;
use super::mvcc::{Put, Record, Written};
use super::operation::Operation;
use super::rows::Row;
use super::txn::Ranges;
use super::{Standing, Store};
use crate::api::etcdserverpb::{
    DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse, ResponseHeader,
};
use crate::api::wire::command::Action;
use crate::api::wire::{Caller, Command, Configuration, Publish, V2Action};
use crate::api::{KeyRange, Login, Refusal, Response, Subject, TokenId, Unavailable, short_header};
use crate::digest::Digest;
use crate::entry::Entry;
use crate::request::{Answer, requester};
use crate::types::{Index, LeaseId, NodeId, RequestId, Seconds};
use crate::version::ClusterVersion;

/// What applied entries lead to. Each list is in the order of the entries.
#[derive(Debug, Default)]
pub struct Effects {
    /// For the waiting calls. Those of other members' clients are dropped.
    pub answers: Vec<(RequestId, Answer)>,
    /// Answers that wait until removal is durable.
    pub held: Held,
    /// For the durable copy.
    pub rows: Vec<Row>,
    /// For the watchers: a whole number of transactions.
    pub events: Vec<Written>,
    /// For consensus.
    pub facts: Vec<Fact>,
    /// For each lease that ended with keys, how many were deleted.
    pub released: Vec<usize>,
    /// The simple tokens that were given out, and to whom.
    pub log_ins: Vec<(TokenId, Login)>,
    /// Whether users, roles, or the check of them changed.
    pub auth: bool,
    /// Whether an alarm was raised or disarmed.
    pub alarms: bool,
    /// Whether the members changed, or who counts among them.
    pub members: bool,
    /// The learners that were to be promoted, and why some were not.
    pub promotions: Vec<Result<(), Refusal>>,
    /// Whether the version of the cluster changed, or a downgrade began or ended.
    pub version: bool,
    /// What was done to keys of API version 2, and whether it had an effect.
    pub v2: Vec<(V2Action, bool)>,
    /// Bytes of the keys and values that were put.
    pub put_bytes: usize,
}

/// A change by an entry that consensus must know of: it keeps the time of leases.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fact {
    /// The store was replaced: earlier facts do not count any more, and all that do follow.
    Restored,
    /// A lease was granted.
    LeaseGranted(LeaseId, Span),
    /// A client revoked a lease.
    LeaseRevoked(LeaseId),
    /// A lease ended because its time was up.
    LeaseExpired(LeaseId),
    /// The remaining time from which the next leader counts; none after a renewal (LE-14).
    LeaseRemaining(LeaseId, Option<Seconds>),
    /// A member is listed, and stands like this.
    MemberListed(NodeId, Standing),
    /// A member was removed, for ever.
    MemberRemoved(NodeId),
    /// The version of the cluster.
    Version(ClusterVersion),
}

impl Fact {
    /// Whether a lease ended.
    #[must_use]
    pub const fn ends_lease(&self) -> bool {
        match self {
            Self::LeaseRevoked(_) | Self::LeaseExpired(_) => true,
            Self::Restored
            | Self::LeaseGranted(..)
            | Self::LeaseRemaining(..)
            | Self::MemberListed(..)
            | Self::MemberRemoved(_)
            | Self::Version(_) => false,
        }
    }
}

/// The result of a command: an answer or a refusal.
pub(super) type Outcome = Result<Response, Refusal>;

impl Store {
    /// Applies committed entries. The caller releases the store before it hands out the answers,
    /// and hands the facts to consensus last.
    pub fn apply(&mut self, entries: &[Entry]) -> Effects {
        self.apply_each(entries, |_| true, |_, _| {})
    }

    /// Applies an entry for whose answer nobody waits.
    pub fn replay(&mut self, entry: &Entry) -> Effects {
        self.apply_each(core::slice::from_ref(entry), |_| false, |_, _| {})
    }

    /// Applies entries, and tells the caller of each, with what it was and whether it was done: he may
    /// measure how long that took. Unless a request `is_awaited`, the ranges in its answer are empty.
    pub fn apply_each(
        &mut self,
        entries: &[Entry],
        is_awaited: impl Fn(RequestId) -> bool,
        mut applied: impl FnMut(&Entry, Option<(Operation, bool)>),
    ) -> Effects {
        // Most entries change one key and have one answer.
        let mut effects = Effects {
            answers: Vec::with_capacity(entries.len()),
            rows: Vec::with_capacity(entries.len()),
            events: Vec::with_capacity(entries.len()),
            ..Effects::default()
        };
        for entry in entries {
            let done = self.apply_one(entry, &is_awaited, &mut effects);
            applied(entry, done);
        }
        effects
    }

    fn apply_one(
        &mut self,
        entry: &Entry,
        is_awaited: impl Fn(RequestId) -> bool,
        effects: &mut Effects,
    ) -> Option<(Operation, bool)> {
        assert_eq!(entry.index, self.applied.index.next(), "A1: {entry} after {}", self.applied);
        assert!(entry.term >= self.applied.term, "A1: {entry} after {}", self.applied);
        let command = decode(entry);
        let id = requester(&command);
        let physical = is_physical(&command);
        let (rows, events, facts) = (effects.rows.len(), effects.events.len(), effects.facts.len());
        self.space.begin();
        let Command { caller, action, .. } = command;
        let operation = action.as_ref().and_then(Operation::of);
        let mut ranges =
            if id.is_some_and(is_awaited) { Ranges::Read(0) } else { Ranges::Unwanted };
        let outcome = action.map(|action| {
            self.permit_command(caller.as_ref(), &action)?;
            self.check_alarms(&action)?;
            self.act(action, (entry.index, id), &mut ranges, effects)
        });
        self.applied = entry.id();
        self.account(&effects.rows[rows..], outcome.as_ref());
        let done = !matches!(&outcome, Some(Err(refusal)) if *refusal != Refusal::Compacted);
        let keys = effects.events.len() - events;
        if keys > 0 && effects.facts[facts..].iter().any(Fact::ends_lease) {
            effects.released.push(keys);
        }
        if let Some(id) = id.filter(|id| !self.cluster.awaits_removal(*id)) {
            let outcome = outcome.unwrap_or(Ok(Response::Done));
            let awaits = if physical { self.awaits(&outcome) } else { None };
            let answer = match ranges {
                Ranges::Read(_) | Ranges::Unwanted => Answer::Applied(outcome),
                Ranges::TooLarge => Answer::Failed(Unavailable::AnswerTooLarge),
            };
            effects.answer(id, answer, awaits);
        }
        operation.map(|operation| (operation, done))
    }

    /// What users may do is decided here, at this position of the log (AU-7).
    fn permit_command(&self, caller: Option<&Caller>, action: &Action) -> Result<(), Refusal> {
        if !self.auth.is_enabled() {
            return Ok(());
        }
        let Some((method, target)) = command_target(action) else { return Ok(()) };
        self.permit(&Subject::of_command(caller), method, target)
    }

    fn act(
        &mut self,
        action: Action,
        (at, id): (Index, Option<RequestId>),
        ranges: &mut Ranges,
        effects: &mut Effects,
    ) -> Outcome {
        match action {
            Action::Put(put) => self.put(&put, effects),
            Action::DeleteRange(delete) => {
                Ok(Response::DeleteRange(self.write_delete(&delete, effects)))
            }
            Action::Txn(txn) => self.txn(&txn, ranges, effects),
            Action::Compact(compaction) => self.compact(&compaction),
            Action::LeaseGrant(grant) => self.lease_grant(&grant, at, effects),
            Action::LeaseRevoke(revoke) => self.lease_revoke(&revoke, effects),
            Action::LeaseCheckpoint(checkpoint) => Ok(self.lease_checkpoint(&checkpoint, effects)),
            Action::LeaseEnd(end) => Ok(self.lease_end(end, effects)),
            Action::Configuration(members) => Ok(self.configure(members, effects)),
            Action::Publish(publish) => Ok(self.publish(publish, effects)),
            Action::MemberChange(change) => self.change_members(&change, id, effects),
            Action::Voters(voters) => Ok(self.settle_voters(&voters, effects)),
            Action::Auth(command) => self.change_auth(&command, at, effects),
            Action::Alarm(request) => self.change_alarm(&request, effects),
            Action::RaisedAlarm(raised) => Ok(self.raise_alarm(&raised, effects)),
            Action::Downgrade(ask) => self.downgrade(&ask, effects),
            Action::Running(running) => Ok(self.follow_releases(running, effects)),
            Action::V2Change(change) => Ok(self.change_v2(&change, effects)),
        }
    }

    fn put(&mut self, put: &PutRequest, effects: &mut Effects) -> Outcome {
        assert!(!put.key.is_empty(), "a command with an empty key is not proposed");
        self.check_lease(put)?;
        self.check_kept(put)?;
        Ok(Response::Put(self.write_put(put, effects)))
    }

    /// The lease that a put names must exist (KV-18).
    pub(super) fn check_lease(&self, put: &PutRequest) -> Result<(), Refusal> {
        let exists = put.lease == 0 || self.leases.exists(LeaseId(put.lease));
        if exists { Ok(()) } else { Err(Refusal::LeaseNotFound) }
    }

    /// A put that keeps the value or the lease needs an existing key (KV-17).
    pub(super) fn check_kept(&self, put: &PutRequest) -> Result<(), Refusal> {
        let keeps = put.ignore_value || put.ignore_lease;
        if keeps && self.space.get(&put.key).is_none() { Err(Refusal::KeyNotFound) } else { Ok(()) }
    }

    /// Writes a pair. The put was checked.
    pub(super) fn write_put(&mut self, put: &PutRequest, effects: &mut Effects) -> PutResponse {
        let written = self.space.put(Put {
            key: &put.key,
            value: (!put.ignore_value).then_some(&put.value),
            lease: (!put.ignore_lease).then_some(put.lease),
        });
        let previous = written.previous.as_ref().filter(|_| put.prev_kv);
        let prev_kv = previous.map(Record::key_value);
        self.leases.follow(&written);
        let kept = || written.record.view().value.len();
        let value = if put.ignore_value { kept() } else { put.value.len() };
        effects.put_bytes += put.key.len() + value;
        effects.write(written);
        PutResponse { header: self.header(), prev_kv }
    }

    pub(super) fn write_delete(
        &mut self,
        delete: &DeleteRangeRequest,
        effects: &mut Effects,
    ) -> DeleteRangeResponse {
        assert!(!delete.key.is_empty(), "a command with an empty key is not proposed");
        let written = self.space.delete(KeyRange::new(&delete.key, &delete.range_end));
        let removed = written.iter().filter_map(|written| written.previous.as_ref());
        let response = DeleteRangeResponse {
            header: self.header(),
            deleted: i64::try_from(written.len()).expect("keys fit in memory"),
            prev_kvs: removed.filter(|_| delete.prev_kv).map(Record::key_value).collect(),
        };
        for written in written {
            self.leases.follow(&written);
            effects.write(self.space.deletion_event(written));
        }
        response
    }

    fn configure(&mut self, configuration: Configuration, effects: &mut Effects) -> Response {
        let before = self.cluster.row();
        self.cluster.configure(configuration.members);
        self.replace(before, self.cluster.row(), &mut effects.rows);
        self.tell_members(effects);
        Response::Done
    }

    /// Ignored if it comes from a member that was removed.
    fn publish(&mut self, publish: Publish, effects: &mut Effects) -> Response {
        let before = self.cluster.row();
        if self.cluster.publish(publish) {
            self.replace(before, self.cluster.row(), &mut effects.rows);
            self.tell_members(effects);
        }
        Response::Done
    }

    /// Replaces a row of the table, adds it, or removes it.
    pub(super) fn replace(&mut self, before: Option<Row>, after: Option<Row>, rows: &mut Vec<Row>) {
        if let Some(row) = &before {
            self.tally.remove_row(row);
        }
        let removed = || before.map(|row| Row { key: row.key, value: None });
        rows.extend(after.or_else(removed));
    }

    /// Adds the effect of an entry to the sums and the rolling hash.
    fn account(&mut self, rows: &[Row], outcome: Option<&Outcome>) {
        let mut digest = Digest::new(self.state_hash);
        digest.word(self.applied.index.0);
        digest.word(self.applied.term.0);
        digest.word(outcome.map_or(0, code));
        digest.word(self.compact_revision().cast_unsigned());
        for row in rows {
            digest.word(self.tally.add_row(row));
        }
        self.state_hash = digest.finish();
        self.size = self.size.max(self.tally.bytes);
    }

    pub(super) fn header(&self) -> Option<ResponseHeader> {
        short_header(self.revision())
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

/// Whether the answer waits until the compacted history is removed.
fn is_physical(command: &Command) -> bool {
    matches!(&command.action, Some(Action::Compact(compaction)) if compaction.physical)
}

impl Effects {
    /// Adds an answer. It is held until all up to the revision that it awaits is removed.
    fn answer(&mut self, id: RequestId, answer: Answer, awaits: Option<i64>) {
        match awaits {
            None => self.answers.push((id, answer)),
            Some(revision) => self.held.hold(revision, id, answer),
        }
    }

    /// Adds a change of a key, for the durable copy and for the watchers.
    pub(super) fn write(&mut self, written: Written) {
        self.rows.push(Row::record(written.at, &written.record));
        self.events.push(written);
    }
}

/// A number for the kind of an outcome. It must never change: it goes into the rolling hash.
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
        Err(refusal) => *refusal as u64,
    }
}
