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
use crate::diagnostics::slow::{Part, Report, Stopwatch, Summary};
use crate::metrics::Asked;

/// Executes calls on a member, by performing the steps that each call's [`Route`] requests.
pub struct Calls<'a> {
    member: &'a Member,
}

impl<'a> Calls<'a> {
    pub(super) fn new(member: &'a Member) -> Self {
        Self { member }
    }

    /// Executes a call and returns its fully loaded response.
    pub async fn call(&self, call: Call) -> Result<Response, Failure> {
        let mut delivery = Delivery::new(None);
        let response = self.carry_out(call, None, Values::deferred(), &mut delivery).await?;
        delivery.report.inspect(|report| self.note_call(report));
        match (delivery.omitted, response) {
            (Some(omitted), Response::Applied(partial)) => {
                Ok(Response::Applied(Box::pin(self.load_omitted(*omitted, partial)).await?))
            }
            (_, response) => Ok(response),
        }
    }

    /// Like [`Calls::call`], but a large response leaves its values to be loaded while it is sent.
    pub fn call_for(
        &self,
        call: Call,
        delivery: &mut Delivery,
    ) -> impl Future<Output = Result<Response, Failure>> {
        self.carry_out(call, None, Values::deferred().streaming_after(EAGER_BYTES), delivery)
    }

    /// Executes an authentication request.
    pub async fn log_in(&self, call: Call, password: PasswordCheck) -> Result<Response, Failure> {
        self.carry_out(call, Some(password), Values::deferred(), &mut Delivery::new(None)).await
    }

    async fn carry_out(
        &self,
        call: Call,
        password: Option<PasswordCheck>,
        values: Values,
        delivery: &mut Delivery,
    ) -> Result<Response, Failure> {
        let is_own = matches!(call.caller, Caller::System | Caller::Health);
        let is_range = matches!(call.request, Request::Range(_));
        let summary = Summary::of_call(&call.request);
        self.admit(&call).await?;
        let mut route = self.route(call, values)?;
        let mut watch = Stopwatch::new();
        let done = self.advance(&mut route, password.as_ref(), delivery, &mut watch).await;
        let outcome = done.map(|()| self.finish(&mut route));
        let report = || Report::new(watch, summary, &outcome, delivery.omitted.as_deref());
        if !is_own && (delivery.omitted.is_some() || outcome.as_ref().is_ok_and(is_streamed)) {
            delivery.report = Some(Box::new(report()));
        } else if !is_own && self.member.slow.may_be_slow(&watch) {
            self.note_call(&report());
        } else if is_range {
            self.note_range(&watch, outcome.is_ok());
        }
        outcome
    }

    /// Logs a client's call if it was slow, and times it if it is a range.
    pub fn note_call(&self, report: &Report) {
        if let Some((watch, is_ok)) = report.of_range() {
            self.note_range(watch, is_ok);
        }
        self.member.slow.note_call(report);
    }

    fn note_range(&self, watch: &Stopwatch, is_ok: bool) {
        let read = watch.part(Part::Store);
        if !read.is_zero() {
            self.member.metrics.server.ranges.of(is_ok).observe(read);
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

    /// Admits a call, which [`Calls::advance`] then executes.
    pub async fn begin(&self, call: Call) -> Result<Route, Failure> {
        self.admit(&call).await?;
        self.route(call, Values::deferred())
    }

    fn route(&self, call: Call, values: Values) -> Result<Route, Failure> {
        let mut route = Route::new(call, self.member.auth.is_enabled(), &self.member.limits)?;
        *route.values() = values;
        if route.may_need_features() {
            route.enable_features(&self.member.store(), &self.member.releases.levels())?;
        }
        Ok(route.at_lone_member(self.member.status.is_alone()))
    }

    /// Runs a call until it has a page to send or is done.
    pub async fn advance(
        &self,
        route: &mut Route,
        password: Option<&PasswordCheck>,
        delivery: &mut Delivery,
        watch: &mut Stopwatch,
    ) -> Result<(), Failure> {
        loop {
            match route.next() {
                Next::Ask => {
                    let (mut pending, asked, round) = self.ask(route)?;
                    let unanswered = self.member.metrics.server.ask(asked);
                    round.run().await;
                    let answer = pending.answer().await;
                    unanswered.answered(&answer, watch.lap(Part::Consensus));
                    delivery.omitted = pending.omitted.take();
                    route.answered(answer)?;
                }
                Next::Look if delivery.reservation.is_waiting() => {
                    let granted = Box::pin(delivery.reservation.wait()).await;
                    watch.lap(Part::Memory);
                    granted.or(Err(Unavailable::Timeout))?;
                }
                Next::Look if route.values().is_waiting() => {
                    // Boxed, to keep the future of every other call small.
                    Box::pin(self.member.load_and_cache(route.values())).await?;
                }
                Next::Look => {
                    let looked = self.look(route, delivery);
                    watch.lap(Part::Store);
                    self.member.loads.count_hits(route.values());
                    looked?;
                    if route.next() == Next::Look && !route.values().is_waiting() {
                        executor::leave_connection().await;
                    }
                }
                Next::Verify => {
                    let Some(password) = password else { panic!("{route:?} has no password") };
                    let check = self.member.auth.passwords.check(password, route.password());
                    // Boxed, to keep the future of every other call small.
                    let right = Box::pin(check).await?;
                    watch.lap(Part::Password);
                    route.verified(right)?;
                }
                Next::Send | Next::Done => return Ok(()),
            }
        }
    }

    /// Returns the response of a completed call.
    pub fn finish(&self, route: &mut Route) -> Response {
        let response = route.finish().complete(&self.member.header());
        requests::note_response(&response);
        response
    }

    /// Waits until a call is admitted or rejected.
    pub async fn admit(&self, call: &Call) -> Result<(), Unavailable> {
        requests::note_call(call);
        loop {
            match call.admission(self.standing(call)) {
                Admission::Enter => return Ok(()),
                Admission::Refuse(why) => return Err(why),
                Admission::Wait => self.member.waiters.ready().await?,
            }
        }
    }

    /// Returns the state that admission depends on. Checking for a leader takes a lock, so it is
    /// skipped unless the caller requires one.
    fn standing(&self, call: &Call) -> MemberState {
        let asks = matches!(call.caller, Caller::Client { needs_leader: true, .. });
        let led = !asks || self.member.status.follows_leader();
        let outdated = self.member.releases.has_old_members();
        let versions = match call.request.needs_versions() {
            true => self.member.releases.can_read_versions(&self.member.store()),
            false => Ok(()),
        };
        let (ready, learner) = (self.member.waiters.is_ready(), self.member.is_learner());
        MemberState { ready, led, outdated, learner, versions }
    }

    /// Submits the call's next request to consensus. Also returns its kind, for metrics.
    fn ask(&self, route: &mut Route) -> Result<(PendingRequest<'_>, Asked, DueRound<'_>), Failure> {
        let pending = self.member.waiters.begin(route.weight())?;
        let outdated = self.member.releases.has_old_members();
        let room = self.member.space.room().among_old_members(outdated);
        let request = route.ask(pending.id(), room, &self.member.limits)?;
        let asked = match request {
            ConsensusRequest::Propose(_) => Asked::Proposal,
            ConsensusRequest::Read | ConsensusRequest::CatchUp => Asked::Read,
            ConsensusRequest::KeepAlive(_)
            | ConsensusRequest::TimeToLive(_)
            | ConsensusRequest::MoveLeader(_)
            | ConsensusRequest::Resign => Asked::Other,
        };
        let round = self.member.send(&pending, request)?;
        Ok((pending, asked, round))
    }

    fn look(&self, route: &mut Route, delivery: &mut Delivery) -> Result<(), Failure> {
        let find = |token: &TokenId| self.member.auth.find(token);
        let reserve = |bytes| delivery.reservation.reserve(&self.member.responses, bytes);
        Ok(route.look_within(
            &self.member.store(),
            find,
            || self.member.status.view(),
            &self.member.limits,
            reserve,
        )?)
    }
}
