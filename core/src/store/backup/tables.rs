//! Encodes everything except the keys and their history as etcd's buckets.
//!
//! ```text
//!   alarm      an AlarmMember: nothing            lease      id: a Lease
//!   auth       authEnabled, authRevision          members    id in hex: JSON
//!   authRoles  name: a Role                       meta       consistent_index, term, compact revisions
//!   authUsers  name: a User                       cluster, members_removed   empty
//! ```
//! The cluster version is omitted, because a restore starts a new cluster that decides its own. The
//! schema version is omitted too: without it, every etcd since 3.4 accepts the file, whereas later
//! 3.4 releases refuse to start with it.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;
use prost::Message;

use super::KEY_LEN;
use crate::api::authpb::{Permission, UserAddOptions};
use crate::api::etcdserverpb::Member;
use crate::api::wire;
use crate::store::rows::RowKey;
use crate::store::{Span, Store};
use crate::types::LeaseId;

/// Keys and values.
type Pairs = Vec<(Bytes, Bytes)>;

/// A bucket's name and sorted key-values.
pub(crate) type Table = (&'static str, Pairs);

/// etcd's encoding of a lease. `remaining` is 0 unless there was a checkpoint.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Lease {
    #[prost(int64, tag = "1")]
    pub id: i64,
    #[prost(int64, tag = "2")]
    pub ttl: i64,
    #[prost(int64, tag = "3")]
    pub remaining: i64,
}

/// etcd's encoding of a user.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct User {
    #[prost(bytes = "bytes", tag = "1")]
    pub name: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    pub password: Bytes,
    #[prost(string, repeated, tag = "3")]
    pub roles: Vec<String>,
    #[prost(message, optional, tag = "4")]
    pub options: Option<UserAddOptions>,
}

/// etcd's encoding of a role.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Role {
    #[prost(bytes = "bytes", tag = "1")]
    pub name: Bytes,
    #[prost(message, repeated, tag = "2")]
    pub permissions: Vec<Permission>,
}

/// Returns all buckets except `key`.
pub(crate) fn tables(store: &Store) -> Vec<Table> {
    let auth = store.auth();
    let enabled = vec![u8::from(auth.is_enabled())];
    let (roles, users) = roles_and_users(store);
    let mut tables = vec![
        ("alarm", store.alarms(0).iter().map(|it| (encoded(it), Bytes::new())).collect()),
        (
            "auth",
            vec![
                (name("authEnabled"), enabled.into()),
                (name("authRevision"), number(auth.revision())),
            ],
        ),
        ("authRoles", roles),
        ("authUsers", users),
        ("cluster", vec![]),
        ("lease", leases(store)),
        ("members", store.members().iter().map(member).collect()),
        ("members_removed", vec![]),
        ("meta", meta(store)),
    ];
    tables.iter_mut().for_each(|(_, pairs): &mut Table| pairs.sort());
    tables
}

/// Converts the auth rows to the `authRoles` and `authUsers` buckets.
fn roles_and_users(store: &Store) -> (Pairs, Pairs) {
    let (mut roles, mut users) = (Vec::new(), Vec::new());
    for row in store.auth.rows() {
        let value = row.value.unwrap_or_default();
        match RowKey::parse(&row.key) {
            Ok(RowKey::Role(name)) => {
                let role = wire::Role::decode(value).expect("a store writes what it can read");
                let role = Role { name: copy(name), permissions: role.permissions };
                roles.push((copy(name), encoded(&role)));
            }
            Ok(RowKey::User(name)) => {
                let user = wire::User::decode(value).expect("a store writes what it can read");
                let wire::User { password, no_password, roles, .. } = user;
                // etcd up to 3.5.7 panics on a user without options.
                let options = Some(UserAddOptions { no_password });
                users.push((
                    copy(name),
                    encoded(&User { name: copy(name), password, roles, options }),
                ));
            }
            // The remaining auth state goes into the `auth` bucket.
            Ok(
                RowKey::Auth
                | RowKey::Position
                | RowKey::Record(..)
                | RowKey::Lease(_)
                | RowKey::Members
                | RowKey::Version
                | RowKey::V2Node(_)
                | RowKey::V2Event(_)
                | RowKey::Alarm(_),
            )
            | Err(_) => {}
        }
    }
    (roles, users)
}

fn leases(store: &Store) -> Pairs {
    let lease = |(id, span): (LeaseId, Span)| {
        // Omit the checkpoint. An etcd without checkpointing would never clear it, and would use it
        // as the TTL at each renewal.
        let lease = Lease { id: id.0, ttl: span.ttl.0, remaining: 0 };
        (number(id.0.cast_unsigned()), encoded(&lease))
    };
    store.leases().map(lease).collect()
}

fn member(member: &Member) -> (Bytes, Bytes) {
    let texts = |texts: &[String]| texts.iter().map(|it| json(it)).collect::<Vec<_>>().join(",");
    let (peers, clients) = (texts(&member.peer_ur_ls), texts(&member.client_ur_ls));
    let (id, name) = (member.id, json(&member.name));
    let text = format!(
        "{{\"id\":{id},\"peerURLs\":[{peers}],\"name\":{name},\"clientURLs\":[{clients}]}}"
    );
    (format!("{id:x}").into(), text.into())
}

/// Returns the `meta` bucket: the applied entry and the compact revisions. An unfinished compaction
/// resumes when the file is opened.
fn meta(store: &Store) -> Pairs {
    let (applied, compacted) = (store.applied(), store.keyspace.removal().compacted());
    let mut meta = vec![
        (name("consistent_index"), number(applied.index.0)),
        (name("term"), number(applied.term.0)),
    ];
    let revision = |main| Bytes::copy_from_slice(&super::record_key(main, 0)[..KEY_LEN]);
    if let Some(compacted) = compacted {
        meta.push((name("scheduledCompactRev"), revision(compacted)));
    }
    if let Some(removed) = store.removed() {
        meta.push((name("finishedCompactRev"), revision(removed)));
    }
    meta
}

fn name(text: &'static str) -> Bytes {
    Bytes::from_static(text.as_bytes())
}

fn number(number: u64) -> Bytes {
    Bytes::copy_from_slice(&number.to_be_bytes())
}

fn encoded(message: &impl Message) -> Bytes {
    message.encode_to_vec().into()
}

fn copy(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

/// Encodes a JSON string.
fn json(text: &str) -> String {
    let escaped = text.chars().map(|c| match c {
        '"' | '\\' => format!("\\{c}"),
        c if c < ' ' => format!("\\u{:04x}", u32::from(c)),
        c => c.to_string(),
    });
    format!("\"{}\"", escaped.collect::<String>())
}
