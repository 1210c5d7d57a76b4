//! The state shared by a member's threads and services, and the loop that executes client calls.
//!
//! ```text
//!   Call --> admit --> Route: Ask ----> submit to consensus, await the result --+
//!                        ^    Look ---> read one page under the store's lock ---+
//!                        |    Verify -> check a password -----------------------+
//!                        +------------------- until done -----------------------+
//! ```
//!
//! The core's router decides which step a call needs next.

use std::task::Poll;

use quorate_common::net::executor;
use quorate_core::api::{Failure, Response as Applied, TokenId, Unavailable};
use quorate_core::request::Request as ConsensusRequest;
use quorate_core::router::{Admission, Call, Caller, MemberState, Next, Request, Response, Route};
use quorate_core::store::{OmittedPairs, PIECE_BYTES, Values};

use super::Member;
use super::delivery::{Delivery, EAGER_BYTES, is_streamed};
use super::queues::waiters::PendingRequest;
use super::threads::consensus::DueRound;
use crate::auth::PasswordCheck;
use crate::diagnostics::requests;
use crate::diagnostics::slow::{Report, RequestPhase, Stopwatch, Summary};
use crate::metrics::RequestKind;

/// Executes calls on a member, by performing the steps that each call's [`Route`] requests.
pub(crate) struct Calls<'a> {
    member: &'a Member,
}

impl<'a> Calls<'a> {
    pub(super) fn new(member: &'a Member) -> Self {
        Self { member }
    }

    /// Executes a call and returns its fully loaded response.
    pub(crate) async fn call(&self, call: Call) -> Result<Response, Failure> {
        let mut delivery = Delivery::new(None);
        let response = self.execute(call, None, Values::deferred(), &mut delivery).await?;
        delivery.report.inspect(|report| self.record_call(report));
        match (delivery.omitted, response) {
            (Some(omitted), Response::Applied(partial)) => {
                Ok(Response::Applied(Box::pin(self.load_omitted(*omitted, partial)).await?))
            }
            (_, response) => Ok(response),
        }
    }

    /// Like [`Calls::call`], but a large response leaves its values to be loaded while it is sent.
    pub(crate) fn call_streaming(
        &self,
        call: Call,
        delivery: &mut Delivery,
    ) -> impl Future<Output = Result<Response, Failure>> {
        self.execute(call, None, Values::deferred().streaming_after(EAGER_BYTES), delivery)
    }

    /// Executes an authentication request.
    pub(crate) async fn authenticate(
        &self,
        call: Call,
        password: PasswordCheck,
    ) -> Result<Response, Failure> {
        self.execute(call, Some(password), Values::deferred(), &mut Delivery::new(None)).await
    }

    async fn execute(
        &self,
        call: Call,
        password: Option<PasswordCheck>,
        values: Values,
        delivery: &mut Delivery,
    ) -> Result<Response, Failure> {
        let is_internal = matches!(call.caller, Caller::System | Caller::Health);
        let is_range = matches!(call.request, Request::Range(_));
        let summary = Summary::of_call(&call.request);
        self.admit(&call).await.inspect_err(|error| self.count_overload(*error))?;
        let mut route = self.route(call, values)?;
        let mut stopwatch = Stopwatch::new();
        let done = self.advance(&mut route, password.as_ref(), delivery, &mut stopwatch).await;
        // Guessing passwords is throttled with the same error.
        if let (Err(Failure::Unavailable(error)), None) = (&done, &password) {
            self.count_overload(*error);
        }
        let outcome = done.map(|()| self.finish(&mut route));
        let report = || Report::new(stopwatch, summary, &outcome, delivery.omitted.as_deref());
        if !is_internal && (delivery.omitted.is_some() || outcome.as_ref().is_ok_and(is_streamed)) {
            delivery.report = Some(Box::new(report()));
        } else if !is_internal && self.member.slow.may_be_slow(&stopwatch) {
            self.record_call(&report());
        } else if is_range {
            self.record_range(&stopwatch, outcome.is_ok());
        }
        outcome
    }

    fn count_overload(&self, error: Unavailable) {
        if error == Unavailable::TooManyRequests {
            self.member.view.warnings.count_overload();
        }
    }

    /// Logs a client's call if it was slow, and times it if it is a range.
    pub(crate) fn record_call(&self, report: &Report) {
        if let Some((stopwatch, is_ok)) = report.of_range() {
            self.record_range(stopwatch, is_ok);
        }
        self.member.slow.log_if_slow(report);
    }

    fn record_range(&self, stopwatch: &Stopwatch, is_ok: bool) {
        let read = stopwatch.time_in(RequestPhase::Store);
        if !read.is_zero() {
            self.member.metrics.latencies.observe_range(is_ok, read);
        }
    }

    /// Completes the response to a write. It has been applied, so a failure is a timeout.
    async fn load_omitted(
        &self,
        omitted: OmittedPairs,
        partial: Applied,
    ) -> Result<Applied, Unavailable> {
        let (mut message, mut values) = (omitted.into_message(&partial), Values::deferred());
        let mut encoded = Vec::with_capacity(message.len());
        while !message.is_empty() {
            match message.next_piece(|| self.member.store(), PIECE_BYTES, &mut values) {
                Poll::Ready(piece) => {
                    encoded.extend_from_slice(&piece.or(Err(Unavailable::Timeout))?);
                }
                Poll::Pending => self.member.load_and_cache(&mut values).await?,
            }
        }
        Ok(OmittedPairs::decode(&partial, encoded.into()))
    }

    /// Admits a streamed range, which [`Calls::advance`] then executes.
    pub(crate) async fn begin(&self, call: Call) -> Result<Route, Failure> {
        self.admit(&call).await?;
        self.route(call, Values::deferred().streaming_pages())
    }

    fn route(&self, call: Call, values: Values) -> Result<Route, Failure> {
        let mut route = Route::new(call, self.member.auth.is_enabled(), &self.member.limits)?;
        *route.values() = values;
        if route.may_need_features() {
            route.enable_features(&self.member.store(), &self.member.releases.levels())?;
        }
        Ok(route.with_sole_voter(self.member.status.is_sole_voter()))
    }

    /// Runs a call until it has a page to send or is done.
    pub(crate) async fn advance(
        &self,
        route: &mut Route,
        password: Option<&PasswordCheck>,
        delivery: &mut Delivery,
        stopwatch: &mut Stopwatch,
    ) -> Result<(), Failure> {
        loop {
            match route.next() {
                Next::Consensus => {
                    let (mut pending, kind, round) = self.submit(route)?;
                    let in_flight = self.member.metrics.server.begin_request(kind);
                    round.run().await;
                    let result = pending.wait().await;
                    in_flight.finish(&result, stopwatch.lap(RequestPhase::Consensus));
                    delivery.omitted = pending.omitted.take();
                    route.on_outcome(result)?;
                }
                Next::ReadStore if delivery.reservation.is_waiting() => {
                    let granted = Box::pin(delivery.reservation.wait()).await;
                    stopwatch.lap(RequestPhase::Memory);
                    granted.or(Err(Unavailable::Timeout))?;
                }
                Next::ReadStore if route.values().is_waiting() => {
                    // Boxed, to keep the future of every other call small.
                    Box::pin(self.member.load_and_cache(route.values())).await?;
                }
                Next::ReadStore => {
                    let looked = self.read_store(route, delivery);
                    stopwatch.lap(RequestPhase::Store);
                    self.member.loads.count_hits(route.values());
                    looked?;
                    if route.next() == Next::ReadStore && !route.values().is_waiting() {
                        executor::leave_connection().await;
                    }
                }
                Next::Verify => {
                    let Some(password) = password else { panic!("{route:?} has no password") };
                    let check = self.member.auth.passwords.check(password, route.password());
                    // Boxed, to keep the future of every other call small.
                    let is_valid = Box::pin(check).await?;
                    stopwatch.lap(RequestPhase::Password);
                    route.verified(is_valid)?;
                }
                Next::Send | Next::Done => return Ok(()),
            }
        }
    }

    /// Returns the response of a completed call.
    pub(crate) fn finish(&self, route: &mut Route) -> Response {
        let response = route.finish().complete(&self.member.header());
        requests::note_response(&response);
        response
    }

    /// Waits until a call is admitted or rejected.
    pub(crate) async fn admit(&self, call: &Call) -> Result<(), Unavailable> {
        if let Some(log_space) = requests::note_call(call) {
            log_space.await;
        }
        loop {
            match call.admission(self.admission_state(call)) {
                Admission::Enter => return Ok(()),
                Admission::Refuse(error) => return Err(error),
                Admission::Wait => self.member.waiters.ready().await?,
            }
        }
    }

    /// Returns the state that admission depends on. Checking for a leader takes a lock, so it is
    /// skipped unless the caller requires one.
    fn admission_state(&self, call: &Call) -> MemberState {
        let needs_leader = matches!(call.caller, Caller::Client { needs_leader: true, .. });
        let has_leader = !needs_leader || self.member.status.follows_leader();
        let (ready, learner) = (self.member.waiters.is_ready(), self.member.is_learner());
        MemberState { ready, has_leader, learner }
    }

    /// Submits the call's next request to consensus. Also returns its kind, for metrics.
    fn submit(
        &self,
        route: &mut Route,
    ) -> Result<(PendingRequest<'_>, RequestKind, DueRound<'_>), Failure> {
        let pending = self.member.waiters.begin(route.weight())?;
        let capacity = self.member.space.capacity();
        let request = route.consensus_request(pending.id(), capacity, &self.member.limits)?;
        let kind = match request {
            ConsensusRequest::Propose(_) => RequestKind::Proposal,
            ConsensusRequest::Read | ConsensusRequest::CatchUp => RequestKind::Read,
            ConsensusRequest::KeepAlive(_)
            | ConsensusRequest::TimeToLive(_)
            | ConsensusRequest::MoveLeader(_)
            | ConsensusRequest::Resign => RequestKind::Other,
        };
        let round = self.member.send(&pending, request)?;
        Ok((pending, kind, round))
    }

    fn read_store(&self, route: &mut Route, delivery: &mut Delivery) -> Result<(), Failure> {
        let find = |token: &TokenId| self.member.auth.lookup_token(token);
        let reserve = |bytes| delivery.reservation.reserve(&self.member.responses, bytes);
        Ok(route.read_store(
            &self.member.store(),
            find,
            || self.member.status.view(),
            &self.member.limits,
            reserve,
        )?)
    }
}
