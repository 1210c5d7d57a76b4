//! The member's operations for keepalive and watch streams. These outlive any single call, so they
//! bypass the router.

use quorate_core::api::etcdserverpb::WatchCreateRequest;
use quorate_core::api::{Failure, Method, Subject};
use quorate_core::request::{Request as ConsensusRequest, RequestOutcome};
use quorate_core::router::{Call, Caller, Request};
use quorate_core::store::Target;
use quorate_core::types::{LeaseId, LeaseLife};
use quorate_core::watch::{CreateRequest, Keys};

use super::Member;
use super::queues::waiters::PendingRequest;
use super::threads::consensus::DueRound;

/// A lease renewal that is waiting for the leader.
pub(crate) struct Renewal<'a>(PendingRequest<'a>);

impl Renewal<'_> {
    /// Waits for the lease's remaining TTL, or `None` if it does not exist. The result arrives
    /// once, and this is cancel-safe.
    pub(crate) async fn wait(&mut self) -> Result<Option<LeaseLife>, Failure> {
        match self.0.wait().await {
            RequestOutcome::Lease(life) => Ok(life),
            RequestOutcome::Failed(unavailable) => Err(unavailable.into()),
            other @ (RequestOutcome::Ready
            | RequestOutcome::Readable
            | RequestOutcome::Applied(_)
            | RequestOutcome::Moved) => {
                unreachable!("{} is a lease renewal, but got {other:?}", self.0.id())
            }
        }
    }
}

impl Member {
    /// Checks that a keepalive stream's client may renew `lease`.
    pub(crate) async fn permit_renewal(
        &self,
        client: &Subject,
        lease: LeaseId,
    ) -> Result<(), Failure> {
        let target = Target::Lease(lease);
        let permit = || self.store().permit(client, Method::LeaseKeepAlive, target);
        if permit().is_err() {
            self.catch_up().await?;
            permit()?;
        }
        Ok(())
    }

    /// Catches up with the leader if a watch would be denied, because this member may not have
    /// applied the permission yet.
    pub(crate) async fn prepare_watch(&self, client: &Subject, request: &WatchCreateRequest) {
        let keys = CreateRequest::read(request).map(|request| request.keys);
        let denied = |keys: Keys| self.store().auth().permit_watch(client, keys.range()).is_err();
        if self.auth.is_enabled() && keys.is_ok_and(denied) {
            // Without a leader, use the local state.
            let _ = self.catch_up().await;
        }
    }

    /// Waits until the store has applied everything committed before this call.
    pub(crate) async fn catch_up(&self) -> Result<(), Failure> {
        let request = Request::Members { linearizable: true };
        // Boxed, because few streams need this large future.
        Box::pin(self.calls().call(Call { caller: Caller::System, request })).await.map(drop)
    }

    /// Sends a lease renewal to the leader. A caller may have many in flight.
    pub(crate) fn renew(&self, lease: LeaseId) -> Result<(Renewal<'_>, DueRound<'_>), Failure> {
        let pending = self.waiters.begin(0)?;
        let round = self.send(&pending, ConsensusRequest::KeepAlive(lease))?;
        Ok((Renewal(pending), round))
    }
}
