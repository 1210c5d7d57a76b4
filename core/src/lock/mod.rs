//! The Lock and Election services, built on the KV, Lease and Watch APIs.
//!
//! ```text
//!   name/694d8a12b   created at revision 4   is first: it holds the lock, or leads
//!   name/694d8a155   created at revision 6   waits until the one above is deleted
//!   name/694d8a19c   created at revision 9   waits until the one above is deleted
//! ```
//! Each contender has one key, named after its lease. The key's create revision is its position in
//! the queue, and a *fencing token* that increases from holder to holder. A write that is
//! conditional on this revision has no effect once the lock is lost.
//!
//! ```text
//!   Request --> Admit ---> wait until the member is ready ---------+
//!               Call  ---> the request router, as the same caller -+
//!           +-> Watch ---> the watch hub --------------------------+
//!           |   Tell  ---> respond to the client ------------------+
//!           +----------------------- until Done -------------------+
//! ```
//! The driver follows [`LockTask::next`] until it returns `Done`, even after the client
//! disconnects, because the remaining steps clean up. The services add no commands to the Raft log.
//! The caller needs permissions for the underlying keys, and keeps its own lease alive.
//!
//! Invariants:
//! - A lock is granted only at a revision at which its key exists and is the oldest.
//! - A canceled call deletes its key only if no other call has relied on it since.
//! - A call that is canceled before the member is ready does nothing. Otherwise it could take
//!   effect arbitrarily late.

mod contender;
mod failure;
mod keys;
mod observer;
mod once;

use alloc::vec::Vec;

use crate::api::etcdserverpb::{WatchCreateRequest, WatchResponse};
use crate::api::v3electionpb::{
    CampaignRequest, CampaignResponse, LeaderRequest, LeaderResponse, ProclaimRequest,
    ProclaimResponse, ResignRequest, ResignResponse,
};
use crate::api::v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse};
use crate::api::{Failure as CallFailure, Unavailable};
use crate::router;

use self::contender::Contender;
use self::observer::Observer;
use self::once::Once;

pub use self::contender::QueuePosition;
pub use self::failure::Failure;

/// A Lock or Election request.
#[derive(Clone, PartialEq, Debug)]
pub enum Request {
    /// Wait for a lock.
    Lock(LockRequest),
    /// Release a lock.
    Unlock(UnlockRequest),
    /// Wait until elected.
    Campaign(CampaignRequest),
    /// Change the value of the leader.
    Proclaim(ProclaimRequest),
    /// Get the current leader.
    Leader(LeaderRequest),
    /// Stream the current and future leaders.
    Observe(LeaderRequest),
    /// Stop leading.
    Resign(ResignRequest),
}

/// A Lock or Election response.
#[derive(Clone, PartialEq, Debug)]
#[allow(missing_docs, reason = "each is named as in the API")]
pub enum Response {
    Lock(LockResponse),
    Unlock(UnlockResponse),
    Campaign(CampaignResponse),
    Proclaim(ProclaimResponse),
    Leader(LeaderResponse),
    Resign(ResignResponse),
}

/// The next action for the driver.
#[derive(Clone, PartialEq, Debug)]
pub enum Next {
    /// Wait until the member would admit this request, without executing it. Then call
    /// [`LockTask::admitted`], unless the call was canceled.
    Admit(router::Request),
    /// Execute this request as the same caller, however long it takes, and pass the result to
    /// [`LockTask::on_response`].
    Call(router::Request),
    /// Open these watches on a dedicated stream, and pass its messages to
    /// [`LockTask::on_watch_response`].
    Watch(Vec<WatchCreateRequest>),
    /// Send this result to the client, then call [`LockTask::on_sent`].
    Tell(Result<Response, Failure>),
    /// The call is complete.
    Done,
}

/// The state machine for one Lock or Election call.
#[derive(Debug)]
pub struct LockTask {
    kind: Kind,
    admission: Admission,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Admission {
    Pending,
    Decided,
    Canceled,
}

#[derive(Debug)]
enum Kind {
    Contender(Contender),
    Once(Once),
    Observer(Observer),
}

impl LockTask {
    /// Begins a call.
    #[must_use]
    pub fn new(request: Request) -> Self {
        let kind = match request {
            Request::Lock(lock) => Kind::Contender(Contender::lock(lock)),
            Request::Campaign(campaign) => Kind::Contender(Contender::campaign(campaign)),
            Request::Observe(observe) => Kind::Observer(Observer::new(&observe.name)),
            Request::Unlock(unlock) => Kind::Once(Once::unlock(&unlock)),
            Request::Proclaim(proclaim) => Kind::Once(Once::proclaim(proclaim)),
            Request::Leader(leader) => Kind::Once(Once::leader(&leader)),
            Request::Resign(resign) => Kind::Once(Once::resign(resign)),
        };
        Self { kind, admission: Admission::Pending }
    }

    /// Returns the next action for the driver.
    #[must_use]
    pub fn next(&self) -> Next {
        let next = match &self.kind {
            Kind::Contender(contender) => contender.next(),
            Kind::Once(once) => once.next(),
            Kind::Observer(observer) => observer.next(),
        };
        match (self.admission, next) {
            (Admission::Canceled, _) => Next::Done,
            (Admission::Pending, Next::Call(request)) => Next::Admit(request),
            (Admission::Pending | Admission::Decided, next) => next,
        }
    }

    /// Handles the result of `Next::Admit`.
    pub fn admitted(&mut self, admitted: Result<(), Unavailable>) {
        assert_eq!(self.admission, Admission::Pending, "{self:?} does not await admission");
        self.admission = Admission::Decided;
        if let Err(error) = admitted {
            self.on_response(Err(error.into()));
        }
    }

    /// Whether the next request is the cleanup, which waits for a leader even if the client would
    /// not.
    #[must_use]
    pub const fn is_leaving(&self) -> bool {
        match &self.kind {
            Kind::Contender(contender) => contender.is_leaving(),
            Kind::Once(_) | Kind::Observer(_) => false,
        }
    }

    /// Handles the result of a [`Next::Call`].
    pub fn on_response(&mut self, result: Result<router::Response, CallFailure>) {
        match &mut self.kind {
            Kind::Contender(contender) => contender.on_response(result),
            Kind::Once(once) => once.on_response(result),
            Kind::Observer(observer) => observer.on_response(result),
        }
    }

    /// Handles a watch response. If [`LockTask::next`] then returns the same watches, the driver
    /// keeps their stream, unless one of them was canceled.
    pub fn on_watch_response(&mut self, message: &WatchResponse) {
        match &mut self.kind {
            Kind::Contender(contender) => contender.on_watch_response(message),
            Kind::Observer(observer) => observer.on_watch_response(message),
            Kind::Once(once) => panic!("{once:?} watches nothing"),
        }
    }

    /// Handles a watch stream that closed or failed to open.
    pub fn on_watch_error(&mut self, error: CallFailure) {
        match &mut self.kind {
            Kind::Contender(contender) => contender.on_watch_error(error),
            Kind::Observer(observer) => observer.on_watch_error(error),
            Kind::Once(once) => panic!("{once:?} watches nothing"),
        }
    }

    /// Completes a [`Next::Tell`]. `received` is false if the client had disconnected.
    pub fn on_sent(&mut self, received: bool) {
        match &mut self.kind {
            Kind::Contender(contender) => contender.on_sent(received),
            Kind::Once(once) => once.on_sent(),
            Kind::Observer(observer) => observer.on_sent(received),
        }
    }

    /// Cancels the call after a disconnect or timeout. The result of a request in flight must still
    /// be delivered.
    pub fn give_up(&mut self) {
        if self.admission == Admission::Pending {
            self.admission = Admission::Canceled;
        }
        match &mut self.kind {
            Kind::Contender(contender) => contender.give_up(),
            Kind::Once(_) => {}
            Kind::Observer(observer) => observer.give_up(),
        }
    }

    /// Returns a contender's position in the queue, once its key exists.
    #[must_use]
    pub fn position(&self) -> Option<QueuePosition> {
        match &self.kind {
            Kind::Contender(contender) => contender.position(),
            Kind::Once(_) | Kind::Observer(_) => None,
        }
    }
}
