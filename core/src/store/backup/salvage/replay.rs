//! Applies the readable entries of the WAL, and keeps account of what is lost or uncertain.
//!
//! Once the state is incomplete, an entry that depends on it may get another result than its client
//! saw. It is still applied, because most do not, and it is reported.

use alloc::collections::BTreeSet;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use alloc::{format, vec};

use prost::Message;
use prost::encoding::{DecodeContext, decode_key, encode_key, skip_field};

use super::{Salvaged, list, remove_auth, span};
use crate::api::etcdserverpb::request_op::Request as Op;
use crate::api::etcdserverpb::{PutRequest, TxnRequest};
use crate::api::wire::Command;
use crate::api::wire::auth_command::Change;
use crate::api::wire::command::Action;
use crate::entry::Entry;
use crate::store::alarms::Alarms;
use crate::store::{Auth, Damage, Fact, Left, Span, Store};
use crate::types::{Index, LeaseId, Seconds};
use crate::wal::Extracted;

/// Replaces a lost lease. Detaching its keys instead would hold locks forever.
pub(super) const REPLACEMENT_LEASE: Span =
    Span { since: Index(0), ttl: Seconds(3600), remaining: None };
/// Added to a revision that has no known upper bound.
const REVISION_BUMP: i64 = 1_000_000_000;
/// Enabling auth takes three entries: add `root`, grant its role, and enable.
const ENTRIES_TO_ENABLE_AUTH: u64 = 3;
/// The number of records that one step of the final compaction visits.
const SWEEP: usize = 10_000;

/// A store that is being salvaged.
#[derive(Default)]
pub(super) struct State {
    pub store: Store,
    pub losses: Vec<String>,
    /// Why the auth data cannot be trusted. The store then has none.
    pub auth_doubt: Option<String>,
    pub is_incomplete: bool,
    pub is_revision_unknown: bool,
    pub may_lack_leases: bool,
    pub lacks_v2_keys: bool,
    pub replaced_leases: BTreeSet<LeaseId>,
    ended_leases: BTreeSet<LeaseId>,
    /// The ranges of lost entries, and how many of them are of an unknown kind.
    gaps: Vec<(u64, u64)>,
    unknown_entries: u64,
    /// The indexes of the entries whose result is uncertain.
    conditional: Vec<Index>,
    /// How many revisions the original may have been ahead by.
    slack: i64,
}

impl State {
    /// Discards the auth data as untrustworthy. Later entries then apply without authorization,
    /// which they passed before their proposal.
    pub(crate) fn doubt_auth(&mut self, reason: String) {
        self.auth_doubt.get_or_insert(reason);
        remove_auth(&mut self.store);
    }

    pub(crate) fn replay(&mut self, log: &Extracted) -> Result<(), Damage> {
        let applied = self.store.applied;
        if log.replaceable > applied.index {
            let entries = span(&(applied.index.0 + 1, log.replaceable.0));
            self.lose_unknown(format!("a later leader may have replaced WAL entry {entries}"));
        } else if log.replaceable < applied.index
            && log.entries.get(&applied.index).is_some_and(|entry| entry.term != applied.term)
        {
            return Err(Damage::table(
                "the backend and the WAL belong to different members".into(),
            ));
        }
        for (index, entry) in log.entries.range(applied.index.next()..) {
            if entry.term >= self.store.applied.term {
                self.skip_through(index.prev(), log);
                self.apply(entry)?;
            }
        }
        self.skip_through(log.last.index, log);
        if log.is_end_lost || log.last.index < applied.index {
            let last = self.store.applied.index.0;
            self.lose_unknown(format!("the end of the WAL is lost, with any entries after {last}"));
        }
        Ok(())
    }

    /// Records a loss of unknown extent.
    fn lose_unknown(&mut self, what: String) {
        self.losses.push(what.clone());
        self.doubt_auth(what);
        (self.is_incomplete, self.is_revision_unknown) = (true, true);
    }

    /// Skips the lost entries up to `last`.
    fn skip_through(&mut self, last: Index, log: &Extracted) {
        let first = self.store.applied.index.next();
        if last < first {
            return;
        }
        if first == Index(1) {
            // The first entry of a restored member stands for its whole backup.
            self.lose_unknown("the backend and the start of the WAL are both lost".into());
        }
        let count = last.0 - first.0 + 1;
        let kinds = log.prefixes.range(first..=last).filter_map(|(_, prefix)| kind_of(prefix));
        let unknown = count - kinds.filter(|kind| !matches!(kind, Action::Auth(_))).count() as u64;
        self.gaps.push((first.0, last.0));
        self.unknown_entries += unknown;
        if unknown > 0 {
            if *self.store.auth != Auth::new() || self.unknown_entries >= ENTRIES_TO_ENABLE_AUTH {
                self.doubt_gaps();
            }
            (self.store.alarms, self.may_lack_leases) = (Alarms::default(), true);
        }
        // An entry takes at most one revision, and most take one. Later transactions compare them.
        self.store.keyspace.skip_revisions(count.cast_signed());
        (self.store.applied.index, self.is_incomplete) = (last, true);
    }

    fn doubt_gaps(&mut self) {
        let entries = list(self.gaps.iter().map(span));
        self.doubt_auth(format!("WAL entry {entries} is lost, and may have changed it"));
    }

    fn apply(&mut self, entry: &Entry) -> Result<(), Damage> {
        let action = action_of(entry)?.filter(|_| self.is_incomplete);
        if action.as_ref().is_some_and(|action| !self.prepare(entry.index, action)) {
            self.store.applied = entry.id();
            return Ok(());
        }
        let before = self.store.revision();
        for fact in self.store.replay(entry).facts {
            if let Fact::LeaseRevoked(id) | Fact::LeaseExpired(id) = fact {
                self.ended_leases.insert(id);
            }
        }
        self.slack += i64::from(action.is_some() && self.store.revision() == before);
        Ok(())
    }

    /// Prepares an incomplete store for an entry. Returns whether to apply it.
    fn prepare(&mut self, index: Index, action: &Action) -> bool {
        for lease in puts_of(action).iter().map(|put| LeaseId(put.lease)) {
            let is_known = self.store.leases.exists(lease) || self.ended_leases.contains(&lease);
            if lease.0 != 0 && !is_known && self.may_lack_leases {
                self.store.leases.grant(lease, REPLACEMENT_LEASE);
                self.store.tally.add_row(&REPLACEMENT_LEASE.row(lease));
                self.replaced_leases.insert(lease);
            }
        }
        match action {
            Action::Put(put) if put.lease == 0 && !put.ignore_value && !put.ignore_lease => true,
            Action::Put(_) | Action::Txn(_) | Action::LeaseRevoke(_) | Action::LeaseEnd(_) => {
                self.conditional.push(index);
                true
            }
            Action::Auth(_) => {
                if self.unknown_entries > 0 {
                    self.doubt_gaps();
                }
                self.auth_doubt.is_none()
            }
            Action::DeleteRange(_)
            | Action::LeaseGrant(_)
            | Action::Compact(_)
            | Action::Alarm(_)
            | Action::RaisedAlarm(_) => true,
            Action::V2Change(_) => {
                self.lacks_v2_keys = true;
                false
            }
            // These assume a complete state, and a restore discards their effects.
            Action::LeaseCheckpoint(_)
            | Action::Configuration(_)
            | Action::Publish(_)
            | Action::MemberChange(_)
            | Action::Voters(_)
            | Action::Downgrade(_)
            | Action::Running(_) => false,
        }
    }

    pub(crate) fn finish(self) -> Salvaged {
        let Self { mut store, mut losses, mut replaced_leases, .. } = self;
        if !self.gaps.is_empty() {
            losses.push(format!("WAL entry {} is missing", list(self.gaps.iter().map(span))));
        }
        if !self.conditional.is_empty() {
            losses.push(format!(
                "transactions or other conditional writes were replayed on incomplete data, so \
                 their results may differ from what clients saw: WAL entry {}",
                list(self.conditional.iter().map(|index| index.0.to_string()))
            ));
        }
        replaced_leases.retain(|lease| store.leases.span(*lease) == Some(REPLACEMENT_LEASE));
        if !replaced_leases.is_empty() {
            losses.push(format!(
                "lost leases were granted again for {} seconds, after which their keys expire: {}",
                REPLACEMENT_LEASE.ttl.0,
                list(replaced_leases.iter().map(|lease| format!("{:016x}", lease.0)))
            ));
        }
        if self.is_revision_unknown {
            losses.push(format!("the last revision is unknown, so {REVISION_BUMP} was added"));
            store.keyspace.skip_revisions(REVISION_BUMP);
        }
        if !losses.is_empty() {
            // Compact at a revision that no client has seen. A watcher that was up to date resumes
            // at the next revision, which must fail too.
            store.keyspace.skip_revisions(self.slack + 2);
            store.keyspace.compact(store.revision()).expect("the revision is new");
            // etcd 3.4 takes its revision only from a compaction that has finished.
            while store.remove_compacted(SWEEP).left == Left::More {}
        }
        Salvaged {
            store,
            losses,
            is_revision_unknown: self.is_revision_unknown,
            lacks_v2_keys: self.lacks_v2_keys,
        }
    }
}

/// Decodes an entry. Returns `None` for a no-op.
pub(super) fn action_of(entry: &Entry) -> Result<Option<Action>, Damage> {
    match Command::decode(entry.command.clone()) {
        Ok(command) if command.action.is_some() || entry.command.is_empty() => Ok(command.action),
        Ok(_) | Err(_) => Err(Damage::table(format!(
            "WAL entry {} has an unknown type; run the release that wrote it",
            entry.index.0
        ))),
    }
}

/// Returns an empty action of the kind that the start of a command shows.
fn kind_of(mut prefix: &[u8]) -> Option<Action> {
    loop {
        let (tag, wire_type) = decode_key(&mut prefix).ok()?;
        let mut empty = Vec::new();
        encode_key(tag, wire_type, &mut empty);
        empty.push(0);
        if let Ok(Command { action: Some(action), .. }) = Command::decode(&empty[..]) {
            return Some(action);
        }
        skip_field(wire_type, tag, &mut prefix, DecodeContext::default()).ok()?;
    }
}

pub(super) fn changes_auth(action: &Action) -> bool {
    matches!(action, Action::Auth(auth) if !matches!(auth.change, Some(Change::LogIn(_))))
}

/// Returns the puts in all branches of an action.
pub(super) fn puts_of(action: &Action) -> Vec<&PutRequest> {
    fn in_txn(txn: &TxnRequest) -> Vec<&PutRequest> {
        let operations = txn.success.iter().chain(&txn.failure);
        let puts = operations.flat_map(|operation| match &operation.request {
            Some(Op::RequestPut(put)) => vec![put],
            Some(Op::RequestTxn(nested)) => in_txn(nested),
            Some(Op::RequestRange(_) | Op::RequestDeleteRange(_)) | None => Vec::new(),
        });
        puts.collect()
    }
    if let Action::Put(put) = action {
        return vec![put];
    }
    if let Action::Txn(txn) = action { in_txn(txn) } else { Vec::new() }
}
