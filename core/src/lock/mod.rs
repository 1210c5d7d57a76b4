//! The services Lock and Election: calls that wait, made of the other calls of the API.
//!
//! ```text
//!   name/694d8a12b   created at revision 4   is first: it holds the lock, or leads
//!   name/694d8a155   created at revision 6   waits until the one above is deleted
//!   name/694d8a19c   created at revision 9   waits until the one above is deleted
//! ```
//! Each contender has one key, named after its lease. Its creation revision is the place in the
//! queue, and a *fencing token*: it grows from holder to holder, so whoever writes only if his key
//! still has it changes nothing once he has lost the lock.
//!
//! ```text
//!   Request --> Work: Admit ---> the member, until it is ready -------------+
//!                 |   Call  ---> the request router, for the same caller ---+
//!                 ^   Watch ---> the hub -----------------------------------+
//!                 |   Tell  ---> the client ---------------------------------+
//!                 +------------------------------------------------------- Done
//! ```
//! A driver does what [`Work::next`] says until that is `Done`, also when the client has gone: then
//! the work is to leave nothing behind. Nothing new stands in the log, and a caller needs the
//! rights for the keys that the calls read and write.
//!
//! Invariants:
//! - Y1. A lock is granted only as of a revision at which its key was there and no older one.
//! - Y2. A call that has given up removes its key only if no other call has relied on it since.
//! - Y3. A call that gives up before its member is ready does nothing: it could begin at any later time.
//!
//! Not here: the leases, which the clients keep alive.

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
use crate::planted::Bug;
use crate::router;

use self::contender::Contender;
use self::observer::Observer;
use self::once::Once;

pub use self::contender::Place;
pub use self::failure::Failure;

/// A call of one of the two services.
#[derive(Clone, PartialEq, Debug)]
pub enum Request {
    /// Wait for a lock.
    Lock(LockRequest),
    /// Give it back.
    Unlock(UnlockRequest),
    /// Wait until elected.
    Campaign(CampaignRequest),
    /// Change the value of the leader.
    Proclaim(ProclaimRequest),
    /// Who leads.
    Leader(LeaderRequest),
    /// Who leads, and who will.
    Observe(LeaderRequest),
    /// Stop leading.
    Resign(ResignRequest),
}

/// What a client is told.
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

/// What the work needs next.
#[derive(Clone, PartialEq, Debug)]
pub enum Next {
    /// Nothing is done yet. Wait until the member would let this call in: [`Work::admitted`], unless it gives up before.
    Admit(router::Request),
    /// This call, for the same caller: [`Work::answered`], however long that takes.
    Call(router::Request),
    /// These watches, on a stream of their own, until [`Work::watched`] has heard enough.
    Watch(Vec<WatchCreateRequest>),
    /// The client is to be told this: [`Work::told`].
    Tell(Result<Response, Failure>),
    /// Nothing.
    Done,
}

/// The progress of one call.
#[derive(Debug)]
pub struct Work {
    kind: Kind,
    admission: Admission,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Admission {
    Awaited,
    Over,
    Withdrawn,
}

#[derive(Debug)]
enum Kind {
    Contender(Contender),
    Once(Once),
    Observer(Observer),
}

impl Work {
    /// Begins a call.
    #[must_use]
    pub fn new(request: Request, _: Option<Bug>) -> Self {
        let kind = match request {
            Request::Lock(lock) => Kind::Contender(Contender::lock(lock)),
            Request::Campaign(campaign) => Kind::Contender(Contender::campaign(campaign)),
            Request::Observe(observe) => Kind::Observer(Observer::new(&observe.name)),
            Request::Unlock(unlock) => Kind::Once(Once::unlock(&unlock)),
            Request::Proclaim(proclaim) => Kind::Once(Once::proclaim(proclaim)),
            Request::Leader(leader) => Kind::Once(Once::leader(&leader)),
            Request::Resign(resign) => Kind::Once(Once::resign(resign)),
        };
        Self { kind, admission: Admission::Awaited }
    }

    /// What it needs next.
    #[must_use]
    pub fn next(&self) -> Next {
        let next = match &self.kind {
            Kind::Contender(contender) => contender.next(),
            Kind::Once(once) => once.next(),
            Kind::Observer(observer) => observer.next(),
        };
        match (self.admission, next) {
            (Admission::Withdrawn, _) => Next::Done,
            (Admission::Awaited, Next::Call(request)) => Next::Admit(request),
            (Admission::Awaited | Admission::Over, next) => next,
        }
    }

    /// The member lets the first call in, or refuses it.
    pub fn admitted(&mut self, admitted: Result<(), Unavailable>) {
        assert_eq!(self.admission, Admission::Awaited, "Y3: {self:?} was admitted");
        self.admission = Admission::Over;
        if let Err(why) = admitted {
            self.answered(Err(why.into()));
        }
    }

    /// Whether its next call removes what it has made. That waits for a leader, even if the client would not.
    #[must_use]
    pub const fn is_leaving(&self) -> bool {
        match &self.kind {
            Kind::Contender(contender) => contender.is_leaving(),
            Kind::Once(_) | Kind::Observer(_) => false,
        }
    }

    /// Takes the answer to a [`Next::Call`].
    pub fn answered(&mut self, answer: Result<router::Response, CallFailure>) {
        match &mut self.kind {
            Kind::Contender(contender) => contender.answered(answer),
            Kind::Once(once) => once.answered(answer),
            Kind::Observer(observer) => observer.answered(answer),
        }
    }

    /// Takes a message of the watches. If [`Work::next`] asks for the same ones again, it goes on
    /// with their stream, unless one of them was canceled.
    pub fn watched(&mut self, message: &WatchResponse) {
        match &mut self.kind {
            Kind::Contender(contender) => contender.watched(message),
            Kind::Observer(observer) => observer.watched(message),
            Kind::Once(once) => panic!("{once:?} watches nothing"),
        }
    }

    /// The stream of the watches has ended, or was not opened.
    pub fn unwatched(&mut self, why: CallFailure) {
        match &mut self.kind {
            Kind::Contender(contender) => contender.unwatched(why),
            Kind::Observer(observer) => observer.unwatched(why),
            Kind::Once(once) => panic!("{once:?} watches nothing"),
        }
    }

    /// Whether the client was told what [`Next::Tell`] said, or had gone.
    pub fn told(&mut self, received: bool) {
        match &mut self.kind {
            Kind::Contender(contender) => contender.told(received),
            Kind::Once(once) => once.told(),
            Kind::Observer(observer) => observer.told(received),
        }
    }

    /// The client has gone, or its time is over. A call that is in progress is still to be answered.
    pub fn give_up(&mut self) {
        if self.admission == Admission::Awaited {
            self.admission = Admission::Withdrawn; // Y3
        }
        match &mut self.kind {
            Kind::Contender(contender) => contender.give_up(),
            Kind::Once(_) => {}
            Kind::Observer(observer) => observer.give_up(),
        }
    }

    /// The key of a contender, once that is there.
    #[must_use]
    pub fn place(&self) -> Option<Place> {
        match &self.kind {
            Kind::Contender(contender) => contender.place(),
            Kind::Once(_) | Kind::Observer(_) => None,
        }
    }
}
