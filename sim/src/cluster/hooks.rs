//! The interfaces through which the cluster calls workloads, faults and invariants during a turn.

use quorate_core::api::Failure;
use quorate_core::api::etcdserverpb::WatchResponse;
use quorate_core::request::RequestOutcome;
use quorate_core::router::{Response, Route};
use quorate_core::types::{NodeId, RequestId};
use quorate_core::watch::{CloseReason, StreamId};

use super::Cluster;
use super::checker::{Checker, ClientCall};
use super::origin::CallOrigin;
use crate::plan::Moment;

/// The result of a call at a member.
pub(crate) type CallResult = Result<Response, Failure>;

/// Everything outside the cluster that reacts to a turn.
pub(crate) struct Hooks<'a> {
    pub callers: &'a mut dyn Callers,
    pub checker: &'a mut dyn Checker,
    /// Absent while a fault is being injected: one fault does not trigger another.
    pub injector: Option<&'a mut dyn Injector>,
}

impl<'a> Hooks<'a> {
    /// Hooks that trigger no faults.
    pub(crate) fn new(callers: &'a mut dyn Callers, checker: &'a mut dyn Checker) -> Self {
        Self { callers, checker, injector: None }
    }

    /// Triggers the faults that wait for this moment. Any process may be dead afterwards.
    pub(crate) fn moment(&mut self, cluster: &mut Cluster, member: usize, moment: Moment) {
        if let Some(injector) = self.injector.take() {
            injector.on_moment(cluster, self, member, moment);
            self.injector = Some(injector);
        }
    }
}

/// Injects faults in the middle of a turn.
pub(crate) trait Injector {
    /// A member has reached a point that a fault can wait for.
    fn on_moment(&mut self, cluster: &mut Cluster, hooks: &mut Hooks, member: usize, what: Moment);
}

/// The client side of all calls and streams.
pub(crate) trait Callers {
    /// Looks up a call of one of the plan's clients.
    fn client_call(&self, client: usize, number: u32) -> ClientCall<'_>;

    /// A member responds to a call.
    fn on_response(
        &mut self,
        cluster: &mut Cluster,
        checker: &mut dyn Checker,
        member: usize,
        origin: CallOrigin,
        result: CallResult,
    );

    /// A page of a streamed range is ready.
    fn on_page(
        &mut self,
        cluster: &mut Cluster,
        checker: &mut dyn Checker,
        member: usize,
        origin: CallOrigin,
        route: Route,
    );

    /// A member admits a call of the lock service. Returns whether the call is still wanted.
    fn admit_lock_call(&mut self, cluster: &mut Cluster, id: u64) -> bool;

    /// A member admits a call of an application. Returns whether the call is still wanted.
    fn admit_application_call(&mut self, number: u32) -> bool;

    /// Consensus responds to a lease request. Returns whether a keep-alive stream was waiting for
    /// it.
    fn on_keep_alive(
        &mut self,
        cluster: &mut Cluster,
        member: usize,
        id: RequestId,
        response: &RequestOutcome,
    ) -> bool;

    /// A member sends a watch response with this encoded size.
    fn on_watch_response(
        &mut self,
        cluster: &mut Cluster,
        checker: &mut dyn Checker,
        member: usize,
        stream: StreamId,
        message: (WatchResponse, usize),
    );

    /// A member closes a watch stream.
    fn on_watch_end(&mut self, cluster: &mut Cluster, stream: StreamId, ending: CloseReason);

    /// A process has died, and these calls and all its streams are lost.
    fn on_crash(&mut self, cluster: &mut Cluster, member: usize, lost: &[CallOrigin]);

    /// A member is down permanently.
    fn on_retired(&mut self, member: usize);

    /// Time has passed for a learner, in a plan with unusual requests.
    fn on_learner_tick(&mut self, cluster: &mut Cluster, member: usize);

    /// Time has passed for a member, in a plan with mixed releases.
    fn on_release_tick(&mut self, cluster: &mut Cluster, member: usize);

    /// A leader is about to send `TimeoutNow`.
    fn on_timeout_now(&mut self, cluster: &mut Cluster, to: NodeId);
}
