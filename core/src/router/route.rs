//! The state machine of one call.
//!
//! ```text
//!   Put, DeleteRange, Txn, Compact,   Propose ----- applied -----------------------> Done
//!     LeaseGrant, LeaseRevoke, Auth,
//!     Alarm, ChangeMembers
//!   Range, read-only Txn,             ReadIndex --- readable --> Read, Read, ... --> Done
//!     Members, Users, Roles, Alarms      \_______ serializable ___/
//!   RangeStream                       ReadIndex --> Read --> Send --> Read ... ----> Done
//!   KeepAlive                         Read (header) --> Renew --- lease -----------> Done
//!   TimeToLive                        TimeToLive -- lease -----> Read -------------> Done
//!   Leases, Status, Hash                                         Read, ... --------> Done
//!   Downgrade     ReadIndex --> Read (checks) --> Propose, if anything changes ----> Done
//!   MoveLeader, Resign                Transfer ---- moved -------------------------> Done
//!   LogIn         ReadIndex --> Read (hash) --> Verify --> Propose -- applied -----> Done
//!                    ^                                        | the password has changed
//!                    +----------------------------------------+
//! ```
//! With auth enabled, a permission check against the store precedes proposals and transfers, so
//! that denied commands never enter the log. A put with `ignore_value` also reads the store first,
//! for the size of the value. If a command exceeds the quota, a NOSPACE alarm is proposed instead,
//! and the call then fails.

use core::mem;

use prost::Message as _;

use super::access::Access;
use super::login::LogIn;
use super::reading::ReadOp;
use super::stage::Stage;
use super::{Call, Caller, Limits, Response, WaitLimits, WriteCapacity};
use crate::api::etcdserverpb::{AlarmMember, AlarmType, LeaseKeepAliveResponse};
use crate::api::wire::command::Action;
use crate::api::{Failure, Login, Refusal, TokenId, Unavailable, short_header};
use crate::compat::response_budget::RouteReservation;
use crate::feature::{FeatureLevel, ReportedLevels};
use crate::raft::View;
use crate::request::{
    self, Origin, Request as ConsensusRequest, RequestLimits, RequestOutcome, cost, kept_bytes,
    may_repeat_keys, txn_level,
};
use crate::store::{Found, PasswordHash, Store, Values};
use crate::types::{LeaseId, LeaseLife, NodeId, RequestId};

/// The limit on the values that one command stores again with `ignore_value`. They stay in memory
/// until the backend has them. It is below the member's limit on pending bytes, so any call can
/// run.
const MAX_KEPT: u64 = WaitLimits::REAL.bytes as u64 / 2;

/// The next action for the driver.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Next {
    /// Send [`Route::consensus_request`] to consensus under a fresh ID, and pass the result to
    /// [`Route::on_outcome`].
    Ask,
    /// Call [`Route::read_store`] with the store.
    Look,
    /// Check the password against [`Route::password`], and pass the result to [`Route::verified`].
    Verify,
    /// Send [`Route::page`] to the client. The next step may wait until the client has accepted it.
    Send,
    /// Take the response with [`Route::finish`].
    Done,
}

/// The progress of one call.
#[derive(Debug)]
pub struct Route {
    stage: Stage,
    access: Access,
    /// Whether the permission check has passed, or is unnecessary.
    permitted: bool,
    /// Whether to try serving a linearizable read without a read index, as a sole voter can.
    may_skip_read_index: bool,
    /// The bytes that the command stores again with `ignore_value`, or `None` until read from the
    /// store.
    kept: Option<u64>,
    /// The feature level at which its command is validated.
    level: FeatureLevel,
    values: Values,
    /// Only for [`Route::reserve`].
    pub(crate) reservation: RouteReservation,
}

impl Route {
    /// Starts an admitted call. Reads are validated here, and commands in
    /// [`Route::consensus_request`].
    ///
    /// `auth_enabled` is this member's view of whether auth is enabled. If that is stale, commands
    /// are rejected at apply time.
    pub fn new(call: Call, auth_enabled: bool, limits: &Limits) -> Result<Self, Refusal> {
        let is_system = matches!(call.caller, Caller::System | Caller::Health);
        let access = Access::new(call.caller);
        let permitted = is_system || !(auth_enabled || access.has_token());
        let stage = Stage::of(call.request, limits.requests)?;
        let kept = (!stage.keeps_values(limits.requests)).then_some(0);
        let (level, (values, reservation)) = (FeatureLevel::BASE, Default::default());
        Ok(Self {
            stage,
            access,
            permitted,
            may_skip_read_index: false,
            kept,
            level,
            values,
            reservation,
        })
    }

    /// Returns the values that the call reads from the backend. A driver that sets them to
    /// [`Values::deferred`] loads them before each [`Route::read_store`].
    pub fn values(&mut self) -> &mut Values {
        &mut self.values
    }

    /// Returns the memory that the partial result of a read uses, or 0 for other requests.
    pub(crate) fn read_memory(&self) -> usize {
        if let Stage::Read(read) = &self.stage { read.memory() } else { 0 }
    }

    /// Sets whether the member appears to be the sole voter ([`View::alone`]). If so, a client's
    /// linearizable read skips ReadIndex when the store has applied the commit index. A health
    /// check still goes through consensus.
    #[must_use]
    pub fn with_sole_voter(self, alone: bool) -> Self {
        Self { may_skip_read_index: alone && !self.access.is_system(), ..self }
    }

    /// Whether the driver should call [`Route::enable_features`] first. Most requests need no level
    /// above the base, and so no lock on the store.
    #[must_use]
    pub fn may_need_features(&self) -> bool {
        matches!(&self.stage, Stage::Propose(Action::Txn(txn)) if may_repeat_keys(txn))
    }

    /// Allows the command its feature level, if the cluster has reached it or all members support
    /// it. Otherwise the command is rejected, as an older member would reject it.
    pub fn enable_features(
        &mut self,
        store: &Store,
        reported: &ReportedLevels,
    ) -> Result<(), Unavailable> {
        let Stage::Propose(Action::Txn(txn)) = &self.stage else { return Ok(()) };
        let Some(level) = txn_level(txn).filter(|level| *level > self.level) else { return Ok(()) };
        let members = store.members().iter().map(|member| NodeId(member.id));
        if level <= store.feature_level() || reported.all_support(members, level)? {
            // `new` considered the transaction invalid, and so skipped the size of its kept values.
            (self.level, self.kept) = (level, None);
        }
        Ok(())
    }

    /// Returns the next action for the driver.
    #[must_use]
    pub fn next(&self) -> Next {
        match self.stage {
            _ if self.access.needs_read_index() => Next::Ask,
            Stage::Propose(_) | Stage::Transfer(_) if !self.permitted => Next::Look,
            Stage::Propose(_) if self.kept.is_none() => Next::Look,
            Stage::ReadIndex(_) if self.may_skip_read_index => Next::Look,
            Stage::Propose(_)
            | Stage::Proposed(_)
            | Stage::NoSpace
            | Stage::ReadIndex(_)
            | Stage::Renew(..)
            | Stage::TimeToLive(_)
            | Stage::Transfer(_) => Next::Ask,
            Stage::Read(_) => Next::Look,
            Stage::Verify(..) => Next::Verify,
            Stage::Send(..) => Next::Send,
            Stage::Done(_) => Next::Done,
        }
    }

    /// Estimates the memory that the command holds until it completes, including values kept by
    /// `ignore_value`.
    #[must_use]
    pub fn weight(&self) -> usize {
        let kept = self.kept.unwrap_or(0).min(MAX_KEPT) as usize;
        match &self.stage {
            Stage::Propose(Action::Put(put)) => put.key.len() + put.value.len() + kept,
            Stage::Propose(Action::Txn(txn)) => txn.encoded_len() + kept,
            Stage::Propose(action @ Action::V2Change(_)) => cost(action) as usize,
            Stage::Propose(_)
            | Stage::Proposed(_)
            | Stage::NoSpace
            | Stage::ReadIndex(_)
            | Stage::Renew(..)
            | Stage::TimeToLive(_)
            | Stage::Transfer(_)
            | Stage::Read(_)
            | Stage::Send(..)
            | Stage::Verify(..)
            | Stage::Done(_) => 0,
        }
    }

    /// Builds the request to consensus with this ID. Call it once for each [`Next::Ask`].
    pub fn consensus_request(
        &mut self,
        id: RequestId,
        capacity: WriteCapacity,
        limits: &Limits,
    ) -> Result<ConsensusRequest, Refusal> {
        if self.access.needs_read_index() {
            return Ok(ConsensusRequest::Read);
        }
        let fits = |action| capacity.fits(cost(action) + self.kept.unwrap_or(0));
        Ok(match &self.stage {
            Stage::Propose(action) if !self.access.is_system() && !fits(action) => {
                if capacity.skips_alarm() {
                    return Err(Refusal::NoSpace);
                }
                self.stage = Stage::NoSpace;
                let alarm =
                    AlarmMember { member_id: id.member.0, alarm: AlarmType::Nospace.into() };
                let (alarm, floor) = (Action::RaisedAlarm(alarm), limits.lease_floor);
                return request::command(id.into(), alarm, floor, RequestLimits::LARGEST);
            }
            Stage::Propose(_) if self.kept > Some(MAX_KEPT) => return Err(Refusal::TooLarge),
            Stage::Propose(action) => {
                let proposed = Stage::Proposed(LogIn::of(action));
                let Stage::Propose(action) = mem::replace(&mut self.stage, proposed) else {
                    unreachable!("the stage was just matched")
                };
                let caller = self.access.subject().caller();
                let origin = Origin { id, caller };
                let size =
                    if self.access.is_system() { RequestLimits::LARGEST } else { limits.requests };
                return request::command_at(origin, action, limits.lease_floor, size, self.level);
            }
            Stage::ReadIndex(_) => ConsensusRequest::Read,
            Stage::Renew(lease, _) => ConsensusRequest::KeepAlive(*lease),
            Stage::TimeToLive(request) => ConsensusRequest::TimeToLive(LeaseId(request.id)),
            Stage::Transfer(Some(target)) => ConsensusRequest::MoveLeader(*target),
            Stage::Transfer(None) => ConsensusRequest::Resign,
            stage @ (Stage::Proposed(_)
            | Stage::NoSpace
            | Stage::Read(_)
            | Stage::Send(..)
            | Stage::Verify(..)
            | Stage::Done(_)) => {
                panic!("{id} has no consensus request: {stage:?}")
            }
        })
    }

    /// Handles the result from consensus. Panics if its kind does not match the request.
    pub fn on_outcome(&mut self, outcome: RequestOutcome) -> Result<(), Failure> {
        if matches!(self.stage, Stage::NoSpace) {
            return Err(Refusal::NoSpace.into()); // Whether or not the alarm is raised.
        }
        let outcome = match outcome {
            RequestOutcome::Failed(error) => return Err(error.into()),
            RequestOutcome::Readable => {
                let was_denied = self.access.needs_read_index();
                self.access.confirm();
                if was_denied {
                    return Ok(());
                }
                RequestOutcome::Readable
            }
            outcome => outcome,
        };
        let stage = mem::replace(&mut self.stage, Stage::Proposed(None));
        self.stage = match (stage, outcome) {
            // The password was changed since it was checked.
            (Stage::Proposed(Some(log_in)), RequestOutcome::Applied(Err(Refusal::OldToken))) => {
                Stage::ReadIndex(ReadOp::Password(log_in))
            }
            (Stage::Proposed(_), RequestOutcome::Applied(result)) => {
                Stage::Done(Response::Applied(result?))
            }
            (Stage::ReadIndex(read), RequestOutcome::Readable) => Stage::Read(read),
            (Stage::Renew(lease, revision), RequestOutcome::Lease(life)) => {
                Stage::Done(Response::KeepAlive(keep_alive_response(lease, revision, life)))
            }
            (Stage::TimeToLive(request), RequestOutcome::Lease(life)) => {
                // The leader's round started after the call arrived, and the store has applied its
                // index.
                self.access.confirm();
                Stage::Read(ReadOp::TimeToLive(request, life))
            }
            (Stage::Transfer(_), RequestOutcome::Moved) => Stage::Done(Response::Moved),
            (stage, outcome) => panic!("{stage:?} got the answer {outcome:?}"),
        };
        Ok(())
    }

    /// Reads at most one page from the store, or checks a command before it is proposed.
    ///
    /// `view` is called while the store cannot change, so everything that the store has applied is
    /// committed in that view.
    pub fn read_store(
        &mut self,
        store: &Store,
        lookup_token: impl FnOnce(&TokenId) -> Option<Login>,
        view: impl Fn() -> View,
        limits: &Limits,
    ) -> Result<(), Refusal> {
        self.read_store_within(store, lookup_token, view, limits, |_| true)
    }

    /// Like [`Route::read_store`], but calls `reserve` with the memory that a read needs until its
    /// client has the response. If that returns false, the read drops its result. It starts over in
    /// the next step, which the driver delays until the memory is available.
    #[inline(never)] // `make counts` finds it by its name.
    pub fn read_store_within(
        &mut self,
        store: &Store,
        lookup_token: impl FnOnce(&TokenId) -> Option<Login>,
        view: impl Fn() -> View,
        limits: &Limits,
        reserve: impl FnOnce(usize) -> bool,
    ) -> Result<(), Refusal> {
        let is_checked = self.permitted && matches!(self.stage, Stage::Propose(_));
        let may_continue = is_checked
            || (self.try_skip_read_index(store, &view) && self.permits(store, lookup_token)?);
        if !may_continue {
            return Ok(());
        }
        self.permitted = true;
        if let Stage::Propose(action) = &self.stage {
            self.kept = Some(kept_bytes(action, |key| store.value_len(key)));
        } else if let Stage::Read(read) = &mut self.stage {
            let can_restart = read.can_restart();
            let next =
                read.step(store, self.access.subject(), view, limits.page, &mut self.values)?;
            let needed = read.needed_memory(next.as_ref(), &self.values);
            if can_restart && needed > 0 && !reserve(needed) {
                read.restart(next);
                self.values.clear();
            } else if let Some(stage) = next {
                self.stage = stage;
            }
        }
        Ok(())
    }

    /// Checks the caller's permission. `Ok(false)` means that a read index is needed first.
    fn permits(
        &mut self,
        store: &Store,
        lookup_token: impl FnOnce(&TokenId) -> Option<Login>,
    ) -> Result<bool, Refusal> {
        let Some(target) = self.stage.target() else { panic!("{:?} reads nothing", self.stage) };
        let may_continue = self.access.permits(store, lookup_token, target);
        // Watchers are denied individually, and their stream stays open (WA-4).
        if matches!(self.stage, Stage::Read(ReadOp::Caller)) {
            may_continue.or(Ok(true))
        } else {
            may_continue
        }
    }

    /// Tries the sole voter's shortcut, once. Returns false if the read needs a read index after
    /// all.
    fn try_skip_read_index(&mut self, store: &Store, view: impl Fn() -> View) -> bool {
        if !mem::take(&mut self.may_skip_read_index) || !matches!(self.stage, Stage::ReadIndex(_)) {
            return true;
        }
        let View { alone, commit, .. } = view();
        let is_recent = alone && store.applied().index >= commit;
        // This is the same guarantee that a read index gives.
        is_recent && self.on_outcome(RequestOutcome::Readable).is_ok()
    }

    /// Takes the next page for the client. Once the client has accepted it, continue with
    /// [`Route::next`].
    #[must_use]
    pub fn page(&mut self) -> Found {
        match mem::replace(&mut self.stage, Stage::Proposed(None)) {
            Stage::Send(page, range, cursor) => {
                self.stage = Stage::Read(ReadOp::Stream(range, Some(cursor)));
                page
            }
            stage => panic!("{stage:?} has no page"),
        }
    }

    /// Returns the hash to check the password against. `None` means that the user does not exist,
    /// and the check must still take the usual time.
    #[must_use]
    pub fn password(&self) -> Option<&PasswordHash> {
        let Stage::Verify(_, password) = &self.stage else {
            panic!("{:?} needs no password", self.stage)
        };
        password.as_ref()
    }

    /// Handles the result of the password check.
    pub fn verified(&mut self, is_correct: bool) -> Result<(), Refusal> {
        match mem::replace(&mut self.stage, Stage::Proposed(None)) {
            Stage::Verify(log_in, Some(_)) if is_correct => self.stage = log_in.into_next_stage(),
            Stage::Verify(..) => return Err(Refusal::AuthFailed),
            stage => panic!("{stage:?} needs no password"),
        }
        Ok(())
    }

    /// Takes the response. Call it once, after [`Next::Done`].
    #[must_use]
    pub fn finish(&mut self) -> Response {
        match mem::replace(&mut self.stage, Stage::Proposed(None)) {
            Stage::Done(response) => response,
            stage => panic!("{stage:?} has no answer yet"),
        }
    }
}

/// The TTL of a lease that does not exist is 0 (LE-9).
fn keep_alive_response(
    lease: LeaseId,
    revision: i64,
    life: Option<LeaseLife>,
) -> LeaseKeepAliveResponse {
    let ttl = life.map_or(0, |life| life.granted.0);
    LeaseKeepAliveResponse { header: short_header(revision), id: lease.0, ttl }
}
