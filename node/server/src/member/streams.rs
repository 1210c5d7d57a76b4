//! What the streams of keep-alives and of watches ask of the member. They outlive any call, so they do not go through
//! the router.
//!
//! Not here: the streams themselves (`grpc/keep_alive.rs`, `grpc/watch.rs`).

use quorate_core::api::etcdserverpb::WatchCreateRequest;
use quorate_core::api::{Failure, Method, Subject};
use quorate_core::request::{Answer, Request as ConsensusRequest};
use quorate_core::router::{Call, Caller, Request};
use quorate_core::store::Target;
use quorate_core::types::{LeaseId, LeaseLife};
use quorate_core::watch::{CreateRequest, Keys};

use super::Member;
use super::queues::waiters::PendingRequest;
use super::threads::consensus::DueRound;

/// The renewal of a lease, which waits for the leader.
pub struct Renewal<'a>(PendingRequest<'a>);

impl Renewal<'_> {
    /// Waits for the answer: what is left of the lease; none if there is no such lease. The answer
    /// comes once. The future may be dropped and made anew.
    pub async fn answer(&mut self) -> Result<Option<LeaseLife>, Failure> {
        match self.0.answer().await {
            Answer::Lease(life) => Ok(life),
            Answer::Failed(unavailable) => Err(unavailable.into()),
            other @ (Answer::Ready | Answer::Readable | Answer::Applied(_) | Answer::Moved) => {
                unreachable!("{} asked about a lease and got {other:?}", self.0.id())
            }
        }
    }
}

impl Member {
    /// Whether the client of a stream of keep-alives may renew a lease.
    pub async fn permit_renewal(&self, client: &Subject, lease: LeaseId) -> Result<(), Failure> {
        let target = Target::Lease(lease);
        let permit = || self.store().permit(client, Method::LeaseKeepAlive, target);
        if permit().is_err() {
            self.catch_up().await?;
            permit()?;
        }
        Ok(())
    }

    /// Lets the store catch up before the client of a stream is refused a watch: this member may not
    /// know yet what gives the right.
    pub async fn prepare_watch(&self, client: &Subject, request: &WatchCreateRequest) {
        let keys = CreateRequest::read(request).map(|request| request.keys);
        let denied = |keys: Keys| self.store().auth().permit_watch(client, keys.range()).is_err();
        if self.auth.is_enabled() && keys.is_ok_and(denied) {
            // Without a leader, the present state decides.
            let _ = self.catch_up().await;
        }
    }

    /// Waits until the store is not older than this call.
    async fn catch_up(&self) -> Result<(), Failure> {
        let request = Request::Members { linearizable: true };
        // Boxed, or every stream would carry what so few need.
        Box::pin(self.calls().call(Call { caller: Caller::System, request })).await.map(drop)
    }

    /// Asks the leader to renew a lease. A caller may wait for many renewals at a time.
    pub fn renew(&self, lease: LeaseId) -> Result<(Renewal<'_>, DueRound<'_>), Failure> {
        let pending = self.waiters.begin(0)?;
        let round = self.send(&pending, ConsensusRequest::KeepAlive(lease))?;
        Ok((Renewal(pending), round))
    }
}
