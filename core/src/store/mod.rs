//! The replicated state as a value: the key space, the members, and how far the log is applied.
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
//! Only the apply thread changes the store. Equal logs make equal stores: nothing here depends on
//! the member, on time or on chance, and a rolling hash over all effects lets members compare.
//!
//! Memory: each cached key-value is one allocation, its encoded record (`mvcc/record.rs`), and the
//! others are stubs (`archive.rs`). The index and the list of revisions are packed pages.
//!
//! Invariants:
//! - S1. Stores that applied the same entries are equal, whether or not they were loaded from rows
//!   in between. Only history below the compact revision may differ, as far as it is not removed
//!   yet.
//! - S2. The rows of all applied entries, and the position, contain the whole store.
//!
//! Not here: watchers (`watch/`); when a lease expires (`member/lease.rs`); the calls that wait for
//! an answer (`router/waiters.rs`).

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
pub use self::cluster::Standing;
pub use self::compact::Swept;
pub use self::effects::{Effects, Fact};
pub use self::held::Held;
pub use self::image::{Batch, Image};
pub use self::inline_apply::are_brief;
pub use self::lease::Span;
pub use self::load::Loader;
pub use self::loads::{CacheBypass, LoadQueue, QueuedLoad};
pub use self::mvcc::{
    Archive, Cursor, Detail, Events, Found, FoundTxn, Freeze, HashCursor, HashStep, InParts, Kind,
    KvHash, LazyMessage, Left, PIECE_BYTES, Pin, Recent, Record, Revision, Step, StreamCursor,
    StreamStep, TxnCursor, TxnStep, Values, ValuesRemoved, Written,
};
pub(crate) use self::mvcc::{Reference, Selection, sending_memory};
pub use self::omitted::{OmittedPairs, OmittedPrevious};
pub use self::operation::Operation;
pub use self::refill::{Refill, RefillStep, position_key, position_of};
pub use self::rows::{Damage, Row};
pub use self::snapshot::{Blocks, Capture, Reader};
pub use self::snapshot_file::SnapshotFile;
pub use self::steps::{AppliedStep, Applier};
pub use self::usage::{Usage, UsageEntry, UsageOrder, UsageQuery, UsageReport, UsageScan};
pub use self::v2::V2Limits;
pub use crate::api::v2_path;

use self::alarms::Alarms;
use self::auth::Authorizer;
use self::cluster::Cluster;
use self::lease::Leases;
use self::mvcc::KeySpace;
use self::rows::{Position, Tally};
use self::v2::V2Keys;
use self::versions::Version;
use crate::api::etcdserverpb::{AlarmMember, AlarmType, Member, ResponseHeader};
use crate::api::{Method, Refusal, Subject, Unavailable, short_header};
use crate::digest::Digest;
use crate::feature::FeatureLevel;
use crate::quorum::Configuration;
use crate::types::{ClusterId, LeaseId, LogId, NodeId};
use crate::version::{ClusterVersion, Releases};

/// The state that the log replicates.
#[derive(Clone)]
pub struct Store {
    applied: LogId,
    space: KeySpace,
    leases: Leases,
    cluster: Cluster,
    auth: Arc<Auth>,
    alarms: Alarms,
    version: Version,
    feature_level: FeatureLevel,
    v2: V2Keys,
    state_hash: u64,
    tally: Tally,
    size: u64,
}

impl Store {
    /// The state before the first entry: no keys, revision 1.
    #[must_use]
    pub fn new() -> Self {
        Self {
            applied: LogId::default(),
            space: KeySpace::new(),
            leases: Leases::default(),
            cluster: Cluster::default(),
            auth: Arc::new(Auth::new()),
            alarms: Alarms::default(),
            version: Version::default(),
            feature_level: FeatureLevel::BASE,
            v2: V2Keys::default(),
            state_hash: 0,
            tally: Tally::default(),
            size: 0,
        }
    }

    /// The last entry that is applied; 0@0 before the first one.
    #[must_use]
    pub fn applied(&self) -> LogId {
        self.applied
    }

    /// The current revision.
    #[must_use]
    pub fn revision(&self) -> i64 {
        self.space.revision()
    }

    /// The oldest revision that may be read; 0 if nothing was ever compacted.
    #[must_use]
    pub fn compact_revision(&self) -> i64 {
        self.space.compacted()
    }

    /// The level that a member must support to read this store and the log before it.
    #[must_use]
    pub fn feature_level(&self) -> FeatureLevel {
        self.feature_level
    }

    /// The rolling hash of all effects so far: equal on all members at an equal applied index.
    #[must_use]
    pub fn state_hash(&self) -> u64 {
        self.state_hash
    }

    /// A hash of the whole state, computed anew: it differs from that of other members if something
    /// was changed without an entry. History below the compact revision does not count, whether it
    /// is removed or not.
    #[must_use]
    pub fn full_hash(&self) -> u64 {
        let mut tally = Tally::default();
        for (at, record) in self.space.kept() {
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

    /// The members of the cluster, sorted by id.
    #[must_use]
    pub fn members(&self) -> &[Member] {
        self.cluster.members()
    }

    /// Who counts in quorums, as of the last applied entry.
    #[must_use]
    pub fn configuration(&self) -> &Configuration {
        self.cluster.voters()
    }

    /// Whether a member was removed. Its id never comes back.
    #[must_use]
    pub fn has_removed(&self, member: NodeId) -> bool {
        self.cluster.has_removed(member)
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

    /// The lease with this ID, if it exists.
    #[must_use]
    pub fn lease(&self, id: LeaseId) -> Option<Span> {
        self.leases.span(id)
    }

    /// All leases, by id.
    pub fn leases(&self) -> impl Iterator<Item = (LeaseId, Span)> {
        self.leases.spans()
    }

    /// What consensus must know of a store that was loaded, or received from another member,
    /// instead of being built from the entries that it handed over.
    #[must_use]
    pub fn facts(&self) -> Vec<Fact> {
        let leases = self.leases().map(|(id, span)| Fact::LeaseGranted(id, span));
        let version = self.needs_versions().then(|| Fact::Version(self.version()));
        iter::once(Fact::Restored)
            .chain(self.cluster.facts())
            .chain(version)
            .chain(leases)
            .collect()
    }

    /// The keys that are attached to a lease, in order.
    pub fn keys_of(&self, lease: LeaseId) -> impl Iterator<Item = &[u8]> {
        self.leases.keys(lease)
    }

    /// The alarms of a kind that are raised; 0: all.
    #[must_use]
    pub fn alarms(&self, kind: i32) -> Vec<AlarmMember> {
        self.alarms.list(kind)
    }

    /// Whether a member has said that it has no room.
    #[must_use]
    pub fn is_without_room(&self, member: NodeId) -> bool {
        self.alarms.contains(Alarm { member, kind: AlarmType::Nospace.into() })
    }

    /// Users and roles, as of the last applied entry.
    #[must_use]
    pub fn auth(&self) -> &Arc<Auth> {
        &self.auth
    }

    /// Whether `subject` may make a call now.
    pub fn permit(
        &self,
        subject: &Subject,
        method: Method,
        target: Target<'_>,
    ) -> Result<(), Refusal> {
        Authorizer { auth: &self.auth, leases: &self.leases }.permit(subject, method, target)
    }

    /// The version of the cluster.
    #[must_use]
    pub fn version(&self) -> ClusterVersion {
        self.version.current()
    }

    /// Whether only members that know of versions can read the log and the store.
    #[must_use]
    pub fn needs_versions(&self) -> bool {
        self.version.is_set()
    }

    /// Whether an entry may be proposed that only members can read who know of versions. After the first one,
    /// all others are turned away: so nobody is asked, and members may be down.
    pub fn may_require_versions(&self, known: &Releases) -> Result<(), Unavailable> {
        if self.needs_versions() {
            return Ok(());
        }
        known.can_read_versions(self.members().iter().map(|member| NodeId(member.id)))
    }

    /// The index of the last change of such a key.
    #[must_use]
    pub fn v2_index(&self) -> u64 {
        self.v2.index()
    }

    /// Lets the store keep other events than those of a real member.
    pub fn keep_v2_events(&mut self, limits: V2Limits) {
        self.v2.set_limits(limits);
    }

    /// Which events it keeps.
    #[must_use]
    pub fn v2_limits(&self) -> V2Limits {
        self.v2.limits()
    }

    /// When the next of these keys is to end, in milliseconds of Unix time.
    #[must_use]
    pub fn v2_next_end(&self) -> Option<i64> {
        self.v2.next_expiry()
    }

    /// Bytes of all stored rows but the position.
    #[must_use]
    pub fn size_in_use(&self) -> u64 {
        self.tally.bytes
    }

    /// Bytes of a key's present value; 0 if there is none.
    pub(crate) fn value_len(&self, key: &[u8]) -> u64 {
        self.space.get(key).map_or(0, |(_, stored)| stored.value_len() as u64)
    }

    /// The maximum that [`Store::size_in_use`] ever was.
    #[must_use]
    pub fn size(&self) -> u64 {
        self.size
    }

    /// How many keys exist.
    #[must_use]
    pub fn keys(&self) -> usize {
        self.space.keys()
    }

    /// How many reads and copies are under way that take several steps.
    #[must_use]
    pub fn readers(&self) -> usize {
        self.space.readers()
    }

    /// Keeps every record from being removed until the freeze is dropped, even those below the
    /// compact revision. For copying all of them.
    #[must_use]
    pub fn freeze(&self) -> Freeze {
        self.space.freeze()
    }

    /// Captures the present state. Until the capture is dropped, no record is removed physically.
    #[must_use]
    pub fn capture(&self, cluster: ClusterId) -> Capture {
        Capture::new(self, cluster)
    }

    /// Begins a backup of the present state. Until it is dropped, no record is removed physically.
    #[must_use]
    pub fn back_up(&self) -> Backup {
        Backup::new(self)
    }

    /// How many of its rows fill a batch.
    #[must_use]
    pub fn batch_rows(&self) -> usize {
        Image::batch_rows(self.tally.rows)
    }

    fn header(&self) -> Option<ResponseHeader> {
        short_header(self.revision())
    }

    /// The row that names the last applied entry. It is written in one batch with the last of the
    /// other rows.
    #[must_use]
    pub fn position_row(&self) -> Row {
        self.position().encode()
    }

    /// Every row but the records, in the order of their keys: the small tables, and the position.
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
            compacted: self.space.removal().compacted(),
            removed: self.space.removal().finished(),
            state_hash: self.state_hash,
            sum: self.tally.sum,
            size: self.size,
        }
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
