//! The names that 0.3.0 gave to renamed items. Each module is re-exported at its released path.
#![allow(missing_docs, reason = "each note names the documented method")]

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_raft::{NodeId, Ticks};

use crate::api::etcdserverpb::{RangeRequest, RangeResponse, WatchResponse};
use crate::api::{Failure, KeyRange, Login, Refusal, TokenId, V2Answer};
use crate::limits::{AuthQueue, Connections, LargeRequestAdmission, LargeRequests, Ticket};
use crate::link::Link;
use crate::lock::{LockTask, QueuePosition};
use crate::maintenance::HashCheck;
use crate::member::{Consensus, Member};
use crate::proxy::{Cache, Endpoints, Renewals, Renewed};
use crate::raft::{Raft, View};
use crate::request::{Request, RequestOutcome};
use crate::router::{KeepAlives, KeptAlive, Limits, Response, Route, Waiters, WriteCapacity};
use crate::store::{Cursor, Found, Step, Store, Written};
use crate::tokens::Tokens;
use crate::types::{LeaseId, LeaseLife, RequestId};
use crate::version::{ClusterVersion, Release, Running};
use crate::wal::{Damage, FileOp, Recovered};
use crate::watch::{Backlog, Hub, WatchActor, WatchInput};

pub mod discovery {
    #[deprecated(since = "0.4.0", note = "renamed")]
    pub use crate::discovery::{
        MAX_MEMBERS as MOST_MEMBERS, RegistryRequest as Question, RegistryResponse as Answer,
        initial_members as founders, own_index as own_among,
    };
}

pub mod limits {
    #[deprecated(since = "0.4.0", note = "renamed")]
    pub use crate::limits::{
        AuthQueue as LogIns, AuthQueueFull as Crowded, LargeRequestAdmission as Room,
        LargeRequests as Receiving, TooFewDescriptors as TooFew,
    };
}

pub mod link {
    #[deprecated(since = "0.4.0", note = "renamed")]
    pub use crate::link::{
        HANDSHAKE_TIMEOUT as ANSWER, LinkNotice as News, MAX_CONNECTIONS as MOST,
        supports_auth as knows_users,
    };
}

pub mod lock {
    #[deprecated(since = "0.4.0", note = "renamed")]
    pub use crate::lock::{LockTask as Work, QueuePosition as Place};
}

pub mod maintenance {
    #[deprecated(since = "0.4.0", note = "renamed")]
    pub use crate::maintenance::{
        HashCheck as Comparison, HashCheckInput as ComparisonInput,
        HashCheckOutput as ComparisonOutput, HashCheckSchedule as Comparisons,
        HashQuery as HashQuestion, MemberSample as Sight,
    };
}

pub mod member {
    #[deprecated(since = "0.4.0", note = "renamed")]
    pub use crate::member::{Batcher as Gathering, RequestDrain as LastCalls};
}

pub mod proxy {
    #[deprecated(since = "0.4.0", note = "renamed")]
    pub use crate::proxy::{KeyMapping as Names, UpstreamFailure as Trouble};
}

pub mod request {
    #[deprecated(since = "0.4.0", note = "renamed")]
    pub use crate::request::{RequestOutcome as Answer, bootstrap_command as found};
}

pub mod router {
    #[deprecated(since = "0.4.0", note = "renamed")]
    pub use crate::router::{
        DEFAULT_QUOTA as USUAL_QUOTA, DiskSpace as DiskRoom, QuotaHistory as Past,
        WriteCapacity as Room,
    };
}

pub mod snap {
    #[deprecated(since = "0.4.0", note = "renamed")]
    pub use crate::snap::{
        ChunkResult as Kept, ReceivedChunk as Piece, SnapshotSpace as SnapshotRoom,
        space_for_tables as room_for_tables,
    };
}

pub mod snapshotter {
    #[deprecated(since = "0.4.0", note = "renamed")]
    pub use crate::snapshotter::{PendingChunk as Unkept, SnapshotRejection as SnapshotRefusal};
}

pub mod startup {
    #[deprecated(since = "0.4.0", note = "renamed")]
    pub use crate::startup::{
        NotReadyResponder as TurningAway, NotReadyResponse as TurnedAway, check_consistency as fit,
    };
}

pub mod store {
    #[deprecated(since = "0.4.0", note = "renamed")]
    pub use crate::store::{MemberRole as Standing, can_apply_inline as are_brief};
}

pub mod version {
    #[deprecated(since = "0.4.0", note = "renamed")]
    pub use crate::version::ReleaseTooOld as TooEarly;
}

pub mod wal {
    #[deprecated(since = "0.4.0", note = "renamed")]
    pub use crate::wal::{RepairPlan as Mending, plan_repair as mend};
}

pub mod watch {
    #[deprecated(since = "0.4.0", note = "renamed")]
    pub use crate::watch::{
        CloseReason as Ending, HistoryChunk as Past, WatchActor as Watching,
        WatchRejection as Refused,
    };
}

impl<'a> KeyRange<'a> {
    #[deprecated(since = "0.4.0", note = "renamed to `resume_at`")]
    pub fn going_on_at<'b>(self, next: &'b [u8]) -> KeyRange<'b>
    where
        'a: 'b,
    {
        self.resume_at(next)
    }
}

impl V2Answer {
    #[deprecated(since = "0.4.0", note = "renamed to `next_watch_index`")]
    pub fn go_on(&self, since: u64) -> u64 {
        self.next_watch_index(since)
    }
}

impl AuthQueue {
    #[deprecated(since = "0.4.0", note = "renamed to `next_wakeup`")]
    pub fn rest(&self) -> Option<Ticks> {
        self.next_wakeup()
    }
}

impl Connections {
    #[deprecated(since = "0.4.0", note = "renamed to `exempt_from_timeout`")]
    pub fn stay(&mut self, number: u64) {
        self.exempt_from_timeout(number);
    }
}

impl LargeRequests {
    #[deprecated(since = "0.4.0", note = "renamed to `is_large`")]
    pub const fn counts(bytes: usize) -> bool {
        Self::is_large(bytes)
    }

    #[deprecated(since = "0.4.0", note = "renamed to `admission`")]
    pub fn room(&self, ticket: &Ticket, waited: Ticks) -> LargeRequestAdmission {
        self.admission(ticket, waited)
    }
}

impl Link {
    #[deprecated(since = "0.4.0", note = "renamed to `next_wakeup`")]
    pub fn rest(&self) -> Ticks {
        self.next_wakeup()
    }
}

impl LockTask {
    #[deprecated(since = "0.4.0", note = "renamed to `on_response`")]
    pub fn answered(&mut self, answer: Result<Response, Failure>) {
        self.on_response(answer);
    }

    #[deprecated(since = "0.4.0", note = "renamed to `on_watch_response`")]
    pub fn watched(&mut self, message: &WatchResponse) {
        self.on_watch_response(message);
    }

    #[deprecated(since = "0.4.0", note = "renamed to `on_watch_error`")]
    pub fn unwatched(&mut self, why: Failure) {
        self.on_watch_error(why);
    }

    #[deprecated(since = "0.4.0", note = "renamed to `on_sent`")]
    pub fn told(&mut self, received: bool) {
        self.on_sent(received);
    }

    #[deprecated(since = "0.4.0", note = "renamed to `position`")]
    pub fn place(&self) -> Option<QueuePosition> {
        self.position()
    }
}

impl HashCheck {
    #[deprecated(since = "0.4.0", note = "renamed to `with_timeout`")]
    pub fn with_patience(self, patience: Ticks) -> Self {
        self.with_timeout(patience)
    }

    #[deprecated(since = "0.4.0", note = "renamed to `set_members`")]
    pub fn among(&mut self, members: Vec<NodeId>) -> bool {
        self.set_members(members)
    }
}

impl Member {
    #[deprecated(since = "0.4.0", note = "renamed to `in_flight`")]
    pub fn under_way(&self) -> impl Iterator<Item = (&'static str, usize)> {
        self.in_flight()
    }
}

impl Consensus {
    #[deprecated(since = "0.4.0", note = "renamed to `in_flight`")]
    pub fn under_way(&self) -> impl Iterator<Item = (&'static str, usize)> {
        self.in_flight()
    }
}

impl Cache {
    #[deprecated(since = "0.4.0", note = "renamed to `get`")]
    pub fn answer(&mut self, request: &RangeRequest, now: Ticks) -> Option<Vec<u8>> {
        self.get(request, now)
    }

    #[deprecated(since = "0.4.0", note = "renamed to `insert`")]
    pub fn keep(&mut self, request: &RangeRequest, response: &RangeResponse, asked: Ticks) {
        self.insert(request, response, asked);
    }
}

impl Endpoints {
    #[deprecated(since = "0.4.0", note = "renamed to `next_sticky`")]
    pub fn stay(&mut self, tried: &[Arc<str>]) -> Option<Arc<str>> {
        self.next_sticky(tried)
    }
}

impl<Client> Renewals<Client> {
    #[deprecated(since = "0.4.0", note = "renamed to `enqueue`")]
    pub fn ask(&mut self, lease: LeaseId, client: Client) -> bool {
        self.enqueue(lease, client)
    }

    #[deprecated(since = "0.4.0", note = "renamed to `on_response`")]
    pub fn answered(&mut self, lease: LeaseId) -> Renewed<Client> {
        self.on_response(lease)
    }
}

impl KeepAlives {
    #[deprecated(since = "0.4.0", note = "renamed to `has_capacity`")]
    pub fn has_room(&self) -> bool {
        self.has_capacity()
    }

    #[deprecated(since = "0.4.0", note = "renamed to `next_renewal`")]
    pub fn question(
        &mut self,
        revision: impl FnOnce() -> i64,
        room: impl FnOnce() -> usize,
    ) -> Option<LeaseId> {
        self.next_renewal(revision, room)
    }

    #[deprecated(since = "0.4.0", note = "renamed to `on_renewed`")]
    pub fn answered(&mut self, lease: LeaseId, life: Option<LeaseLife>) {
        self.on_renewed(lease, life);
    }

    #[deprecated(since = "0.4.0", note = "renamed to `has_response`")]
    pub fn has_answer(&self) -> bool {
        self.has_response()
    }

    #[deprecated(since = "0.4.0", note = "renamed to `next_response`")]
    pub fn answer(&mut self) -> Option<KeptAlive> {
        self.next_response()
    }
}

impl Route {
    #[deprecated(since = "0.4.0", note = "renamed to `with_sole_voter`")]
    pub fn at_lone_member(self, alone: bool) -> Self {
        self.with_sole_voter(alone)
    }

    #[deprecated(since = "0.4.0", note = "renamed to `consensus_request`")]
    pub fn ask(
        &mut self,
        id: RequestId,
        room: WriteCapacity,
        limits: &Limits,
    ) -> Result<Request, Refusal> {
        self.consensus_request(id, room, limits)
    }

    #[deprecated(since = "0.4.0", note = "renamed to `on_outcome`")]
    pub fn answered(&mut self, answer: RequestOutcome) -> Result<(), Failure> {
        self.on_outcome(answer)
    }

    #[deprecated(since = "0.4.0", note = "renamed to `read_store`")]
    pub fn look(
        &mut self,
        store: &Store,
        find: impl FnOnce(&TokenId) -> Option<Login>,
        view: impl Fn() -> View,
        limits: &Limits,
    ) -> Result<(), Refusal> {
        self.read_store(store, find, view, limits)
    }
}

impl<T> Waiters<T> {
    #[deprecated(since = "0.4.0", note = "renamed to `remaining_capacity`")]
    pub fn room(&self) -> usize {
        self.remaining_capacity()
    }
}

impl Store {
    #[deprecated(since = "0.4.0", note = "renamed to `has_pending_compaction`")]
    #[must_use]
    pub fn has_to_sweep(&self) -> bool {
        self.has_pending_compaction()
    }

    #[deprecated(since = "0.4.0", note = "renamed to `range_records`")]
    pub fn find(
        &self,
        request: &RangeRequest,
        cursor: Option<Cursor>,
        budget: usize,
    ) -> Result<Step<Found>, Refusal> {
        self.range_records(request, cursor, budget)
    }

    #[deprecated(since = "0.4.0", note = "renamed to `has_nospace_alarm`")]
    pub fn is_without_room(&self, member: NodeId) -> bool {
        self.has_nospace_alarm(member)
    }
}

impl Tokens {
    #[deprecated(since = "0.4.0", note = "renamed to `authenticate`")]
    pub fn find(&mut self, token: &TokenId) -> Option<Login> {
        self.authenticate(token)
    }
}

impl Release {
    #[deprecated(since = "0.4.0", note = "renamed to `to_semver`")]
    pub fn whole(self) -> String {
        self.to_semver()
    }
}

impl ClusterVersion {
    #[deprecated(since = "0.4.0", note = "renamed to `updated_for`")]
    pub fn among(self, members: Running) -> Self {
        self.updated_for(members)
    }
}

impl Recovered {
    #[deprecated(since = "0.4.0", note = "renamed to `force_new_cluster`")]
    pub fn go_on_alone(self, command: Bytes, out: &mut Vec<FileOp>) {
        self.force_new_cluster(command, out);
    }
}

impl Damage {
    #[deprecated(since = "0.4.0", note = "renamed to `may_be_disk_fault`")]
    pub fn is_of_the_disk(&self) -> bool {
        self.may_be_disk_fault()
    }
}

impl WatchActor {
    #[deprecated(since = "0.4.0", note = "renamed to `with_max_messages`")]
    pub fn with_enough(self, messages: usize) -> Self {
        self.with_max_messages(messages)
    }
}

impl Backlog {
    #[deprecated(since = "0.4.0", note = "renamed to `forward`")]
    pub fn hand_over(&mut self, changes: Vec<Written>, store: &Store) -> Option<WatchInput> {
        self.forward(changes, store)
    }
}

impl Hub {
    #[deprecated(since = "0.4.0", note = "renamed to `next_timeout`")]
    pub fn rest(&self) -> Option<Ticks> {
        self.next_timeout()
    }
}

impl Raft {
    #[deprecated(since = "0.4.0", note = "renamed to `in_flight`")]
    pub fn under_way(&self) -> impl Iterator<Item = (&'static str, usize)> {
        self.in_flight()
    }
}
