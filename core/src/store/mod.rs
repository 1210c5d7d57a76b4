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
mod held;
mod image;
mod import;
mod inline_apply;
mod lease;
mod load;
mod loads;
mod members;
mod mvcc;
mod omitted;
mod operation;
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

use bytes::Bytes;

pub use self::alarms::{Alarm, alarm_name};
pub use self::apply::{Effects, Fact};
pub use self::archive::{pair_at, pair_key};
pub use self::auth::{Auth, PasswordHash, Target, command_target};
pub use self::backup::{
    Backup, BackupStep, Database, Pair, Pairs, RESTORED, ReadAt, Restoration, Summary, salvage,
};
pub use self::cluster::Standing;
pub use self::compact::Swept;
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
use self::cluster::Cluster;
use self::lease::Leases;
use self::mvcc::{KeySpace, blocking};
use self::rows::{Position, Tally};
use self::v2::V2Keys;
use self::versions::Version;
use crate::api::Refusal;
use crate::api::etcdserverpb::{LeaseTimeToLiveResponse, Member, RangeRequest, TxnRequest};
use crate::digest::Digest;
use crate::feature::FeatureLevel;
use crate::quorum::Configuration;
use crate::types::{LeaseId, LeaseLife, LogId, NodeId};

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

    /// The answer to a question about a lease (LE-11). `life` is what the leader said. The lease
    /// may have ended since: then it does not exist.
    #[must_use]
    pub fn time_to_live(
        &self,
        lease: LeaseId,
        life: Option<LeaseLife>,
        keys: bool,
    ) -> LeaseTimeToLiveResponse {
        let life = life.filter(|_| self.leases.exists(lease));
        let keys = (keys && life.is_some()).then(|| self.keys_of(lease)).into_iter().flatten();
        LeaseTimeToLiveResponse {
            header: self.header(),
            id: lease.0,
            ttl: life.map_or(-1, |life| life.left.0),
            granted_ttl: life.map_or(0, |life| life.granted.0),
            keys: keys.map(Bytes::copy_from_slice).collect(),
        }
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

    /// Reads a range from its beginning, or continues at `cursor`, and visits at most `budget`
    /// keys. All steps of one read see the same revision.
    pub fn range(
        &self,
        request: &RangeRequest,
        cursor: Option<Cursor>,
        budget: usize,
    ) -> Result<Step, Refusal> {
        Ok(self.find(request, cursor, budget)?.map(|found| found.response()))
    }

    /// As [`Store::range`], but returns the records instead of a message.
    pub fn find(
        &self,
        request: &RangeRequest,
        cursor: Option<Cursor>,
        budget: usize,
    ) -> Result<Step<Found>, Refusal> {
        self.space.find(request, cursor, budget, &mut Values::default())
    }

    /// Reads the first page of a streamed range, or the one at `cursor`, and visits at most `budget`
    /// keys. All pages show one revision, and the read ends if that is compacted meanwhile.
    pub fn stream(
        &self,
        request: &RangeRequest,
        cursor: Option<StreamCursor>,
        budget: usize,
    ) -> Result<StreamStep, Refusal> {
        self.space.stream(request, cursor, budget, &mut Values::default())
    }

    /// Executes a transaction that only reads ([`txn_kind`](crate::request::txn_kind)) from its
    /// beginning, or continues at `cursor`, and visits at most `budget` keys. All steps see the
    /// same revision.
    pub fn read_txn(
        &self,
        txn: &TxnRequest,
        cursor: Option<TxnCursor>,
        budget: usize,
    ) -> Result<TxnStep, Refusal> {
        self.space.read_txn(txn, cursor, budget, &mut Values::default())
    }

    /// Hashes the records up to a revision as etcd's HashKV does, from the beginning or from
    /// `cursor` on, and visits at most `budget` records. 0 means the current revision.
    pub fn hash_kv(
        &self,
        revision: i64,
        cursor: Option<HashCursor>,
        budget: usize,
    ) -> Result<HashStep, Refusal> {
        self.space.hash(revision, cursor, budget, &mut Values::default())
    }

    /// Hashes every record that this member stores (MA-6), those below the compact revision
    /// included: so members may differ until their removal is finished.
    pub fn hash_stored(
        &self,
        cursor: Option<HashCursor>,
        budget: usize,
    ) -> Result<HashStep, Refusal> {
        self.space.hash_stored(cursor, budget, &mut Values::default())
    }

    /// All changes of the main revisions in `from..=to`, in order, each with the pair as of the
    /// revision before it; none for a creation, and none if that revision is compacted (WA-9).
    /// Never returns a part of a main revision: it ends with the one in which it reaches `budget`
    /// changes.
    ///
    /// `needs` is asked about the revision and the key of each change, and only what it names is read. Changes that are
    /// left out count for the budget.
    pub fn events(
        &self,
        from: i64,
        to: i64,
        budget: usize,
        needs: impl FnMut(Revision, &[u8]) -> Option<Detail>,
    ) -> Result<Events, Refusal> {
        let mut selection = Selection::new(from, to, budget);
        self.space.select(&mut selection, usize::MAX, needs)?;
        Ok(blocking(|values| selection.read(values)))
    }

    /// The keyspace, for reads that defer their loads. The methods above block on the backend.
    pub(crate) fn keyspace(&self) -> &KeySpace {
        &self.space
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
