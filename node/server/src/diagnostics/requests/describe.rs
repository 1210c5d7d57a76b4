//! Describes a request for the request log: its keys and arguments, but no value or secret.
//!
//! Keys and names are quoted and escaped, so a client cannot forge a line.

use std::fmt::{self, Display, Write as _};
use std::ops::Deref;

use quorate_common::go::padded_hex;
use quorate_core::api::authpb::permission::Type as PermissionType;
use quorate_core::api::etcdserverpb::alarm_request::AlarmAction;
use quorate_core::api::etcdserverpb::downgrade_request::DowngradeAction;
use quorate_core::api::etcdserverpb::request_op::Request as Operation;
use quorate_core::api::etcdserverpb::{
    Member, PutRequest, RangeRequest, RequestOp, TxnRequest, WatchCreateRequest,
};
use quorate_core::api::wire::auth_command::Change as AuthChange;
use quorate_core::api::wire::member_change::Change as MemberChange;
use quorate_core::router::Request;
use quorate_core::store::{Store, alarm_name};
use quorate_core::types::{LeaseId, NodeId};

/// The length at which a key or name is truncated.
const MAX_KEY: usize = 512;
/// A description lists no further key after this many bytes.
const MAX_TEXT: usize = 32 << 10;

/// Describes a request, unless its method says everything.
pub(crate) fn request<S: Deref<Target = Store>>(
    request: &Request,
    store: impl FnOnce() -> S,
) -> Option<String> {
    Some(match request {
        Request::Range(it) | Request::RangeStream(it) => range(it),
        Request::Put(it) => put(it),
        Request::DeleteRange(it) => Keys(&it.key, &it.range_end).to_string(),
        Request::Txn(txn) => {
            let mut list = List::default();
            list.push_txn(txn);
            list.finish()
        }
        Request::Compact(it) => format!("revision:{}", it.revision),
        Request::LeaseGrant(it) => format!("ttl:{}", it.ttl),
        Request::LeaseRevoke(it) => revocation(it.id, &store()),
        Request::KeepAlive(lease) => format!("lease:{}", lease_id(lease.0)),
        Request::TimeToLive(it) => format!("lease:{}", lease_id(it.id)),
        Request::HashKv(revision) => format!("revision:{revision}"),
        Request::Alarm(it) => {
            let action = AlarmAction::try_from(it.action).ok()?.as_str_name();
            let (alarm, member) = (alarm_name(it.alarm), NodeId(it.member_id));
            format!("action:{action} alarm:{alarm} member:{member}")
        }
        Request::ChangeMembers(it) => member_change(it.change.as_ref()?),
        Request::Downgrade(it) => {
            let action = DowngradeAction::try_from(it.action).ok()?.as_str_name();
            format!("action:{action} version:{}", name(&it.version))
        }
        Request::MoveLeader(member) => format!("member:{member}"),
        Request::Auth(it) => auth_change(it.change.as_ref()?)?,
        Request::User(user) => format!("user:{}", name(user)),
        Request::Role(role) => format!("role:{}", name(role)),
        Request::V2Change(it) => format!("key:{}", name(&it.path)),
        Request::V2Get(it) => format!("key:{}", name(&it.path)),
        Request::V2Wait(it) => format!("key:{} wait:true", name(&it.path)),
        Request::Leases
        | Request::Members { .. }
        | Request::Status
        | Request::Hash
        | Request::Alarms(_)
        | Request::Resign
        | Request::Publish(..)
        | Request::Stream
        | Request::Permit(_)
        | Request::LogIn { .. }
        | Request::AuthStatus
        | Request::Users
        | Request::Roles => return None,
    })
}

pub(crate) fn watch(create: &WatchCreateRequest) -> String {
    at_revision(&Keys(&create.key, &create.range_end), create.start_revision)
}

/// Formats a lease ID as `lease grant` prints it.
pub(crate) fn lease_id(id: i64) -> String {
    padded_hex(id)
}

/// Bounds a text that a client may have chosen.
pub(crate) fn truncated(text: &str) -> &str {
    text.char_indices().nth(MAX_KEY).map_or(text, |(end, _)| &text[..end])
}

fn range(range: &RangeRequest) -> String {
    at_revision(&Keys(&range.key, &range.range_end), range.revision)
}

fn at_revision(keys: &Keys<'_>, revision: i64) -> String {
    if revision == 0 { keys.to_string() } else { format!("{keys} revision:{revision}") }
}

fn put(put: &PutRequest) -> String {
    let text = format!("key:{} value_size:{}", Quoted(&put.key), put.value.len());
    if put.lease == 0 { text } else { format!("{text} lease:{}", lease_id(put.lease)) }
}

/// Lists the keys that are attached to the lease when the request arrives.
fn revocation(lease: i64, store: &Store) -> String {
    let mut list = List { text: format!("lease:{}", lease_id(lease)), is_truncated: false };
    for key in store.keys_of(LeaseId(lease)) {
        if !list.push(&Keys(key, &[])) {
            break;
        }
    }
    list.finish()
}

fn member_change(change: &MemberChange) -> String {
    let with_urls = |member: &Member| {
        let mut list = List { text: format!("member:{}", NodeId(member.id)), is_truncated: false };
        for url in &member.peer_ur_ls {
            // A URL may contain a password.
            let address = url.rsplit_once('@').map_or(url.as_str(), |(_, address)| address);
            list.push(&format_args!("peer_url:{}", name(address)));
        }
        list.finish()
    };
    match change {
        MemberChange::Add(member) => format!("{} learner:{}", with_urls(member), member.is_learner),
        MemberChange::Update(member) => with_urls(member),
        MemberChange::Remove(id) | MemberChange::Promote(id) => format!("member:{}", NodeId(*id)),
    }
}

fn auth_change(change: &AuthChange) -> Option<String> {
    let both = |user: &str, role: &str| format!("user:{} role:{}", name(user), name(role));
    Some(match change {
        AuthChange::Enable(_) | AuthChange::Disable(_) | AuthChange::LogIn(_) => return None,
        AuthChange::UserAdd(it) => format!("user:{}", name(&it.name)),
        AuthChange::UserDelete(it) => format!("user:{}", name(&it.name)),
        AuthChange::UserChangePassword(it) => format!("user:{}", name(&it.name)),
        AuthChange::UserGrantRole(it) => both(&it.user, &it.role),
        AuthChange::UserRevokeRole(it) => both(&it.name, &it.role),
        AuthChange::RoleAdd(it) => format!("role:{}", name(&it.name)),
        AuthChange::RoleDelete(it) => format!("role:{}", name(&it.role)),
        AuthChange::RoleGrantPermission(it) => {
            let permission = it.perm.as_ref()?;
            let kind = PermissionType::try_from(permission.perm_type);
            let kind = kind.map_or("UNKNOWN", |kind| kind.as_str_name());
            let keys = Keys(&permission.key, &permission.range_end);
            format!("role:{} permission:{kind} {keys}", name(&it.name))
        }
        AuthChange::RoleRevokePermission(it) => {
            format!("role:{} {}", name(&it.role), Keys(&it.key, &it.range_end))
        }
    })
}

/// Items separated by spaces, up to about [`MAX_TEXT`] bytes.
#[derive(Default)]
struct List {
    text: String,
    is_truncated: bool,
}

impl List {
    /// Returns whether the item fit.
    fn push(&mut self, item: &dyn Display) -> bool {
        self.is_truncated |= self.text.len() >= MAX_TEXT;
        if !self.is_truncated {
            let space = if self.text.is_empty() || self.text.ends_with('[') { "" } else { " " };
            write!(self.text, "{space}{item}").expect("writing to a string cannot fail");
        }
        !self.is_truncated
    }

    fn push_group(&mut self, name: &str, push_items: impl FnOnce(&mut Self)) {
        if self.push(&format_args!("{name}:[")) {
            push_items(self);
            self.text.push(']');
        }
    }

    /// The comparisons come last, so that they are the first to be truncated.
    fn push_txn(&mut self, txn: &TxnRequest) {
        for (name, operations) in [("success", &txn.success), ("failure", &txn.failure)] {
            if !operations.is_empty() {
                self.push_group(name, |list| operations.iter().for_each(|it| list.push_op(it)));
            }
        }
        if !txn.compare.is_empty() {
            self.push_group("compare", |list| {
                for compare in &txn.compare {
                    list.push(&Keys(&compare.key, &compare.range_end));
                }
            });
        }
    }

    fn push_op(&mut self, operation: &RequestOp) {
        let Some(operation) = operation.request.as_ref().filter(|_| !self.is_truncated) else {
            return;
        };
        let item = match operation {
            Operation::RequestRange(it) => format!("range({})", range(it)),
            Operation::RequestPut(it) => format!("put({})", put(it)),
            Operation::RequestDeleteRange(it) => {
                format!("delete({})", Keys(&it.key, &it.range_end))
            }
            Operation::RequestTxn(txn) => return self.push_group("txn", |list| list.push_txn(txn)),
        };
        self.push(&item);
    }

    fn finish(self) -> String {
        if self.is_truncated { self.text + " (truncated)" } else { self.text }
    }
}

/// A key and its range end, which may be empty.
struct Keys<'a>(&'a [u8], &'a [u8]);

impl Display for Keys<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "key:{}", Quoted(self.0))?;
        if self.1.is_empty() { Ok(()) } else { write!(f, " range_end:{}", Quoted(self.1)) }
    }
}

struct Quoted<'a>(&'a [u8]);

fn name(name: &str) -> Quoted<'_> {
    Quoted(name.as_bytes())
}

impl Display for Quoted<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shown = &self.0[..self.0.len().min(MAX_KEY)];
        // Unlike `escape_ascii`, this leaves UTF-8 readable and searchable.
        f.write_str(&quorate_common::go::quote(shown))?;
        if shown.len() < self.0.len() { write!(f, "...({} bytes)", self.0.len()) } else { Ok(()) }
    }
}
