//! The replicated state machine: the keyspace, leases, users and members, and the applied index.
//!
//! ```text
//!   committed entries, in order                       reads, at any time
//!        |                                                 |
//!        v                                                 v
//!      apply -----> KeySpace   keys, their history  <--- range
//!        |  \-----> Leases     and their keys       <--- leases
//!        |  \-----> Cluster    members              <--- members
//!        |  \-----> Auth       users, roles         <--- permit
//!        |  \-----> Alarms                          <--- alarms
//!        |  \-----> Version    of the cluster       <--- version
//!        |  \-----> V2Keys     a space of their own <--- v2_get, v2_event
//!        |  \-----> position   applied, hashes
//!        v
//!      Effects { answers, rows } --rows--> Image --batches--> disk --rows--> Loader --> Store
//! ```
//! Only the apply thread changes the store. Nothing here depends on the member, on time or on
//! randomness, and a rolling hash of all effects lets members compare their stores.
//!
//! Memory: each cached key-value is one allocation, its encoded record (`mvcc/record.rs`), and the
//! others are stubs (`archive.rs`). The index and the list of revisions are packed pages.
//!
//! Invariants:
//! - Stores that applied the same entries are equal, even if they were reloaded from rows in
//!   between. Only compacted history that awaits removal may differ.
//! - The rows of all applied entries, plus the position row, contain the whole store.

mod alarms;
mod apply;
mod archive;
mod auth;
mod backup;
mod cluster;
mod compact;
mod effects;
mod held;
mod image;
mod inline_apply;
mod lease;
mod load;
mod loads;
mod members;
mod mvcc;
mod omitted;
mod operation;
mod read;
mod refill;
mod rows;
mod snapshot;
mod snapshot_file;
mod steps;
mod txn;
mod usage;
mod v2;
mod versions;
mod write;

use alloc::collections::VecDeque;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;
use core::{fmt, iter};

pub use self::alarms::{Alarm, alarm_name};
pub use self::archive::{pair_at, pair_key};
pub use self::auth::{Auth, PasswordHash, Target, command_target};
pub use self::backup::{
    Backup, BackupStep, Database, Pair, Pairs, RESTORED, ReadAt, Restoration, Summary, salvage,
};
pub use self::cluster::MemberRole;
pub use self::compact::Swept;
pub use self::effects::{Effects, Fact};
pub use self::held::Held;
pub use self::image::{Batch, FULL_BATCH_BYTES, Image};
pub use self::inline_apply::can_apply_inline;
pub use self::lease::Span;
pub use self::load::Loader;
pub use self::loads::{CacheBypass, LoadQueue, QueuedLoad};
pub use self::mvcc::{
    Archive, Cursor, Detail, Events, Found, FoundTxn, Freeze, HashCursor, HashStep, Kind, KvHash,
    LazyMessage, Left, PIECE_BYTES, Pin, Recent, Record, RecordResponse, Revision, Step,
    StreamCursor, StreamStep, TxnCursor, TxnStep, Values, ValuesRemoved, Written, blocking,
};
pub(crate) use self::mvcc::{KeySpace, Reference, Scope, Selection, sending_memory};
pub use self::mvcc::{Spill, SpillFile};
pub use self::omitted::{OmittedPairs, OmittedPrevious};
pub use self::operation::Operation;
pub use self::refill::{Refill, RefillStep, position_key, position_of};
pub use self::rows::{Damage, Row};
pub use self::snapshot::{Blocks, Capture, Reader};
pub use self::snapshot_file::SnapshotFile;
pub use self::steps::{AppliedStep, Applier};
pub use self::usage::{Usage, UsageEntry, UsageOrder, UsageQuery, UsageReport, UsageScan};
pub use self::v2::{V2Limits, V2WatcherId, V2Watchers};
pub use crate::api::v2_path;

use self::alarms::Alarms;
use self::auth::Authorizer;
use self::cluster::Cluster;
use self::lease::Leases;
use self::rows::{Position, Tally};
use self::v2::V2Keys;
use self::versions::Version;
use crate::api::etcdserverpb::{AlarmMember, AlarmType, Member, ResponseHeader};
use crate::api::{Method, RequestError, Subject, short_header};
use crate::audit;
use crate::digest::Digest;
use crate::feature::FeatureLevel;
use crate::quorum::Configuration;
use crate::types::{ClusterId, Index, LeaseId, LogId, NodeId};
use crate::version::ClusterVersion;

/// The state that the log replicates.
#[derive(Clone)]
pub struct Store {
    applied: LogId,
    keyspace: KeySpace,
    leases: Leases,
    cluster: Cluster,
    auth: Arc<Auth>,
    alarms: Alarms,
    version: Version,
    feature_level: FeatureLevel,
    v2: V2Keys,
    state_hash: u64,
    /// The state hashes before each of the last entries, oldest first. They are not stored.
    earlier_hashes: VecDeque<u64>,
    tally: Tally,
    size: u64,
}

impl Store {
    /// Creates an empty store at revision 1.
    #[must_use]
    pub fn new() -> Self {
        Self {
            applied: LogId::default(),
            keyspace: KeySpace::new(),
            leases: Leases::default(),
            cluster: Cluster::default(),
            auth: Arc::new(Auth::new()),
            alarms: Alarms::default(),
            version: Version::default(),
            feature_level: FeatureLevel::BASE,
            v2: V2Keys::default(),
            state_hash: 0,
            earlier_hashes: VecDeque::new(),
            tally: Tally::default(),
            size: 0,
        }
    }

    /// Returns the last applied entry, or 0@0 before the first.
    #[must_use]
    pub fn applied(&self) -> LogId {
        self.applied
    }

    /// Returns the current revision.
    #[must_use]
    pub fn revision(&self) -> i64 {
        self.keyspace.revision()
    }

    /// Returns the oldest readable revision, or 0 if there has been no compaction.
    #[must_use]
    pub fn compact_revision(&self) -> i64 {
        self.keyspace.compacted()
    }

    /// Returns the level that a member must support to read this store and the log before it.
    #[must_use]
    pub fn feature_level(&self) -> FeatureLevel {
        self.feature_level
    }

    /// Returns the rolling hash of all effects, which is equal on all members at the same applied
    /// index.
    #[must_use]
    pub fn state_hash(&self) -> u64 {
        self.state_hash
    }

    /// Returns the state hash after the entry at `index`, if that is the last applied one or was
    /// applied recently.
    #[must_use]
    pub fn state_hash_at(&self, index: Index) -> Option<u64> {
        let later_entries = usize::try_from(self.applied.index.0.checked_sub(index.0)?).ok()?;
        self.earlier_hashes.iter().chain([&self.state_hash]).nth_back(later_entries).copied()
    }

    /// Hashes the whole state from scratch, which detects changes that no entry caused. History
    /// below the compact revision is excluded.
    #[must_use]
    pub fn full_hash(&self) -> u64 {
        let mut tally = Tally::default();
        for (at, record) in self.keyspace.kept() {
            tally.add_row(&Row::record(at, &record));
        }
        for row in self.other_rows().iter().filter(|row| row.key != position_key()) {
            tally.add_row(row);
        }
        let position = self.position();
        let (removed, sum, size) = (position.compacted, tally.sum, tally.bytes);
        let position = Position { removed, sum, size, ..position };
        let mut digest = Digest::new(0);
        digest.bytes(position.encode().value.as_deref().unwrap_or_default());
        digest.word(self.keys() as u64);
        digest.finish()
    }

    /// Returns the cluster's members, sorted by ID.
    #[must_use]
    pub fn members(&self) -> &[Member] {
        self.cluster.members()
    }

    /// Returns the voters as of the last applied entry.
    #[must_use]
    pub fn configuration(&self) -> &Configuration {
        self.cluster.voters()
    }

    /// Whether a member was removed. Its ID is never reused.
    #[must_use]
    pub fn has_removed(&self, member: NodeId) -> bool {
        self.cluster.has_removed(member)
    }

    /// Whether any member has ever been removed.
    #[must_use]
    pub fn has_removed_any(&self) -> bool {
        self.cluster.has_removed_any()
    }

    /// Returns the members that a CORRUPT alarm names.
    pub fn corrupt_members(&self) -> impl Iterator<Item = NodeId> {
        self.alarms(AlarmType::Corrupt.into()).into_iter().map(|alarm| NodeId(alarm.member_id))
    }

    /// Whether a CORRUPT alarm names a member.
    #[must_use]
    pub fn is_corrupt(&self, member: NodeId) -> bool {
        self.corrupt_members().any(|other| other == member)
    }

    /// Whether a member is a learner.
    #[must_use]
    pub fn is_learner(&self, member: NodeId) -> bool {
        self.cluster.member(member).is_some_and(|member| member.is_learner)
    }

    /// Whether the list of members shows this name and these URLs of a member. Also true if it is
    /// not a member.
    #[must_use]
    pub fn lists(&self, member: NodeId, name: &str, urls: &[String]) -> bool {
        let own = self.members().iter().find(|each| each.id == member.0);
        own.is_none_or(|own| own.name == name && own.client_ur_ls == urls)
    }

    /// Whether a member was ever ready to serve: then it has published its client URLs.
    #[must_use]
    pub fn has_published(&self, member: NodeId) -> bool {
        let mut members = self.members().iter();
        members.any(|each| each.id == member.0 && !each.client_ur_ls.is_empty())
    }

    /// Returns the lease with this ID, if it exists.
    #[must_use]
    pub fn lease(&self, id: LeaseId) -> Option<Span> {
        self.leases.span(id)
    }

    /// Returns all leases, ordered by ID.
    pub fn leases(&self) -> impl Iterator<Item = (LeaseId, Span)> {
        self.leases.spans()
    }

    /// Returns the facts that initialize consensus for a store that was loaded from disk or from a
    /// snapshot.
    #[must_use]
    pub fn facts(&self) -> Vec<Fact> {
        let leases = self.leases().map(|(id, span)| Fact::LeaseGranted(id, span));
        let version = self.version.is_set().then(|| Fact::Version(self.version()));
        iter::once(Fact::Restored)
            .chain(self.cluster.facts())
            .chain(version)
            .chain(leases)
            .collect()
    }

    /// Returns the keys attached to a lease, in order.
    pub fn keys_of(&self, lease: LeaseId) -> impl Iterator<Item = &[u8]> {
        self.leases.keys(lease)
    }

    /// Returns the active alarms of type `kind`, or all if it is 0.
    #[must_use]
    pub fn alarms(&self, kind: i32) -> Vec<AlarmMember> {
        self.alarms.list(kind)
    }

    /// Whether `member` has an active NOSPACE alarm.
    #[must_use]
    pub fn has_nospace_alarm(&self, member: NodeId) -> bool {
        self.alarms.contains(Alarm { member, kind: AlarmType::Nospace.into() })
    }

    /// Returns the auth state as of the last applied entry.
    #[must_use]
    pub fn auth(&self) -> &Arc<Auth> {
        &self.auth
    }

    /// Checks whether `subject` may call `method` on `target`.
    pub fn permit(
        &self,
        subject: &Subject,
        method: Method,
        target: Target<'_>,
    ) -> Result<(), RequestError> {
        Authorizer { auth: &self.auth, leases: &self.leases }.permit(subject, method, target)
    }

    /// Returns the cluster version.
    #[must_use]
    pub fn version(&self) -> ClusterVersion {
        self.version.current()
    }

    /// Whether any v2 key or directory exists. A backup omits them.
    #[must_use]
    pub fn has_v2_keys(&self) -> bool {
        !self.v2.is_empty()
    }

    /// Returns the index of the last v2 change.
    #[must_use]
    pub fn v2_index(&self) -> u64 {
        self.v2.index()
    }

    /// Overrides the limits of the v2 event history.
    pub fn keep_v2_events(&mut self, limits: V2Limits) {
        self.v2.set_limits(limits);
    }

    /// Returns the limits of the v2 event history.
    #[must_use]
    pub fn v2_limits(&self) -> V2Limits {
        self.v2.limits()
    }

    /// Returns the earliest expiration time of a v2 key, in Unix milliseconds.
    #[must_use]
    pub fn v2_next_end(&self) -> Option<i64> {
        self.v2.next_expiry()
    }

    /// Returns the size of all rows except the position row.
    #[must_use]
    pub fn size_in_use(&self) -> u64 {
        self.tally.bytes
    }

    /// Returns the length of a key's current value, or 0 if the key does not exist.
    pub(crate) fn value_len(&self, key: &[u8]) -> u64 {
        self.keyspace.get(key).map_or(0, |(_, stored)| stored.value_len() as u64)
    }

    /// Returns the high-water mark of [`Store::size_in_use`].
    #[must_use]
    pub fn size(&self) -> u64 {
        self.size
    }

    /// Returns the number of live keys.
    #[must_use]
    pub fn keys(&self) -> usize {
        self.keyspace.keys()
    }

    /// Returns the number of multi-step reads and copies in progress.
    #[must_use]
    pub fn readers(&self) -> usize {
        self.keyspace.readers()
    }

    /// Prevents the removal of any record, even a compacted one, until the guard is dropped.
    #[must_use]
    pub fn freeze(&self) -> Freeze {
        self.keyspace.freeze()
    }

    /// Captures the current state. Its records stay readable until the capture is dropped.
    #[must_use]
    pub fn capture(&self, cluster: ClusterId) -> Capture {
        Capture::new(self, cluster)
    }

    /// Starts a backup of the current state. Its records stay readable until it is dropped.
    #[must_use]
    pub fn back_up(&self) -> Backup {
        Backup::new(self)
    }

    /// Returns the row count of a full batch for a store of this size.
    #[must_use]
    pub fn batch_rows(&self) -> usize {
        Image::batch_rows(self.tally.rows)
    }

    fn header(&self) -> Option<ResponseHeader> {
        short_header(self.revision())
    }

    /// Returns the row that records the last applied entry. It is written in one batch with the
    /// last of the other rows.
    #[must_use]
    pub fn position_row(&self) -> Row {
        self.position().encode()
    }

    /// Returns all rows except MVCC records, sorted by key.
    fn other_rows(&self) -> Vec<Row> {
        let mut rows = vec![self.position_row()];
        rows.extend(self.leases.rows().chain(self.cluster.row()).chain(self.alarms.rows()));
        rows.extend(self.auth.rows().chain(self.version.row()).chain(self.v2.rows()));
        // By id, negative leases come first; by key, last.
        rows.sort_unstable_by(|one, other| one.key.cmp(&other.key));
        rows
    }

    fn position(&self) -> Position {
        Position {
            feature_level: self.feature_level,
            applied: self.applied,
            revision: self.revision(),
            compacted: self.keyspace.removal().compacted(),
            removed: self.keyspace.removal().finished(),
            state_hash: self.state_hash,
            sum: self.tally.sum,
            size: self.size,
        }
    }

    /// Runs after each whole entry. The keyspace checks itself.
    fn check_invariants(&self) {
        let clock = self.applied.index.0;
        if audit::is_due(clock, || self.keys()) {
            self.leases.audit(&self.keyspace);
            self.cluster.audit();
        }
        self.auth.check_invariants(clock);
        self.v2.check_invariants(clock);
    }
}

impl Default for Store {
    fn default() -> Self {
        Self::new()
    }
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (applied, revision, keys) = (self.applied, self.revision(), self.keys());
        write!(f, "Store({applied}, revision {revision}, {keys} keys, {:x})", self.state_hash)
    }
}
