//! Each entry has the effects that a naive model of the documented semantics predicts.
//!
//! This includes entries whose responses no client saw. The model shares no code with the store. If
//! there are several reasons to reject an entry, any of them is accepted. The first difference is
//! reported only when the run ends, because another violation usually explains the cause better.

mod archive;
mod keys;
mod members;
mod reload;
mod slow_reads;
mod txn;

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::api::etcdserverpb::alarm_request::AlarmAction;
use quorate_core::api::etcdserverpb::{
    AlarmMember, AlarmRequest, AlarmResponse, AlarmType, CompactionResponse, LeaseGrantResponse,
    LeaseRevokeResponse, ResponseHeader,
};
use quorate_core::api::wire::command::Action;
use quorate_core::api::wire::{Command, v2_change};
use quorate_core::api::{Failure, RequestError, Response};
use quorate_core::raft::Entry;
use quorate_core::request::RequestOutcome;
use quorate_core::store::{AppliedStep, Effects, Fact, Span, Store};
use quorate_core::types::{Index, LeaseId, LogId, RequestId, Seconds, Term};
use quorate_timeline::Subject;

use self::archive::{Restores, State};
use self::keys::Keys;
use self::members::Members;
use super::permissions::is_denial;
use crate::base::subjects;
use crate::base::violation::{Invariant, Violation};
use crate::base::wording;
use crate::cluster::archiver::{self, ArchiveEvent};
use crate::cluster::call_outcomes::without_reads;
use crate::cluster::checker::{AppliedEntry, Check, Checker};
use crate::cluster::slow_readers::SlowRead;
use crate::cluster::{Cluster, Name};
use crate::invariants::results;

/// The reference model of the state machine.
#[derive(Debug, Default)]
pub(crate) struct Reference {
    keys: Keys,
    leases: BTreeMap<LeaseId, Span>,
    alarms: BTreeSet<(u64, i32)>,
    members: Members,
    /// The term of the last entry, and the leases that were removed in that term.
    removed_leases: (Term, BTreeSet<(LeaseId, Index)>),
    /// Whether a downgrade is in progress.
    is_downgrading: bool,
    /// The expected responses, until the member that received the request applies their entry.
    responses: BTreeMap<Index, Response>,
    restores: Restores,
    first_violation: Option<Violation>,
}

/// What an entry must do.
#[derive(Debug, Default)]
struct Expected {
    /// The acceptable errors. If this is empty, the model knows no reason to reject the entry.
    errors: Vec<RequestError>,
    /// Its response, unless another checker verifies that.
    response: Option<Response>,
    /// The lease changes that it must report to consensus.
    leases: Vec<Fact>,
}

impl Expected {
    fn response(response: Response) -> Self {
        Self { response: Some(response), ..Self::default() }
    }
}

impl Reference {
    /// Records a violation to report at the end of the run, unless there was an earlier one.
    pub(crate) fn defer_violation(&mut self, violation: Violation) {
        self.first_violation.get_or_insert(violation);
    }

    /// Applies a new entry to the model, and compares the effects with the store's.
    pub(crate) fn check(
        &mut self,
        entry: LogId,
        command: &Command,
        step: &AppliedStep,
        store: &Store,
    ) {
        if self.first_violation.is_some() {
            return; // The model has diverged.
        }
        let Some(action) = &command.action else { return };
        let (index, effects) = (entry.index.0, &step.effects);
        if self.removed_leases.0 != entry.term {
            self.removed_leases = (entry.term, BTreeSet::new());
        }
        // The response to a physical compaction is held until the history is removed.
        let later = matches!(action, Action::Compact(_))
            .then(|| held_responses(effects))
            .unwrap_or_default();
        let actual = match effects.answers.first().or(later.first()) {
            Some((_, RequestOutcome::Applied(Err(error)))) if is_auth_error(*error) => return,
            Some((_, RequestOutcome::Applied(actual))) => Some(actual),
            _ => None,
        };
        let mut expected = self.step(index, action);
        self.responses.extend(expected.response.clone().map(|response| (entry.index, response)));
        expected.response = expected.response.map(without_reads);
        let common = actual.map(|actual| actual.clone().map(without_reads));
        let events = results::whole_events(store, step);
        let difference = difference(&expected, common.as_ref())
            .or_else(|| self.keys.difference(&events, step.lacks_previous))
            .or_else(|| difference_of_leases(&expected.leases, &effects.facts))
            .or_else(|| self.difference_of_rest(action, actual, store));
        self.is_downgrading = store.version().target.is_some();
        if let Some(what) = difference {
            let what = format!("applying entry {index}, {}: {what}", wording::brief(action));
            self.defer_violation(
                Violation::new(Invariant::EntryEffects, what).about([subjects::entry(entry)]),
            );
        }
    }

    fn step(&mut self, index: u64, action: &Action) -> Expected {
        self.keys.begin();
        let errors = self.possible_errors(action);
        if !errors.is_empty() {
            return Expected { errors, ..Expected::default() };
        }
        match action {
            Action::Put(put) => Expected::response(Response::Put(self.keys.put(put))),
            Action::DeleteRange(delete) => {
                Expected::response(Response::DeleteRange(self.keys.delete(delete)))
            }
            Action::Txn(txn) => Expected::response(Response::Txn(self.keys.txn(txn))),
            Action::Compact(request) => {
                self.keys.compacted = Some(request.revision);
                Expected::response(Response::Compact(CompactionResponse { header: self.header() }))
            }
            Action::LeaseGrant(grant) => {
                let (id, ttl) = (LeaseId(grant.id), Seconds(grant.ttl));
                let span = Span { since: Index(index), ttl, remaining: None };
                self.leases.insert(id, span);
                let (header, id, ttl) = (self.header(), grant.id, grant.ttl);
                let granted = LeaseGrantResponse { header, id, ttl, ..Default::default() };
                let leases = vec![Fact::LeaseGranted(LeaseId(id), span)];
                Expected { leases, ..Expected::response(Response::LeaseGrant(granted)) }
            }
            Action::LeaseRevoke(revoke) => {
                let id = LeaseId(revoke.id);
                self.remove_lease(id);
                let revoked = LeaseRevokeResponse { header: self.header() };
                let leases = vec![Fact::LeaseRevoked(id)];
                Expected { leases, ..Expected::response(Response::LeaseRevoke(revoked)) }
            }
            Action::LeaseEnd(end) if self.is_current_grant(end.id, end.since) => {
                let id = LeaseId(end.id);
                self.remove_lease(id);
                Expected { leases: vec![Fact::LeaseExpired(id)], ..Expected::default() }
            }
            Action::LeaseCheckpoint(checkpoint) => {
                let mut leases = Vec::new();
                for it in &checkpoint.leases {
                    if self.is_current_grant(it.id, it.since) {
                        let (id, remaining) = (LeaseId(it.id), it.remaining.map(Seconds));
                        leases.push(Fact::LeaseRemaining(id, remaining));
                    }
                }
                Expected { leases, ..Expected::default() }
            }
            Action::Alarm(request) => {
                Expected::response(Response::Alarm(self.change_alarm(request)))
            }
            Action::RaisedAlarm(alarm) => {
                self.alarms.insert((alarm.member_id, alarm.alarm));
                Expected::default()
            }
            Action::Configuration(initial) => {
                self.members.bootstrap(&initial.members);
                Expected::default()
            }
            Action::Publish(publish) => {
                self.members.publish(publish);
                Expected::default()
            }
            Action::MemberChange(change) => {
                self.members.change(change);
                Expected::default()
            }
            Action::Voters(voters) => {
                self.members.set_voters(voters);
                Expected::default()
            }
            Action::LeaseEnd(_)
            | Action::Auth(_)
            | Action::V2Change(_)
            | Action::Downgrade(_)
            | Action::Running(_) => Expected::default(),
        }
    }

    /// Returns every error with which an entry may be rejected.
    fn possible_errors(&self, action: &Action) -> Vec<RequestError> {
        let mut errors = Vec::new();
        let mut add = |error, holds: bool| errors.extend(holds.then_some(error));
        if !self.alarms.is_empty() {
            add(
                RequestError::Corrupt,
                self.is_raised(AlarmType::Corrupt) && is_client_write(action),
            );
            add(RequestError::NoSpace, self.is_raised(AlarmType::Nospace) && needs_space(action));
        }
        match action {
            Action::Put(put) => {
                add(RequestError::LeaseNotFound, !self.may_attach(put.lease));
                add(RequestError::KeyNotFound, self.keys.requires_missing_key(put));
            }
            Action::Txn(txn) => {
                self.keys.possible_errors(txn, &|lease| self.may_attach(lease), &mut add);
            }
            Action::Compact(request) => {
                let before = self.keys.compacted.unwrap_or(-1);
                add(RequestError::Compacted, request.revision <= before);
                add(RequestError::FutureRevision, request.revision > self.keys.revision);
            }
            Action::LeaseGrant(request) => {
                add(RequestError::LeaseExists, self.leases.contains_key(&LeaseId(request.id)));
            }
            Action::LeaseRevoke(request) => {
                add(RequestError::LeaseNotFound, !self.leases.contains_key(&LeaseId(request.id)));
            }
            Action::MemberChange(change) => self.members.possible_errors(change, &mut add),
            _ => {}
        }
        errors
    }

    /// Compares the remaining state that this kind of entry affects.
    fn difference_of_rest(
        &mut self,
        action: &Action,
        actual: Option<&Result<Response, RequestError>>,
        store: &Store,
    ) -> Option<String> {
        match (action, actual) {
            (Action::MemberChange(change), _) if change.active.is_empty() => {
                Some("the leader did not record its active peers".to_owned())
            }
            (_, Some(Err(_))) => None,
            (Action::LeaseEnd(end), _)
                if !self.removed_leases.1.contains(&(LeaseId(end.id), Index(end.since))) =>
            {
                Some("that lease was gone before this leader's term".to_owned())
            }
            (Action::Downgrade(request), Some(Ok(_)))
                if request.target.is_some() && self.is_downgrading =>
            {
                Some("it starts a downgrade while one is in progress".to_owned())
            }
            (Action::MemberChange(change), Some(Ok(_))) if self.members.is_unfinished(change) => {
                Some("it succeeds while that member is still a voter".to_owned())
            }
            (
                Action::MemberChange(_)
                | Action::Voters(_)
                | Action::Publish(_)
                | Action::Configuration(_),
                _,
            ) => self.members.difference(store.members()),
            (Action::Alarm(_) | Action::RaisedAlarm(_), _) => {
                let raised: Vec<_> =
                    store.alarms(0).into_iter().map(|it| (it.member_id, it.alarm)).collect();
                let same = raised.iter().eq(&self.alarms);
                (!same).then(|| {
                    format!(
                        "the alarms (member ID, type) are {}",
                        wording::contrast(&raised, &self.alarms)
                    )
                })
            }
            (Action::Compact(_), _) => {
                let (actual_revision, expected) =
                    (store.compact_revision(), self.keys.compacted.unwrap_or(0));
                (actual_revision != expected).then(|| {
                    format!("the compact revision is {actual_revision}; expected {expected}")
                })
            }
            _ => None,
        }
    }

    fn may_attach(&self, lease: i64) -> bool {
        lease == 0 || self.leases.contains_key(&LeaseId(lease))
    }

    fn is_raised(&self, kind: AlarmType) -> bool {
        self.alarms.iter().any(|(_, raised)| *raised == kind as i32)
    }

    /// Whether an entry refers to the current grant of a lease ID, rather than an earlier one.
    fn is_current_grant(&self, id: i64, since: u64) -> bool {
        self.leases.get(&LeaseId(id)).is_some_and(|span| span.since == Index(since))
    }

    fn remove_lease(&mut self, id: LeaseId) {
        self.removed_leases.1.extend(self.leases.remove(&id).map(|span| (id, span.since)));
        self.keys.delete_attached(id.0);
    }

    fn change_alarm(&mut self, request: &AlarmRequest) -> AlarmResponse {
        let alarm = (request.member_id, request.alarm);
        let is_reported = match request.action() {
            AlarmAction::Get => false,
            AlarmAction::Activate => {
                self.alarms.extend((request.alarm != 0).then_some(alarm));
                request.alarm != 0
            }
            AlarmAction::Deactivate => self.alarms.remove(&alarm),
        };
        let actual = AlarmMember { member_id: request.member_id, alarm: request.alarm };
        AlarmResponse {
            header: self.header(),
            alarms: is_reported.then_some(actual).into_iter().collect(),
        }
    }

    fn header(&self) -> Option<ResponseHeader> {
        keys::header(self.keys.revision)
    }
}

impl Checker for Reference {
    fn on_first_apply(
        &mut self,
        cluster: &Cluster,
        member: usize,
        applied: &AppliedEntry,
    ) -> Check {
        let AppliedEntry { entry, command, step, .. } = *applied;
        let was_right = self.first_violation.is_none();
        if let Some(store) = cluster.hosts[member].store() {
            self.check(entry.id(), command, step, store);
            if archiver::is_enabled(cluster) {
                self.restores.record(entry.index, State::expected(self, store), cluster.now);
            }
        }
        self.reload_sometimes(cluster, member, entry.index.0);
        if was_right {
            self.first_violation = self
                .first_violation
                .take()
                .map(|it| it.at(cluster.now).about([Subject::Member(member)]));
        }
        Ok(())
    }

    fn on_apply(
        &mut self,
        cluster: &Cluster,
        member: usize,
        entry: &Entry,
        step: &AppliedStep,
    ) -> Check {
        if let Some((id, RequestOutcome::Applied(Ok(actual)))) = step.effects.answers.first()
            && let Some(running) = cluster.hosts[member].as_running()
            && running.waiters.is_own(*id)
            && let Some(expected) = self.responses.remove(&entry.index)
        {
            let actual = results::whole_response(&running.store, &step.omitted_pairs, *id, actual);
            let actual = Ok(actual.into_owned());
            if let Some(what) = difference(&Expected::response(expected), Some(&actual)) {
                let what = format!("applying entry {} at {}: {what}", entry.index, Name(member));
                self.defer_violation(
                    Violation::new(Invariant::EntryEffects, what)
                        .about([subjects::entry(entry.id()), Subject::Member(member)])
                        .at(cluster.now),
                );
            }
        }
        Ok(())
    }

    fn on_slow_read(
        &mut self,
        cluster: &Cluster,
        member: usize,
        read: &SlowRead,
        result: &Result<(), Failure>,
    ) -> Check {
        if self.first_violation.is_some() {
            return Ok(()); // The model has stopped.
        }
        slow_reads::check(&self.keys, cluster, member, read, result)
    }

    fn on_archive(&mut self, cluster: &Cluster, _: usize, event: ArchiveEvent) -> Check {
        let is_polled = archiver::is_enabled(cluster) && matches!(event, ArchiveEvent::Polled);
        if !is_polled || self.first_violation.is_some() {
            return Ok(());
        }
        self.restores.check_sometimes(cluster, &self.keys)
    }

    fn on_close(&mut self, _: &Cluster) -> Check {
        self.first_violation.take().map_or(Ok(()), Err)
    }
}

/// Returns the responses that wait until compacted history is removed.
pub(crate) fn held_responses(effects: &Effects) -> Vec<(RequestId, RequestOutcome)> {
    let mut held = effects.held.clone();
    held.synced(Some(i64::MAX));
    held.release()
}

fn difference(
    expected: &Expected,
    actual: Option<&Result<Response, RequestError>>,
) -> Option<String> {
    let errors = &expected.errors;
    // A rejection is always returned immediately.
    let Some(actual) = actual else {
        return (!errors.is_empty())
            .then(|| format!("there is no response; expected one of the errors {errors:?}"));
    };
    match (actual, &expected.response) {
        (Err(error), _) if errors.contains(error) => None,
        (_, _) if !errors.is_empty() => Some(format!(
            "the response is {}; expected one of the errors {errors:?}",
            wording::brief(actual)
        )),
        (Ok(actual), Some(response)) if actual != response => {
            Some(format!("the response is {}", wording::contrast(actual, response)))
        }
        (Err(error), Some(_)) => Some(format!("it fails with \"{error}\"; expected success")),
        (Ok(_) | Err(_), _) => None,
    }
}

fn difference_of_leases(expected: &[Fact], actual: &[Fact]) -> Option<String> {
    let is_of_lease = |fact: &&Fact| match fact {
        Fact::LeaseGranted(..)
        | Fact::LeaseRevoked(_)
        | Fact::LeaseExpired(_)
        | Fact::LeaseRemaining(..) => true,
        Fact::Restored | Fact::MemberListed(..) | Fact::MemberRemoved(_) | Fact::Version(_) => {
            false
        }
    };
    let same = actual.iter().filter(is_of_lease).eq(expected);
    (!same).then(|| format!("the changes to leases are {}", wording::contrast(&actual, &expected)))
}

/// Whether an error concerns authentication or permissions, which another checker verifies.
pub(crate) const fn is_auth_error(error: RequestError) -> bool {
    is_denial(error) || matches!(error, RequestError::UserNotFound | RequestError::OldToken)
}

/// Whether an action changes keys, leases or history on behalf of a client (MA-3).
fn is_client_write(action: &Action) -> bool {
    if let Action::V2Change(change) = action {
        return !matches!(change.change, Some(v2_change::Change::Expire(_)));
    }
    matches!(
        action,
        Action::Put(_)
            | Action::DeleteRange(_)
            | Action::Txn(_)
            | Action::Compact(_)
            | Action::LeaseGrant(_)
            | Action::LeaseRevoke(_)
    )
}

/// Whether an action needs storage space: a put, a transaction with a put, or a lease grant (MA-2).
fn needs_space(action: &Action) -> bool {
    match action {
        Action::Put(_) | Action::LeaseGrant(_) => true,
        Action::Txn(txn) => txn::has_put(txn),
        Action::V2Change(change) => {
            matches!(change.change, Some(v2_change::Change::Put(_) | v2_change::Change::Append(_)))
        }
        _ => false,
    }
}
