//! The store's responses to read-only requests.

use bytes::Bytes;

use super::Store;
use super::mvcc::{
    Cursor, Detail, Events, Found, HashCursor, HashStep, KeySpace, Revision, Selection, Step,
    StreamCursor, StreamStep, TxnCursor, TxnStep, Values, blocking,
};
use crate::api::etcdserverpb::{
    AuthRoleGetResponse, AuthRoleListResponse, AuthStatusResponse, AuthUserGetResponse,
    AuthUserListResponse, DowngradeInfo, DowngradeResponse, LeaseTimeToLiveResponse, RangeRequest,
    TxnRequest,
};
use crate::api::{Refusal, V2Answer};
use crate::types::{LeaseId, LeaseLife};
use crate::version::Release;

impl Store {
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

    /// Whether users are checked, and the auth revision.
    #[must_use]
    pub fn auth_status(&self) -> AuthStatusResponse {
        let (enabled, revision) = (self.auth.is_enabled(), self.auth.revision());
        AuthStatusResponse { header: self.header(), enabled, auth_revision: revision }
    }

    /// All users, by name.
    #[must_use]
    pub fn users(&self) -> AuthUserListResponse {
        AuthUserListResponse { header: self.header(), users: self.auth.user_names() }
    }

    /// The roles of a user.
    pub fn user(&self, name: &str) -> Result<AuthUserGetResponse, Refusal> {
        Ok(AuthUserGetResponse { header: self.header(), roles: self.auth.user_roles(name)? })
    }

    /// All roles, by name.
    #[must_use]
    pub fn roles(&self) -> AuthRoleListResponse {
        AuthRoleListResponse { header: self.header(), roles: self.auth.role_names() }
    }

    /// The permissions of a role.
    pub fn role(&self, name: &str) -> Result<AuthRoleGetResponse, Refusal> {
        Ok(AuthRoleGetResponse { header: self.header(), perm: self.auth.role_response(name)? })
    }

    /// The answer to a call about a downgrade. Its version has two numbers.
    #[must_use]
    pub fn downgrade_response(&self) -> DowngradeResponse {
        self.version.downgrade_response(self.header())
    }

    /// The downgrade that is under way.
    #[must_use]
    pub fn downgrade_info(&self) -> DowngradeInfo {
        let target = self.version().target;
        let target_version = target.map(Release::whole).unwrap_or_default();
        DowngradeInfo { enabled: target.is_some(), target_version }
    }

    /// Reads a key, or a directory with its keys, or with everything in it.
    #[must_use]
    pub fn v2_get(&self, path: &str, recursive: bool) -> V2Answer {
        self.v2.get(path, recursive)
    }

    /// The first event from the index `since` on that is about a key or, if `recursive`, about anything
    /// in a directory; none if there was none yet. 0 stands for the next change.
    #[must_use]
    pub fn v2_event(&self, path: &str, recursive: bool, since: u64) -> V2Answer {
        self.v2.event(path, recursive, since)
    }
}
