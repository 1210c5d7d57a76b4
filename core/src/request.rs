//! Validates client requests, and encodes them as log commands.
//!
//! ```text
//!  put, delete, txn, ..  --check--> Command, encoded once --> Request::Propose --> Member --> log
//!  range, read-only txn  --check--> Request::Read --> Member --> Readable ----------> Store
//!                        serializable: straight to the store
//! ```
//! Consensus treats a command as opaque bytes. Each command gets an allocation of its exact size,
//! because a message decoded from a connection would pin the whole receive buffer.

mod cost;
mod txn;

use alloc::vec::Vec;

use bytes::Bytes;
use prost::Message;

use crate::api::etcdserverpb::range_request::{SortOrder, SortTarget};
use crate::api::etcdserverpb::{self, LeaseGrantRequest, PutRequest, RangeRequest};
use crate::api::v2_path;
use crate::api::wire::auth_command::Change;
use crate::api::wire::command::Action;
use crate::api::wire::{
    AuthCommand, Caller, Command, Configuration, MemberChange, Publish, member_change, v2_change,
};
use crate::api::{RequestError, Response, Unavailable};
use crate::digest::Digest;
use crate::feature::FeatureLevel;
use crate::types::{LeaseId, LeaseLife, NodeId, RequestId, Seconds};

pub use self::cost::{cost, kept_bytes};
pub use self::txn::{MAX_TXN_DEPTH, MAX_TXN_OPS, TxnKind, check_txn, check_txn_at, txn_kind};
pub(crate) use self::txn::{may_repeat_keys, txn_level};

/// etcd's default for `max-request-bytes`: 1.5 MiB.
pub const MAX_REQUEST_BYTES: usize = 1_572_864;

/// The maximum value of `max-request-bytes`: 32 MiB. Peer messages and snapshot chunks can always
/// carry a command or record of this size, whatever the members' limits.
pub const LARGEST_REQUEST_BYTES: usize = 32 << 20;

/// The maximum length and depth of a v2 path. Each parent directory is a separate row, keyed by its
/// full path.
const V2_PATH_BYTES: usize = 4096;
const V2_LEVELS: usize = 100;
/// What the path of an appended key adds to that of its directory: a slash and 20 digits.
const V2_APPENDED_BYTES: usize = 21;
/// The maximum size of a v2 change. Its event is one row with the old and the new value, and a row
/// must fit in a snapshot chunk.
const V2_CHANGE_BYTES: usize = LARGEST_REQUEST_BYTES / 2;

/// The maximum encoded size of a member, which is mostly its peer URLs. The whole member list must
/// fit in one row, and in one response to a joining member.
const MAX_MEMBER_BYTES: usize = 16 << 10;

/// The longest TTL that may be granted (LE-2).
pub const MAX_TTL: Seconds = Seconds(9_000_000_000);

/// Size limits for client commands. They are per member, and enforced only by the member that
/// receives the request. A forwarded or logged command may exceed them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RequestLimits {
    /// The maximum size of the encoded command.
    pub bytes: usize,
    /// The maximum number of compares in a transaction, and of operations in each branch.
    pub txn_ops: usize,
}

impl RequestLimits {
    /// etcd's defaults.
    pub const USUAL: Self = Self { bytes: MAX_REQUEST_BYTES, txn_ops: MAX_TXN_OPS };
    /// The limits for internal commands.
    pub const LARGEST: Self = Self { bytes: LARGEST_REQUEST_BYTES, txn_ops: usize::MAX };

    /// Bytes by which a message may exceed the limit of requests, as in etcd.
    pub const OVERHEAD: usize = 512 << 10;

    /// Returns the maximum size of a client's whole message. A smaller one can still fail with
    /// etcd's "request is too large".
    #[must_use]
    pub const fn message_bytes(&self) -> usize {
        self.bytes + Self::OVERHEAD
    }
}

/// What a client can request from consensus.
#[derive(Clone, PartialEq, Debug)]
pub enum Request {
    /// Propose this command for the log.
    Propose(Bytes),
    /// Completes when the local store is recent enough for a linearizable read.
    Read,
    /// Completes when the newly started member has applied everything that was acknowledged before.
    /// This is the only request without a timeout.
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

/// The result of a [`Request`].
#[derive(Clone, PartialEq, Debug)]
pub enum RequestOutcome {
    /// The member is ready to serve clients.
    Ready,
    /// The store is recent enough for the linearizable read.
    Readable,
    /// The result of the applied command.
    Applied(Result<Response, RequestError>),
    /// The granted and remaining TTL of the lease, or `None` if it does not exist.
    Lease(Option<LeaseLife>),
    /// The request failed on this member. Unless the error documents otherwise, it may still take
    /// effect.
    Failed(Unavailable),
    /// Leadership was transferred as requested.
    Moved,
}

/// The request ID and user of a command.
#[derive(Clone, PartialEq, Debug)]
pub struct Origin {
    /// The request.
    pub id: RequestId,
    /// The user, or `None` for an anonymous client.
    pub caller: Option<Caller>,
}

impl From<RequestId> for Origin {
    fn from(id: RequestId) -> Self {
        Self { id, caller: None }
    }
}

/// Validates and encodes a command. A lease's TTL is raised to `floor`, and a publish always refers
/// to the proposing member.
pub fn command(
    origin: Origin,
    action: Action,
    floor: Seconds,
    limits: RequestLimits,
) -> Result<Request, RequestError> {
    command_at(origin, action, floor, limits, FeatureLevel::BASE)
}

/// Like [`command`], for members that all support `level`.
pub(crate) fn command_at(
    origin: Origin,
    action: Action,
    floor: Seconds,
    limits: RequestLimits,
    level: FeatureLevel,
) -> Result<Request, RequestError> {
    match action {
        Action::LeaseGrant(grant) => lease_grant(origin, grant, floor, limits),
        Action::Publish(publish) => {
            let publish = Publish { id: origin.id.member.0, ..publish };
            propose(origin, Action::Publish(publish), limits)
        }
        action => propose_at(origin, action, limits, level),
    }
}

/// Checks a grant and encodes it as a command. Whatever must be equal on all members is
/// chosen here, before the proposal: a lease id if the client gave none (LE-1), and a TTL of at
/// least `floor` (LE-2).
fn lease_grant(
    origin: Origin,
    mut grant: LeaseGrantRequest,
    floor: Seconds,
    limits: RequestLimits,
) -> Result<Request, RequestError> {
    if grant.id == 0 {
        grant.id = fresh_lease(origin.id).0;
    }
    grant.ttl = grant.ttl.max(floor.0);
    propose(origin, Action::LeaseGrant(grant), limits)
}

/// Derives a positive lease ID by hashing the request ID. Two requests collide with a probability
/// of about 2^-63.
fn fresh_lease(id: RequestId) -> LeaseId {
    let mut digest = Digest::new(0);
    [id.member.0, id.boot, id.n].into_iter().for_each(|word| digest.word(word));
    LeaseId((digest.finish() >> 1).max(1).cast_signed())
}

/// Encodes the first command of a new cluster's log. It is identical on all initial members, and
/// has no request ID.
#[must_use]
pub fn bootstrap_command(members: Vec<etcdserverpb::Member>) -> Bytes {
    let action = Some(Action::Configuration(Configuration { members, ..Configuration::default() }));
    Bytes::from(Command { member: 0, boot: 0, n: 0, caller: None, action }.encode_to_vec())
}

/// Validates a range request. Checks that depend on the store happen during the read.
pub fn check_range(range: &RangeRequest) -> Result<(), RequestError> {
    if range.key.is_empty() {
        return Err(RequestError::EmptyKey);
    }
    if SortOrder::try_from(range.sort_order).is_err()
        || SortTarget::try_from(range.sort_target).is_err()
    {
        return Err(RequestError::InvalidSortOption);
    }
    Ok(())
}

/// Validates a RangeStream request, which must be in key order and have no revision filters.
pub fn check_streamed_range(range: &RangeRequest) -> Result<(), RequestError> {
    check_range(range)?;
    // A sort target without a direction means ascending (KV-14).
    if range.sort_target() != SortTarget::Key || range.sort_order() == SortOrder::Descend {
        return Err(RequestError::StreamSorted);
    }
    if has_revision_filters(range) {
        return Err(RequestError::StreamFiltered);
    }
    Ok(())
}

/// Whether the request filters by create or mod revision (KV-13).
pub fn has_revision_filters(range: &RangeRequest) -> bool {
    range.min_mod_revision != 0
        || range.max_mod_revision != 0
        || range.min_create_revision != 0
        || range.max_create_revision != 0
}

/// Checks the conditions that every command must meet. They are enforced on client requests and
/// forwarded commands, and asserted at apply time.
pub fn check(action: &Action) -> Result<(), RequestError> {
    check_within(action, usize::MAX, FeatureLevel::LATEST)
}

/// Like `check`, with a limit on transaction operations and a feature level.
fn check_within(action: &Action, txn_ops: usize, level: FeatureLevel) -> Result<(), RequestError> {
    match action {
        Action::Put(put) => check_put(put),
        Action::DeleteRange(delete) if delete.key.is_empty() => Err(RequestError::EmptyKey),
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
        Action::V2Change(_) => Err(RequestError::EmptyKey),
    }
}

/// Whether a command exceeds a fixed storage limit, which is independent of `max-request-bytes`.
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
    }) if member.encoded_len() > MAX_MEMBER_BYTES)
}

fn check_put(put: &PutRequest) -> Result<(), RequestError> {
    if put.key.is_empty() {
        return Err(RequestError::EmptyKey);
    }
    if put.ignore_value && !put.value.is_empty() {
        return Err(RequestError::ValueProvided);
    }
    if put.ignore_lease && put.lease != 0 {
        return Err(RequestError::LeaseProvided);
    }
    Ok(())
}

fn check_grant(grant: &LeaseGrantRequest) -> Result<(), RequestError> {
    if Seconds(grant.ttl) > MAX_TTL {
        return Err(RequestError::LeaseTtlTooLarge);
    }
    Ok(())
}

/// Checks that no plaintext password or unhashed token enters the log. Client errors are detected
/// at apply time, because the permission check must come first.
fn check_auth(command: &AuthCommand) -> Result<(), RequestError> {
    let is_valid = match &command.change {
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
    if is_valid { Ok(()) } else { Err(RequestError::InvalidAuthManagement) }
}

/// Checks that an added or updated member has peer URLs. Their syntax is validated where the
/// request is received.
fn check_member(change: &MemberChange) -> Result<(), RequestError> {
    match &change.change {
        Some(member_change::Change::Add(member) | member_change::Change::Update(member))
            if member.peer_ur_ls.is_empty() =>
        {
            Err(RequestError::InvalidMemberUrls)
        }
        Some(_) => Ok(()),
        None => Err(RequestError::MemberNotFound),
    }
}

/// Whether an encoded command is a client's membership change.
#[must_use]
pub fn changes_members(command: &[u8]) -> bool {
    action_of(command).is_some_and(|action| action.starts_with(&[0xca, 0x01])) // Field 25.
}

/// Whether an encoded command publishes a member's name and URLs.
#[must_use]
pub fn publishes(command: &[u8]) -> bool {
    action_of(command).is_some_and(|action| action.starts_with(&[0xaa, 0x01])) // Field 21.
}

/// Returns the encoded action, starting at its tag. It follows the request ID and the optional
/// caller.
fn action_of(command: &[u8]) -> Option<&[u8]> {
    const CALLER: u8 = 0x22;
    let (_, rest) = split_requester(command)?;
    let Some(mut rest) = rest.strip_prefix(&[CALLER]) else { return Some(rest) };
    let length = prost::encoding::decode_varint(&mut rest).ok()?;
    rest.get(usize::try_from(length).ok()?..)
}

/// Returns a command's request ID, or `None` for an internal command such as the bootstrap entry.
#[must_use]
pub fn requester(command: &Command) -> Option<RequestId> {
    let id = RequestId { member: NodeId(command.member), boot: command.boot, n: command.n };
    (command.n > 0).then_some(id)
}

/// Returns an encoded command's request ID, without decoding its action.
pub fn requester_of(command: &[u8]) -> Option<RequestId> {
    split_requester(command).map(|(id, _)| id)
}

/// Splits an encoded command into its request ID and the remaining bytes.
fn split_requester(command: &[u8]) -> Option<(RequestId, &[u8])> {
    // The three fields come first, each after its tag: 0x09 u64, 0x11 u64, 0x18 varint.
    let (&[0x09, ref member @ ..], rest) = command.split_first_chunk::<9>()? else { return None };
    let (&[0x11, ref boot @ ..], rest) = rest.split_first_chunk::<9>()? else { return None };
    let (&0x18, mut rest) = rest.split_first()? else { return None };
    let n = prost::encoding::decode_varint(&mut rest).ok()?;
    let member = NodeId(u64::from_le_bytes(*member));
    Some((RequestId { member, boot: u64::from_le_bytes(*boot), n }, rest))
}

fn propose(origin: Origin, action: Action, limits: RequestLimits) -> Result<Request, RequestError> {
    propose_at(origin, action, limits, FeatureLevel::BASE)
}

fn propose_at(
    Origin { id, caller }: Origin,
    action: Action,
    limits: RequestLimits,
    level: FeatureLevel,
) -> Result<Request, RequestError> {
    assert!(id.n > 0, "request numbers count from 1");
    assert!(id.member.0 > 0 && id.boot > 0, "a zero field is left out on the wire: {id}");
    check_within(&action, limits.txn_ops, level)?;
    let RequestId { member, boot, n } = id;
    let command = Command { member: member.0, boot, n, caller, action: Some(action) };
    if command.encoded_len() > limits.bytes || command.action.as_ref().is_some_and(is_too_long) {
        return Err(RequestError::TooLarge);
    }
    Ok(Request::Propose(Bytes::from(command.encode_to_vec())))
}
