//! The life of a client request, from the wire to the log.
//!
//! ```text
//!  put, delete, txn, ..  --check--> Command, encoded once --> Request::Propose --> Member --> log
//!  range, read-only txn  --check--> Request::Read --> Member --> Answer::Readable --> Store
//!                        serializable: straight to the store
//! ```
//! A command is checked and encoded before consensus sees it; consensus carries bytes. They are
//! copied into an allocation of their size: a message decoded from a connection refers to the whole
//! receive buffer, and is therefore never kept.
//!
//! Not here: what a command does (`store/apply.rs`), the calls that wait for its answer
//! (`router/waiters.rs`).

mod cost;
mod txn;

use alloc::vec::Vec;

use bytes::Bytes;
use prost::Message;

use crate::api::etcdserverpb::range_request::{SortOrder, SortTarget};
use crate::api::etcdserverpb::{
    self, CompactionRequest, DeleteRangeRequest, LeaseGrantRequest, LeaseRevokeRequest, PutRequest,
    RangeRequest, TxnRequest,
};
use crate::api::v2_path;
use crate::api::wire::auth_command::Change;
use crate::api::wire::command::Action;
use crate::api::wire::{
    AuthCommand, Caller, Command, Configuration, MemberChange, Publish, member_change, v2_change,
};
use crate::api::{Refusal, Response, Unavailable};
use crate::digest::Digest;
use crate::feature::FeatureLevel;
use crate::types::{LeaseId, LeaseLife, NodeId, RequestId, Seconds};

pub use self::cost::{cost, kept_bytes};
pub use self::txn::{MAX_TXN_DEPTH, MAX_TXN_OPS, TxnKind, check_txn, check_txn_at, txn_kind};
pub(crate) use self::txn::{may_repeat_keys, txn_level};

/// etcd's default for `max-request-bytes`: 1.5 MiB.
pub const MAX_REQUEST_BYTES: usize = 1_572_864;

/// The largest value of `max-request-bytes`: 32 MiB. Messages between members and parts of snapshots
/// have room for a command or a record of this size, whatever the limits of their members are.
pub const LARGEST_REQUEST_BYTES: usize = 32 << 20;

/// The longest path of a key of API version 2 in bytes, and the deepest one. Each directory above a key is a row of its
/// own, which has its whole path for a key.
const V2_PATH_BYTES: usize = 4096;
const V2_LEVELS: usize = 100;
/// What the path of an appended key adds to that of its directory: a slash and 20 digits.
const V2_APPENDED_BYTES: usize = 21;
/// The largest change of such a key. Its event is one row with the value before and the one after, and a row must fit
/// a part of a snapshot.
const V2_CHANGE_BYTES: usize = LARGEST_REQUEST_BYTES / 2;

/// The most that a client may say of a member, mostly its peer URLs. All members are one row, and one answer to whoever
/// joins.
const MEMBER_BYTES: usize = 16 << 10;

/// The longest TTL that may be granted (LE-2).
pub const MAX_TTL: Seconds = Seconds(9_000_000_000);

/// How large the commands of clients may be. Each member has limits of its own. Only the member that
/// takes a client's call applies them: a command that another one forwards, or that is in the log, may
/// exceed them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RequestLimits {
    /// Bytes of the encoded command.
    pub bytes: usize,
    /// Compares of a transaction, and operations in one of its lists.
    pub txn_ops: usize,
}

impl RequestLimits {
    /// etcd's defaults, and the fixed limits of the first release.
    pub const USUAL: Self = Self { bytes: MAX_REQUEST_BYTES, txn_ops: MAX_TXN_OPS };
    /// Those of commands that no client makes.
    pub const LARGEST: Self = Self { bytes: LARGEST_REQUEST_BYTES, txn_ops: usize::MAX };

    /// Bytes by which a message may exceed the limit of requests, as in etcd.
    pub const OVERHEAD: usize = 512 << 10;

    /// Bytes that a client's whole message may have. One below that may still be refused as too large, with
    /// etcd's own text.
    #[must_use]
    pub const fn message_bytes(&self) -> usize {
        self.bytes + Self::OVERHEAD
    }

    const fn of_bytes(bytes: usize) -> Self {
        Self { bytes, ..Self::USUAL }
    }
}

/// What a client can request from consensus.
#[derive(Clone, PartialEq, Debug)]
pub enum Request {
    /// Propose this command for the log.
    Propose(Bytes),
    /// Answer when the local store is recent enough for a linearizable read.
    Read,
    /// Answer when the member, which has just started, has applied all that was acknowledged
    /// before. This is the only request without a timeout.
    CatchUp,
    /// Renew a lease (LE-8).
    KeepAlive(LeaseId),
    /// Return the remaining time of a lease (LE-11).
    TimeToLive(LeaseId),
    /// Transfer leadership to this member (MA-8).
    MoveLeader(NodeId),
    /// Transfer leadership to any other member: this one is about to stop.
    Resign,
}

/// Consensus's answer to a [`Request`].
#[derive(Clone, PartialEq, Debug)]
pub enum Answer {
    /// The member is ready to serve clients.
    Ready,
    /// The store is recent enough for the linearizable read.
    Readable,
    /// The result of the applied command.
    Applied(Result<Response, Refusal>),
    /// The TTL and the remaining time of the lease that was asked about or renewed; none if there
    /// is no such lease.
    Lease(Option<LeaseLife>),
    /// This member has no answer. Unless the reason says otherwise, the request may still take
    /// effect.
    Failed(Unavailable),
    /// Leadership was transferred as requested.
    Moved,
}

/// The request that a command belongs to, and the user who makes it; none if the client has named
/// nobody.
#[derive(Clone, PartialEq, Debug)]
pub struct Origin {
    /// The request.
    pub id: RequestId,
    /// The user.
    pub caller: Option<Caller>,
}

impl From<RequestId> for Origin {
    fn from(id: RequestId) -> Self {
        Self { id, caller: None }
    }
}

/// Checks a command and encodes it. A lease gets at least the TTL `floor`, and a member announces
/// only itself.
pub fn command(
    origin: Origin,
    action: Action,
    floor: Seconds,
    limits: RequestLimits,
) -> Result<Request, Refusal> {
    command_at(origin, action, floor, limits, FeatureLevel::BASE)
}

/// Like [`command`], for members that all support `level`.
pub(crate) fn command_at(
    origin: Origin,
    action: Action,
    floor: Seconds,
    limits: RequestLimits,
    level: FeatureLevel,
) -> Result<Request, Refusal> {
    match action {
        Action::LeaseGrant(grant) => lease_grant(origin, grant, floor, limits.bytes),
        Action::Publish(publish) => {
            let publish = Publish { id: origin.id.member.0, ..publish };
            propose(origin, Action::Publish(publish), limits)
        }
        action => propose_at(origin, action, limits, level),
    }
}

/// Checks a put and encodes it as the command of `id`. `limit` is the maximum length of the encoded
/// command in bytes.
pub fn put(id: impl Into<Origin>, put: PutRequest, limit: usize) -> Result<Request, Refusal> {
    propose(id, Action::Put(put), RequestLimits::of_bytes(limit))
}

/// Checks a delete and encodes it as the command of `id`.
pub fn delete_range(
    id: impl Into<Origin>,
    delete: DeleteRangeRequest,
    limit: usize,
) -> Result<Request, Refusal> {
    propose(id, Action::DeleteRange(delete), RequestLimits::of_bytes(limit))
}

/// Checks a grant and encodes it as the command of `id`. Whatever must be equal on all members is
/// chosen here, before the proposal: a lease id if the client gave none (LE-1), and a TTL of at
/// least `floor` (LE-2).
pub fn lease_grant(
    id: impl Into<Origin>,
    mut grant: LeaseGrantRequest,
    floor: Seconds,
    limit: usize,
) -> Result<Request, Refusal> {
    let origin = id.into();
    if grant.id == 0 {
        grant.id = fresh_lease(origin.id).0;
    }
    grant.ttl = grant.ttl.max(floor.0);
    propose(origin, Action::LeaseGrant(grant), RequestLimits::of_bytes(limit))
}

/// Encodes a revoke as the command of `id`.
pub fn lease_revoke(
    id: impl Into<Origin>,
    revoke: LeaseRevokeRequest,
    limit: usize,
) -> Result<Request, Refusal> {
    propose(id, Action::LeaseRevoke(revoke), RequestLimits::of_bytes(limit))
}

/// A positive lease id: a hash of the request id. Two requests get the same one with a probability
/// of about 2^-63.
fn fresh_lease(id: RequestId) -> LeaseId {
    let mut digest = Digest::new(0);
    [id.member.0, id.boot, id.n].into_iter().for_each(|word| digest.word(word));
    LeaseId((digest.finish() >> 1).max(1).cast_signed())
}

/// Checks a transaction and encodes it as the command of `id`. One that only reads does not need
/// the log ([`txn_kind`]).
pub fn txn(id: impl Into<Origin>, txn: TxnRequest, limit: usize) -> Result<Request, Refusal> {
    propose(id, Action::Txn(txn), RequestLimits::of_bytes(limit))
}

/// Encodes a compaction as the command of `id`.
pub fn compact(
    id: impl Into<Origin>,
    compaction: CompactionRequest,
    limit: usize,
) -> Result<Request, Refusal> {
    propose(id, Action::Compact(compaction), RequestLimits::of_bytes(limit))
}

/// The first command of every log. It is equal on all founding members, and has no request id.
#[must_use]
pub fn found(members: Vec<etcdserverpb::Member>) -> Bytes {
    let action = Some(Action::Configuration(Configuration { members, ..Configuration::default() }));
    Bytes::from(Command { member: 0, boot: 0, n: 0, caller: None, action }.encode_to_vec())
}

/// Checks a range request at the border. What depends on the store is checked when the range is
/// read.
pub fn check_range(range: &RangeRequest) -> Result<(), Refusal> {
    if range.key.is_empty() {
        return Err(Refusal::EmptyKey);
    }
    if SortOrder::try_from(range.sort_order).is_err()
        || SortTarget::try_from(range.sort_target).is_err()
    {
        return Err(Refusal::InvalidSortOption);
    }
    Ok(())
}

/// Checks a range that is read page by page: it comes in the order of its keys, and is not filtered.
pub fn check_streamed_range(range: &RangeRequest) -> Result<(), Refusal> {
    check_range(range)?;
    // A sort target without a direction means ascending (KV-14).
    if range.sort_target() != SortTarget::Key || range.sort_order() == SortOrder::Descend {
        return Err(Refusal::StreamSorted);
    }
    if has_revision_filters(range) {
        return Err(Refusal::StreamFiltered);
    }
    Ok(())
}

/// Whether the revisions of the pairs are bounded (KV-13).
pub fn has_revision_filters(range: &RangeRequest) -> bool {
    range.min_mod_revision != 0
        || range.max_mod_revision != 0
        || range.min_create_revision != 0
        || range.max_create_revision != 0
}

/// The conditions that every command fulfils. They are checked where a client's call or a command
/// forwarded by another member comes in, and asserted where the command is applied.
pub fn check(action: &Action) -> Result<(), Refusal> {
    check_within(action, usize::MAX, FeatureLevel::LATEST)
}

/// The same for a client's command, whose transaction has at most `txn_ops` operations.
fn check_within(action: &Action, txn_ops: usize, level: FeatureLevel) -> Result<(), Refusal> {
    match action {
        Action::Put(put) => check_put(put),
        Action::DeleteRange(delete) if delete.key.is_empty() => Err(Refusal::EmptyKey),
        Action::LeaseGrant(grant) => check_grant(grant),
        Action::Txn(txn) => check_txn_at(txn, txn_ops, level),
        Action::Auth(command) => check_auth(command),
        Action::DeleteRange(_)
        | Action::Compact(_)
        | Action::LeaseRevoke(_)
        | Action::LeaseCheckpoint(_)
        | Action::LeaseEnd(_)
        | Action::Configuration(_)
        | Action::Publish(_)
        | Action::Alarm(_)
        | Action::RaisedAlarm(_)
        | Action::Voters(_)
        | Action::Downgrade(_)
        | Action::Running(_) => Ok(()),
        Action::MemberChange(change) => check_member(change),
        Action::V2Change(change)
            if change.change.is_some() && v2_path(&change.path) == change.path =>
        {
            Ok(())
        }
        Action::V2Change(_) => Err(Refusal::EmptyKey),
    }
}

/// Whether a command names something that is too long to keep, however large requests may be.
fn is_too_long(action: &Action) -> bool {
    if let Action::V2Change(change) = action {
        // The key that is appended to a directory must be within the limits, too.
        let appends = usize::from(matches!(change.change, Some(v2_change::Change::Append(_))));
        return change.path.len() + appends * V2_APPENDED_BYTES > V2_PATH_BYTES
            || change.path.matches('/').count() + appends > V2_LEVELS
            || change.encoded_len() > V2_CHANGE_BYTES;
    }
    matches!(action, Action::MemberChange(MemberChange {
        change: Some(member_change::Change::Add(member) | member_change::Change::Update(member)), ..
    }) if member.encoded_len() > MEMBER_BYTES)
}

fn check_put(put: &PutRequest) -> Result<(), Refusal> {
    if put.key.is_empty() {
        return Err(Refusal::EmptyKey);
    }
    if put.ignore_value && !put.value.is_empty() {
        return Err(Refusal::ValueProvided);
    }
    if put.ignore_lease && put.lease != 0 {
        return Err(Refusal::LeaseProvided);
    }
    Ok(())
}

fn check_grant(grant: &LeaseGrantRequest) -> Result<(), Refusal> {
    if Seconds(grant.ttl) > MAX_TTL {
        return Err(Refusal::LeaseTtlTooLarge);
    }
    Ok(())
}

/// No password gets into the log (U3 in `store/auth`), and a token only as its hash. What a client
/// can do wrong is refused when the command is applied: whether it may do that at all comes first.
fn check_auth(command: &AuthCommand) -> Result<(), Refusal> {
    let sound = match &command.change {
        Some(Change::UserAdd(add)) => add.password.is_empty(),
        Some(Change::UserChangePassword(change)) => change.password.is_empty(),
        Some(Change::LogIn(log_in)) => log_in.token.len() == 32,
        Some(
            Change::Enable(_)
            | Change::Disable(_)
            | Change::UserDelete(_)
            | Change::UserGrantRole(_)
            | Change::UserRevokeRole(_)
            | Change::RoleAdd(_)
            | Change::RoleDelete(_)
            | Change::RoleGrantPermission(_)
            | Change::RoleRevokePermission(_),
        ) => true,
        None => false,
    };
    if sound { Ok(()) } else { Err(Refusal::InvalidAuthManagement) }
}

/// Only a member needs peer URLs. Whether they are valid is checked where the call comes in.
fn check_member(change: &MemberChange) -> Result<(), Refusal> {
    match &change.change {
        Some(member_change::Change::Add(member) | member_change::Change::Update(member))
            if member.peer_ur_ls.is_empty() =>
        {
            Err(Refusal::InvalidMemberUrls)
        }
        Some(_) => Ok(()),
        None => Err(Refusal::MemberNotFound),
    }
}

/// Whether an encoded command changes the members, as a client asked.
#[must_use]
pub fn changes_members(command: &[u8]) -> bool {
    action_of(command).is_some_and(|action| action.starts_with(&[0xca, 0x01])) // Field 25.
}

/// Whether a member makes its name and URLs known with an encoded command.
#[must_use]
pub fn publishes(command: &[u8]) -> bool {
    action_of(command).is_some_and(|action| action.starts_with(&[0xaa, 0x01])) // Field 21.
}

/// A request's action from its tag on. It follows the requester, and the caller if there is one.
fn action_of(command: &[u8]) -> Option<&[u8]> {
    const CALLER: u8 = 0x22;
    let (_, rest) = split_requester(command)?;
    let Some(mut rest) = rest.strip_prefix(&[CALLER]) else { return Some(rest) };
    let length = prost::encoding::decode_varint(&mut rest).ok()?;
    rest.get(usize::try_from(length).ok()?..)
}

/// The request that a command belongs to; none for the founding entry.
#[must_use]
pub fn requester(command: &Command) -> Option<RequestId> {
    let id = RequestId { member: NodeId(command.member), boot: command.boot, n: command.n };
    (command.n > 0).then_some(id)
}

/// The same for an encoded command, without decoding its action.
pub fn requester_of(command: &[u8]) -> Option<RequestId> {
    split_requester(command).map(|(id, _)| id)
}

/// The same, with the rest of the command.
fn split_requester(command: &[u8]) -> Option<(RequestId, &[u8])> {
    // The three fields come first, each behind its tag: 0x09 u64, 0x11 u64, 0x18 varint.
    let (&[0x09, ref member @ ..], rest) = command.split_first_chunk::<9>()? else { return None };
    let (&[0x11, ref boot @ ..], rest) = rest.split_first_chunk::<9>()? else { return None };
    let (&0x18, mut rest) = rest.split_first()? else { return None };
    let n = prost::encoding::decode_varint(&mut rest).ok()?;
    let member = NodeId(u64::from_le_bytes(*member));
    Some((RequestId { member, boot: u64::from_le_bytes(*boot), n }, rest))
}

fn propose(
    origin: impl Into<Origin>,
    action: Action,
    limits: RequestLimits,
) -> Result<Request, Refusal> {
    propose_at(origin.into(), action, limits, FeatureLevel::BASE)
}

fn propose_at(
    Origin { id, caller }: Origin,
    action: Action,
    limits: RequestLimits,
    level: FeatureLevel,
) -> Result<Request, Refusal> {
    assert!(id.n > 0, "request numbers count from 1");
    assert!(id.member.0 > 0 && id.boot > 0, "a zero field is left out on the wire: {id}");
    check_within(&action, limits.txn_ops, level)?;
    let RequestId { member, boot, n } = id;
    let command = Command { member: member.0, boot, n, caller, action: Some(action) };
    if command.encoded_len() > limits.bytes || command.action.as_ref().is_some_and(is_too_long) {
        return Err(Refusal::TooLarge);
    }
    Ok(Request::Propose(Bytes::from(command.encode_to_vec())))
}
