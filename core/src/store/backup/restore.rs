//! Builds a store from a backup written by etcd or Quorate.
//!
//! ```text
//!   bucket    key      lease    alarm   authRoles   auth   authUsers      members  cluster  meta
//!               |        |        |         |         |        |             |        |       |
//!   rows      k ..     l ..     n ..      r ..       s       u ..         of the new cluster  compacted
//! ```
//! The rows go through the [`Loader`], which validates them as at startup. The result is thus a
//! store that applying entries could have produced.
//!
//! Its applied index is that of a new cluster's bootstrap entry. The log begins after that entry,
//! so a member without this store cannot try to rebuild it from the log.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;
use prost::Message;

use super::KEY_BUCKET;
use super::database::{Database, Pair, Pairs, ReadAt};
use super::tables::{Lease, Role, User};
use super::values::BackupValues;
use crate::api::authpb::permission::Type;
use crate::api::etcdserverpb::{AlarmMember, Member};
use crate::api::wire;
use crate::digest::Digest;
use crate::entry::Entry;
use crate::feature::FeatureLevel;
use crate::request::{LARGEST_REQUEST_BYTES, MAX_TTL, bootstrap_command};
use crate::store::alarms::Alarm;
use crate::store::cluster::Cluster;
use crate::store::rows::{Position, Row, RowKey};
use crate::store::{Damage, Loader, Recent, Span, Store};
use crate::types::{Index, LeaseId, LogId, NodeId, Seconds, Term};

/// The highest revision that can be restored. The remaining revisions last for thousands of years.
const MAX_REVISION: i64 = 9_100_000_000_000_000_000;
/// The highest revision after a bump. The margin keeps the new cluster's own backups restorable.
const MAX_BUMPED_REVISION: i64 = 9_000_000_000_000_000_000;

/// The largest key-value that fits in a snapshot chunk. etcd has no such limit.
const MAX_RECORD_BYTES: usize = LARGEST_REQUEST_BYTES + (512 << 10);

/// What [`Store::open_backup`] keeps in memory.
pub(super) const RECENT: Recent = Recent { changes: 1000, bytes: 1 << 20 };

/// The last applied entry of a restored store. Its log begins after this entry.
pub const RESTORED: LogId = LogId { index: Index(1), term: Term(1) };

/// Stands in for a lease that a key names but the backup lacks, which bugs in etcd have caused. etcd
/// keeps such a key forever. Here every key's lease must exist, so it gets one that outlasts any
/// cluster. No granted lease has this `since`.
const STAND_IN_LEASE: Span = Span { since: Index(0), ttl: MAX_TTL, remaining: None };

/// Options for restoring a backup.
#[derive(Clone, Debug, Default)]
pub struct Restoration {
    /// The members of the new cluster.
    pub members: Vec<Member>,
    /// Raises the revision by this much and marks all history as compacted, so that clients that
    /// have seen later revisions notice the restore.
    pub bump: Option<i64>,
}

impl Store {
    /// Makes the store of a new cluster from a backup.
    pub fn restore<F: ReadAt>(
        database: &Database<F>,
        restoration: Restoration,
    ) -> Result<Self, Damage> {
        Self::restore_with(Loader::new(), database, restoration)
    }

    /// Like [`Store::restore`], but leaves the values in the backup, which must not change. A later
    /// read error calls `abort`.
    pub fn open_backup<F: ReadAt + Send + Sync + 'static>(
        database: Database<F>,
        restoration: Restoration,
        abort: fn(Damage) -> !,
    ) -> Result<Self, Damage> {
        let loader = Loader::new().caching(RECENT, RECENT.bytes);
        let mut store = Self::restore_with(loader, &database, restoration)?;
        let values = BackupValues { database, revision: store.revision(), abort };
        store.archive_in(Arc::new(values), RECENT);
        Ok(store)
    }

    fn restore_with<F: ReadAt>(
        loader: Loader,
        database: &Database<F>,
        restoration: Restoration,
    ) -> Result<Self, Damage> {
        let mut loader = loader.with_position(position(database, restoration.bump)?);
        let mut records = required_bucket(database, KEY_BUCKET)?;
        while let Some(pair) = records.next_pair()? {
            if pair.value.len() > MAX_RECORD_BYTES {
                let (at, size) = (main_revision(&pair.key).unwrap_or(0), pair.value.len() >> 20);
                return Err(corruption(format!(
                    "a key-value pair at revision {at} is {size} MiB, above the replication \
                     limit of 32 MiB: delete it, compact, and save again"
                )));
            }
            // A restored etcd whose revision was raised has an empty record at the new revision.
            if !pair.value.is_empty() {
                loader.row(&to_row_key(&pair.key), &pair.value)?;
            }
        }
        for row in other_rows(database, restoration.members, loader.attached_leases())? {
            loader.row(&row.key, &row.value.unwrap_or_default())?;
        }
        let mut store = loader.finish()?;
        store.state_hash = lineage(store.position());
        Ok(store)
    }

    /// Returns the leases that a restore has created, because the backup had only their keys.
    pub fn stand_in_leases(&self) -> impl Iterator<Item = LeaseId> {
        self.leases().filter(|(_, span)| *span == STAND_IN_LEASE).map(|(id, _)| id)
    }

    /// Makes a restored store the state of a cluster of `members` whose log begins after `base`.
    /// Panics unless `base` is later than the last applied entry.
    pub fn continue_at(&mut self, base: LogId, members: Vec<Member>) {
        assert!(base.index > self.applied.index, "{base} is not after {}", self.applied);
        self.applied.index = Index(base.index.0 - 1);
        self.earlier_hashes.clear();
        self.replay(&Entry {
            index: base.index,
            term: base.term,
            command: bootstrap_command(members),
        });
    }
}

/// Returns an initial state hash that distinguishes stores restored from different backups.
fn lineage(position: Position) -> u64 {
    let mut digest = Digest::new(0);
    digest.bytes(&position.encode().value.unwrap_or_default());
    digest.finish()
}

pub(super) fn required_bucket<'a, F: ReadAt>(
    database: &'a Database<F>,
    name: &str,
) -> Result<Pairs<'a, F>, Damage> {
    let missing = || {
        corruption(format!("the database has no bucket \"{name}\": it is not an etcd v3 database"))
    };
    database.bucket(name)?.ok_or_else(missing)
}

/// Reads all key-values of a small bucket. A missing bucket is treated as empty.
fn read_bucket<F: ReadAt>(database: &Database<F>, name: &str) -> Result<Vec<Pair>, Damage> {
    let (mut all, bucket) = (Vec::new(), database.bucket(name)?);
    if let Some(mut bucket) = bucket {
        while let Some(pair) = bucket.next_pair()? {
            all.push(pair);
        }
    }
    Ok(all)
}

fn position<F: ReadAt>(database: &Database<F>, bump: Option<i64>) -> Result<Position, Damage> {
    let newest = required_bucket(database, KEY_BUCKET)?
        .last()?
        .and_then(|pair| main_revision(&pair.key))
        .unwrap_or(1);
    let meta = read_bucket(database, "meta")?;
    let scheduled = meta.iter().find(|pair| pair.key == "scheduledCompactRev");
    let compacted =
        scheduled.and_then(|pair| main_revision(&pair.value)).filter(|revision| *revision >= 0);
    // If everything was deleted and compacted, no record is left of the newest revision.
    let revision = newest.max(compacted.unwrap_or(1));
    let bumped = bump.map(|bump| revision.saturating_add(bump));
    let max = if bump.is_some() { MAX_BUMPED_REVISION } else { MAX_REVISION };
    if !(1..=max).contains(&bumped.unwrap_or(revision)) {
        let remedy = if bump.is_some() { "; use a smaller --bump-revision" } else { "" };
        let what = format!("a revision above {max} is too high to allow further writes{remedy}");
        return Err(corruption(what));
    }
    // Physical removal starts over, regardless of its progress in the source.
    Ok(Position {
        feature_level: FeatureLevel::BASE, // The loader raises it if the records need more.
        applied: RESTORED,
        revision: bumped.unwrap_or(revision),
        compacted: bumped.or(compacted),
        removed: None,
        state_hash: 0,
        sum: 0,
        size: 0,
    })
}

/// Parses the main revision at the start of a record's key or a compaction marker.
fn main_revision(revision: &[u8]) -> Option<i64> {
    revision.first_chunk().copied().map(i64::from_be_bytes)
}

/// Converts an etcd record key to a row key, by adding the prefix and dropping the separator.
pub(super) fn to_row_key(key: &[u8]) -> Vec<u8> {
    let (main, rest) = key.split_at(key.len().min(8));
    let sub = rest.strip_prefix(b"_").unwrap_or_default();
    [&crate::store::rows::FIRST_RECORD, main, sub].concat()
}

/// Returns the rows that follow the records, in key order.
fn other_rows<F: ReadAt>(
    database: &Database<F>,
    members: Vec<Member>,
    mut needed_leases: BTreeSet<LeaseId>,
) -> Result<Vec<Row>, Damage> {
    let mut rows = Vec::new();
    for pair in read_bucket(database, "lease")? {
        let saved: Lease = decoded(&pair.value, "a lease")?;
        needed_leases.remove(&LeaseId(saved.id));
        rows.push(lease(&saved));
    }
    rows.extend(needed_leases.into_iter().map(|id| STAND_IN_LEASE.row(id)));
    for pair in read_bucket(database, "alarm")? {
        let AlarmMember { member_id, alarm } = decoded(&pair.key, "an alarm")?;
        rows.push(Alarm { member: NodeId(member_id), kind: alarm }.row());
    }
    for pair in read_bucket(database, "authRoles")? {
        rows.push(role(decoded(&pair.value, "a role")?)?);
    }
    for pair in read_bucket(database, "authUsers")? {
        rows.push(user(decoded(&pair.value, "a user")?)?);
    }
    rows.extend(auth(&read_bucket(database, "auth")?));
    if !members.is_empty() {
        let mut cluster = Cluster::default();
        cluster.configure(members);
        rows.extend(cluster.row());
    }
    rows.sort_unstable_by(|one, other| one.key.cmp(&other.key));
    Ok(rows)
}

fn lease(lease: &Lease) -> Row {
    let ttl = Seconds(lease.ttl);
    let remaining =
        Some(Seconds(lease.remaining)).filter(|left| *left > Seconds(0) && *left <= ttl);
    Span { since: RESTORED.index, ttl, remaining }.row(LeaseId(lease.id))
}

fn role(Role { name, mut permissions }: Role) -> Result<Row, Damage> {
    // Older releases of etcd store a permission with an empty key, but it grants nothing.
    permissions.retain(|permission| !permission.key.is_empty());
    permissions
        .sort_by(|one, other| (&one.key, &one.range_end).cmp(&(&other.key, &other.range_end)));
    // etcd may hold a range twice (AU-4), and then permits what either does.
    permissions.dedup_by(|later, kept| {
        let is_same = (&later.key, &later.range_end) == (&kept.key, &kept.range_end);
        if is_same && later.perm_type != kept.perm_type {
            kept.perm_type = Type::Readwrite.into();
        }
        is_same
    });
    Ok(row(RowKey::Role(parse_name(&name)?), &wire::Role { permissions }))
}

fn user(User { name, password, mut roles, options }: User) -> Result<Row, Damage> {
    roles.sort_unstable();
    roles.dedup();
    let no_password = options.is_some_and(|options| options.no_password);
    let password = if no_password { Bytes::new() } else { password };
    Ok(row(
        RowKey::User(parse_name(&name)?),
        &wire::User { password, no_password, roles, since: 0 },
    ))
}

/// Converts the auth state. Logins from earlier auth revisions become invalid.
fn auth(pairs: &[Pair]) -> Option<Row> {
    let value = |name: &str| pairs.iter().find(|pair| pair.key == name).map(|pair| &pair.value);
    let enabled = value("authEnabled").is_some_and(|flag| flag[..] == [1]);
    let revision = value("authRevision").and_then(|value| value.first_chunk());
    let revision = revision.map_or(1, |revision| u64::from_be_bytes(*revision)).max(1);
    let state = wire::AuthState { enabled, revision, since: revision };
    (revision > 1 || enabled).then(|| row(RowKey::Auth, &state))
}

fn row(key: RowKey<'_>, value: &impl Message) -> Row {
    Row { key: key.encode(), value: Some(value.encode_to_vec().into()) }
}

fn parse_name(name: &[u8]) -> Result<&str, Damage> {
    let invalid =
        || corruption(format!("\"{}\" is not a valid user or role name", name.escape_ascii()));
    str::from_utf8(name).map_err(|_| invalid())
}

fn decoded<M: Message + Default>(bytes: &Bytes, what: &str) -> Result<M, Damage> {
    M::decode(bytes.clone())
        .map_err(|_| corruption(format!("the database contains {what} that is corrupted")))
}

fn corruption(what: String) -> Damage {
    Damage::table(what)
}
