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
use crate::api::{RequestError, V2Response};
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
    ) -> Result<Step, RequestError> {
        Ok(self.range_records(request, cursor, budget)?.map(|found| found.response()))
    }

    /// As [`Store::range`], but returns the records instead of a message.
    pub fn range_records(
        &self,
        request: &RangeRequest,
        cursor: Option<Cursor>,
        budget: usize,
    ) -> Result<Step<Found>, RequestError> {
        self.keyspace.find(request, cursor, budget, &mut Values::default())
    }

    /// Reads the first page of a streamed range, or the one at `cursor`, visiting at most `budget`
    /// keys. All pages are at one revision, and the read fails if that is compacted meanwhile.
    pub fn stream(
        &self,
        request: &RangeRequest,
        cursor: Option<StreamCursor>,
        budget: usize,
    ) -> Result<StreamStep, RequestError> {
        self.keyspace.stream(request, cursor, budget, &mut Values::default())
    }

    /// Executes a transaction that only reads ([`txn_kind`](crate::request::txn_kind)) from its
    /// beginning, or continues at `cursor`, and visits at most `budget` keys. All steps see the
    /// same revision.
    pub fn read_txn(
        &self,
        txn: &TxnRequest,
        cursor: Option<TxnCursor>,
        budget: usize,
    ) -> Result<TxnStep, RequestError> {
        self.keyspace.read_txn(txn, cursor, budget, &mut Values::default())
    }

    /// Hashes the records up to a revision as etcd's HashKV does, from the beginning or from
    /// `cursor` on, and visits at most `budget` records. 0 means the current revision.
    pub fn hash_kv(
        &self,
        revision: i64,
        cursor: Option<HashCursor>,
        budget: usize,
    ) -> Result<HashStep, RequestError> {
        self.keyspace.hash(revision, cursor, budget, &mut Values::default())
    }

    /// Returns the changes of the main revisions `from..=to`, in order. Each has its previous
    /// key-value, unless it is a creation or the previous revision is compacted (WA-9). It stops
    /// after the main revision in which it reaches `budget` changes, and never splits one.
    ///
    /// `needs` gets the revision and key of each change, and selects what to read. Skipped changes
    /// also use up the budget.
    pub fn events(
        &self,
        from: i64,
        to: i64,
        budget: usize,
        needs: impl FnMut(Revision, &[u8]) -> Option<Detail>,
    ) -> Result<Events, RequestError> {
        let mut selection = Selection::new(from, to, budget);
        self.keyspace.select(&mut selection, usize::MAX, needs)?;
        Ok(blocking(|values| selection.read(values)))
    }

    /// Returns the keyspace, for reads that defer their loads. The methods above block on the
    /// backend.
    pub(crate) fn keyspace(&self) -> &KeySpace {
        &self.keyspace
    }

    /// Builds a TimeToLive response from the leader's result, `life` (LE-11). A lease that has been
    /// removed since then is reported as not found.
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

    /// Returns whether auth is enabled, and the auth revision.
    #[must_use]
    pub fn auth_status(&self) -> AuthStatusResponse {
        let (enabled, revision) = (self.auth.is_enabled(), self.auth.revision());
        AuthStatusResponse { header: self.header(), enabled, auth_revision: revision }
    }

    /// Lists all user names.
    #[must_use]
    pub fn users(&self) -> AuthUserListResponse {
        AuthUserListResponse { header: self.header(), users: self.auth.user_names() }
    }

    /// Returns a user's roles.
    pub fn user(&self, name: &str) -> Result<AuthUserGetResponse, RequestError> {
        Ok(AuthUserGetResponse { header: self.header(), roles: self.auth.user_roles(name)? })
    }

    /// Lists all role names.
    #[must_use]
    pub fn roles(&self) -> AuthRoleListResponse {
        AuthRoleListResponse { header: self.header(), roles: self.auth.role_names() }
    }

    /// Returns a role's permissions.
    pub fn role(&self, name: &str) -> Result<AuthRoleGetResponse, RequestError> {
        Ok(AuthRoleGetResponse { header: self.header(), perm: self.auth.role_response(name)? })
    }

    /// Builds a Downgrade response, whose version has the form `major.minor`.
    #[must_use]
    pub fn downgrade_response(&self) -> DowngradeResponse {
        self.version.downgrade_response(self.header())
    }

    /// Returns the status of the current downgrade, if any.
    #[must_use]
    pub fn downgrade_info(&self) -> DowngradeInfo {
        let target = self.version().target;
        let target_version = target.map(Release::to_semver).unwrap_or_default();
        DowngradeInfo { enabled: target.is_some(), target_version }
    }

    /// Reads a key, or a directory with its children or, if `recursive`, all its descendants.
    #[must_use]
    pub fn v2_get(&self, path: &str, recursive: bool) -> V2Response {
        self.v2.get(path, recursive)
    }

    /// Returns the first event at or after index `since` for `path` or, if `recursive`, its
    /// descendants. A `since` of 0 means the next change.
    #[must_use]
    pub fn v2_event(&self, path: &str, recursive: bool, since: u64) -> V2Response {
        self.v2.event(path, recursive, since)
    }
}
