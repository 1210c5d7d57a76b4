//! Transactions and compaction, compared with the reference model.
//!
//! Two stores apply the same random log. The first removes compacted history incrementally, evicts
//! old versions to its backend, and restarts at random. The second keeps everything in memory.
//! Responses, HashKV and state hashes must not distinguish them from each other or from the model.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::api::etcdserverpb::{CompactionRequest, RangeRequest, RequestOp, TxnRequest};
use quorate_core::api::wire::command::Action;
use quorate_core::api::{RequestError, Response};
use quorate_core::feature::FeatureLevel;
use quorate_core::random::Random;
use quorate_core::request::{MAX_TXN_OPS, TxnKind, check_txn, check_txn_at, txn_kind};
use quorate_core::store::{HashStep, KvHash, Left, Revision, Step, Store, TxnStep};

use crate::backup;
use crate::narration::brief;
use crate::store::backend::DiskCopy;
use crate::store::generator::Draw;
use crate::store::harness::{Node, all, all_events, load, outcome, read, read_in_steps, read_txn};
use crate::store::model::{Change, Model, conflicts, repeats};

/// Both stores, the model, and the request generator.
struct Trial {
    sweeping: Node,
    /// The backend from which the first store reloads history.
    copy: Arc<DiskCopy>,
    lazy: Node,
    model: Model,
    /// The compaction hashes that the first store must remember (KV-39).
    remembered: Vec<KvHash>,
    draw: Draw,
    seen: Seen,
}

/// Coverage counters. Each must be nonzero for some seed.
#[derive(Default, Debug)]
pub struct Seen {
    pub written: usize,
    pub refused: usize,
    pub only_read: usize,
    pub repeating: usize,
    pub compactions: usize,
    pub removed: usize,
    pub restarts_amid_removal: usize,
    pub pinned: usize,
    pub reads_across_compaction: usize,
    pub archived: usize,
    pub history_reads: usize,
    pub keys_changed_twice: usize,
    pub hashes_remembered: usize,
}

/// The number of changes whose previous versions stay in memory.
const RECENT: u64 = 3;

impl Trial {
    fn new(seed: u64, keys: &[&str]) -> Self {
        let keys = keys.iter().map(|key| Bytes::copy_from_slice(key.as_bytes())).collect();
        let draw = Draw { random: Random::new(seed), keys };
        let (mut sweeping, lazy, model) = (Node::new(), Node::named("replica"), Model::new());
        let copy = DiskCopy::of(&mut sweeping.store, RECENT);
        Self { sweeping, copy, lazy, model, remembered: Vec::new(), draw, seen: Seen::default() }
    }

    fn run(&mut self, commands: u64) {
        for _ in 0..commands {
            match self.draw.random.below(20) {
                0..8 => self.txn(),
                8..12 => {
                    let put = self.draw.put();
                    self.act(&Action::Put(put));
                }
                12..15 => {
                    let delete = self.draw.delete();
                    self.act(&Action::DeleteRange(delete));
                }
                15 => self.compact(),
                16 if self.draw.one_in(2) => self.hash_across_compaction(),
                16 if self.draw.one_in(3) => self.txn_across_compaction(),
                16 => self.read_across_compaction(),
                17 if self.draw.one_in(3) => self.restart(),
                18 => self.archive(),
                _ => self.remove_compacted(),
            }
            self.compare();
        }
        self.check_backup();
        while self.sweeping.remove_compacted(7) == Left::More {}
        self.check_retained_rows();
        let changes: BTreeSet<_> = self.model.past.iter().map(|it| (it.0, &it.2)).collect();
        self.seen.keys_changed_twice = self.model.past.len() - changes.len();
    }

    fn act(&mut self, action: &Action) {
        let expected = match action {
            Action::Put(put) => self.model.put(put).map(Response::Put),
            Action::DeleteRange(delete) => Ok(Response::DeleteRange(self.model.delete(delete))),
            Action::Txn(txn) => self.model.txn(txn).map(Response::Txn),
            Action::Compact(compaction) => {
                self.model.compact(compaction.revision).map(Response::Compact)
            }
            other => panic!("{other:?} is not drawn"),
        };
        let before = self.sweeping.store.full_hash();
        let effects = self.sweeping.run(action.clone());
        expect_eq!(outcome(&effects), expected, "the result of {}", brief(&action));
        if !effects.events.is_empty() {
            let (store, revision) = (&self.sweeping.store, self.model.revision);
            let replayed = store.events(revision, revision, usize::MAX, all_events).unwrap();
            expect_eq!(effects.events, replayed.changes, "WA-22: the events of {}", brief(&action));
        }
        expect_eq!(
            self.lazy.execute(action.clone()),
            expected,
            "the lazy store's result of {}",
            brief(&action)
        );
        if expected.is_err() {
            self.seen.refused += 1;
            assert_ne!(self.sweeping.store.full_hash(), before, "the position moved");
        }
    }

    fn txn(&mut self) {
        let mut txn = self.draw.txn(self.model.revision, 2);
        if self.draw.one_in(4) {
            self.draw.add_open_deletes(&mut txn);
        }
        let repeating = [&txn.success, &txn.failure].map(|list| repeats(list, &self.draw.keys));
        let expected =
            if repeating == [false; 2] { Ok(()) } else { Err(RequestError::DuplicateKey) };
        narrate!("validate {}", brief(&txn));
        expect_eq!(check_txn(&txn, MAX_TXN_OPS), expected, "the validation of {}", brief(&txn));
        let is_valid = !conflicts(&txn.success) && !conflicts(&txn.failure);
        let checked = check_txn_at(&txn, MAX_TXN_OPS, FeatureLevel::LATEST);
        expect_eq!(
            checked,
            if is_valid { Ok(()) } else { expected },
            "the validation of {}",
            brief(&txn)
        );
        if !is_valid {
            self.seen.repeating += 1;
        } else if txn_kind(&txn) == TxnKind::Write {
            self.seen.written += 1;
            self.act(&Action::Txn(txn));
        } else {
            self.seen.only_read += 1;
            let expected = self.model.clone().txn(&txn);
            for budget in [1, 2, 5, usize::MAX] {
                for node in [&self.sweeping, &self.lazy] {
                    expect_eq!(
                        read_txn(&node.store, &txn, budget),
                        expected,
                        "in steps of {budget}, the response to {}",
                        brief(&txn)
                    );
                }
            }
        }
    }

    /// Compacts, often at the newest revision or that of a delete.
    fn compact(&mut self) {
        let revision = self.model.revision;
        let below = |draw: &mut Draw| draw.random.below(revision as u64 + 2) as i64 - 1;
        let deletes = self.model.past.iter().rev().filter(|change| change.3.is_none());
        let revision = match self.draw.random.below(4) {
            0 => revision,
            1 => deletes.map(|change| change.0).next().unwrap_or(0),
            _ => below(&mut self.draw),
        };
        let (compacted, current) = (self.model.mark.unwrap_or(-1), self.model.revision);
        let before = KvHash { hash: self.model.hash_kv(revision), revision, compacted, current };
        let is_hashed = revision > 0 && !self.sweeping.store.has_pending_compaction();
        self.act(&Action::Compact(CompactionRequest { revision, physical: false }));
        self.seen.compactions += 1;
        if is_hashed && self.model.mark.is_some_and(|compact_revision| compact_revision > compacted)
        {
            narrate!("hash the compacted history, while the store changes");
            while self.sweeping.store.hash_compaction(2) {
                let put = self.draw.put();
                self.act(&Action::Put(put));
            }
            self.remembered.push(before);
            self.seen.hashes_remembered += 1;
        }
    }

    fn remove_compacted(&mut self) {
        let before = self.sweeping.store.size_in_use();
        let budget = 1 + self.draw.random.below(4) as usize;
        self.sweeping.remove_compacted(budget);
        self.seen.removed += usize::from(self.sweeping.store.size_in_use() < before);
    }

    /// Checks that an incremental read stays at its revision despite concurrent compactions. It may
    /// fail only if the store is replaced by one that has compacted that revision.
    fn read_across_compaction(&mut self) {
        let is_long = |it: &RangeRequest| self.model.range(it).is_ok_and(|found| found.count > 1);
        let mut drawn = (0..10).map(|_| self.draw.range(self.model.revision));
        let request = drawn.find(is_long).unwrap_or_else(all);
        let expected = self.model.range(&request);
        let at = if request.revision > 0 { request.revision } else { self.model.revision };
        narrate!("start an incremental read: {}", brief(&request));
        let mut step = self.sweeping.store.range(&request, None, 1);
        let (mut steps, mut is_replaced) = (0, false);
        while let Ok(Step::More(cursor)) = step {
            steps += 1;
            is_replaced = self.disturb_or_replace(is_replaced);
            step = self.sweeping.store.range(&request, Some(cursor), 1);
        }
        let reply = step.map(|step| match step {
            Step::Done(response) => response,
            Step::More(_) => unreachable!(),
        });
        if !(is_replaced && self.model.mark > Some(at) && reply == Err(RequestError::Compacted)) {
            expect_eq!(reply, expected, "in {steps} steps, the response to {}", brief(&request));
            self.seen.reads_across_compaction += usize::from(steps > 1);
        }
    }

    /// Checks that all ranges of a transaction see the revision at which it began. It may restart
    /// or fail only if the store is replaced by one that has compacted a revision that it needs.
    fn txn_across_compaction(&mut self) {
        let ranges: Vec<_> = (0..3).map(|_| self.draw.range(self.model.revision)).collect();
        let success =
            ranges.into_iter().map(|it| RequestOp { request: Some(Op::RequestRange(it)) });
        let txn = TxnRequest { success: success.collect(), ..TxnRequest::default() };
        let (mut expected, mut cursor) = (vec![self.model.clone().txn(&txn)], None);
        narrate!("start an incremental transaction: {}", brief(&txn));
        let (begun, mut is_replaced) = (self.model.revision, false);
        let response = loop {
            match self.sweeping.store.read_txn(&txn, cursor, 2) {
                Ok(TxnStep::More(more)) => cursor = Some(more),
                Ok(TxnStep::Done(found)) => break Ok(found.response()),
                Err(error) => break Err(error),
            }
            is_replaced = self.disturb_or_replace(is_replaced);
            let restarted = is_replaced.then(|| self.model.clone().txn(&txn));
            expected.extend(
                restarted.filter(|restarted| restarted.is_err() || self.model.mark > Some(begun)),
            );
        };
        if !expected.contains(&response) {
            expect_eq!(response, expected[0], "in steps, the response to {}", brief(&txn));
        }
    }

    /// Checks that an incremental HashKV reflects the state at its start.
    fn hash_across_compaction(&mut self) {
        let (current, compacted) = (self.model.revision, self.model.mark.unwrap_or(-1));
        let hash = self.model.hash_kv(current);
        narrate!("start an incremental HashKV at revision {current}");
        let mut step = self.sweeping.store.hash_kv(0, None, 1);
        let mut is_replaced = false;
        while let Ok(HashStep::More(cursor)) = step {
            is_replaced = self.disturb_or_replace(is_replaced);
            step = self.sweeping.store.hash_kv(0, Some(cursor), 1);
        }
        let Ok(HashStep::Done(found)) = step else {
            let lacks_history = is_replaced && self.model.mark > Some(compacted);
            assert!(lacks_history, "it was begun in time: {step:?}");
            return expect_eq!(step.err(), Some(RequestError::Compacted), "the error of HashKV");
        };
        expect_eq!(
            found,
            KvHash { hash, revision: current, compacted, current },
            "the result of HashKV"
        );
    }

    /// Changes or replaces the store, and returns whether it has been replaced since the read
    /// began. Like an installed snapshot, the replacement knows of no readers, and may lack any
    /// part of the history.
    fn disturb_or_replace(&mut self, is_replaced: bool) -> bool {
        if !self.draw.one_in(6) {
            self.disturb();
            return is_replaced;
        }
        let put = self.draw.put();
        self.act(&Action::Put(put));
        self.compact();
        self.restart();
        while self.sweeping.remove_compacted(7) == Left::More {}
        true
    }

    fn disturb(&mut self) {
        let put = self.draw.put();
        self.act(&Action::Put(put));
        let delete = self.draw.delete();
        self.act(&Action::DeleteRange(delete));
        let revision = self.model.revision;
        self.act(&Action::Compact(CompactionRequest { revision, physical: false }));
        for _ in 0..3 {
            self.seen.pinned += usize::from(self.sweeping.remove_compacted(9) == Left::Pinned);
        }
    }

    fn restart(&mut self) {
        self.sweeping.flush();
        self.seen.restarts_amid_removal +=
            usize::from(self.sweeping.store.has_pending_compaction());
        let loaded = load(&self.sweeping.disk).unwrap();
        expect_eq!(
            loaded.position_row(),
            self.sweeping.store.position_row(),
            "the position row after a reload"
        );
        expect_eq!(
            loaded.size_in_use(),
            self.sweeping.store.size_in_use(),
            "the size in use after a reload"
        );
        self.sweeping.store = loaded;
        self.remembered.clear();
        self.seen.history_reads += self.copy.reads.load(Ordering::Relaxed);
        self.copy = DiskCopy::of(&mut self.sweeping.store, RECENT);
    }

    /// Evicts old versions. A store must keep those that it does not yet know to be in the backend.
    fn archive(&mut self) {
        let disk_is_known = self.draw.one_in(2);
        self.sweeping.flush();
        if disk_is_known {
            self.copy.follow(&self.sweeping.disk, self.sweeping.store.revision());
        }
        let budget = 1 + self.draw.random.below(9) as usize;
        narrate!("evict old values from memory, with budget {budget}");
        self.seen.archived += self.sweeping.store.archive(budget);
    }

    fn compare(&mut self) {
        let (one, other, model) = (&self.sweeping.store, &self.lazy.store, &self.model);
        expect_eq!(one.state_hash(), other.state_hash(), "the state hashes of two stores");
        expect_eq!(one.full_hash(), other.full_hash(), "the full hashes of two stores");
        expect_eq!(
            (one.revision(), one.keys()),
            (model.revision, model.at(model.revision).len()),
            "the revision and key count"
        );
        for (age, hash) in self.remembered.iter().rev().enumerate() {
            let expected = (age < 10).then_some(KvHash { current: model.revision, ..*hash });
            expect_eq!(one.compaction_hash(hash.revision), expected, "the hash of the compaction");
        }
        let request = self.draw.range(model.revision);
        let expected = model.range(&request);
        narrate!("  check {}", brief(&request));
        expect_eq!(read(one, &request), expected, "the response to {}", brief(&request));
        expect_eq!(
            read_in_steps(other, &request, 2),
            expected,
            "in steps, the response to {}",
            brief(&request)
        );
        let from = self.draw.random.below(model.revision as u64 + 3) as i64;
        let budget = 1 + self.draw.random.below(4) as usize;
        narrate!("  check events and HashKV for revision {from}");
        for store in [one, other] {
            check_events(store, model, from, budget);
            check_hash(store, model, from, budget);
        }
    }

    fn check_backup(&self) {
        narrate!("restore a backup, and restart from it");
        let restored = backup::restore(backup::full_backup(&self.sweeping.store), None).unwrap();
        let (restored, from) = (backup::loaded(&restored), self.model.mark.unwrap_or(0));
        check_events(&restored, &self.model, from, 3);
        check_hash(&restored, &self.model, 0, 3);
    }

    fn check_retained_rows(&mut self) {
        let key = |change: &&Change| (change.0, change.1);
        let expected: Vec<(i64, u64)> = self.model.settled().iter().map(key).collect();
        self.sweeping.flush();
        let records = self.sweeping.disk.keys().filter(|key| key[0] == b'k');
        let found: Vec<(i64, u64)> = records.map(|key| revision_of(key)).collect();
        expect_eq!(found, expected, "what stays at {:?}", self.model.mark);
    }
}

fn revision_of(key: &[u8]) -> (i64, u64) {
    let word = |at: usize| u64::from_be_bytes(key[at..at + 8].try_into().unwrap());
    (word(1) as i64, word(9))
}

fn check_events(store: &Store, model: &Model, from: i64, budget: usize) {
    let compact_revision = model.mark.unwrap_or(0);
    if from < compact_revision {
        expect_eq!(
            store.events(from, i64::MAX, budget, all_events),
            Err(RequestError::Compacted),
            "the events of a compacted revision"
        );
        return;
    }
    let to = model.revision - 1;
    let mut next = Some(Revision { main: from, sub: 0 });
    let mut actual = Vec::new();
    while let Some(start) = next {
        expect_eq!(start.sub, 0, "a revision was split");
        let step = store.events(start.main, to, budget, all_events).unwrap();
        let mains = step.changes.iter().map(|change| change.at.main);
        let mains: BTreeSet<i64> = mains.collect();
        assert!(
            step.changes.len() < budget + 16 || mains.len() == 1,
            "a step returns {} events; expected about {budget}",
            step.changes.len()
        );
        actual.extend(step.changes);
        next = step.next;
    }
    let expected: Vec<_> = model.past.iter().filter(|it| (from..=to).contains(&it.0)).collect();
    expect_eq!(actual.len(), expected.len(), "the number of events");
    for (actual, (main, sub, key, entry)) in actual.iter().zip(expected) {
        expect_eq!(
            (actual.at.main, u64::from(actual.at.sub)),
            (*main, *sub),
            "an event's revision"
        );
        expect_eq!(actual.record.key(), key.as_ref(), "an event's key");
        let before = model.at(main - 1).get(key).map(|kv| (*kv).clone());
        let before = before
            .filter(|_| *main > compact_revision && entry.as_ref().is_none_or(|it| it.version > 1));
        expect_eq!(
            actual.previous.as_ref().map(|record| record.key_value()),
            before,
            "an event's prev_kv"
        );
        let kv = entry.as_ref().map_or(0, |entry| entry.version);
        expect_eq!(actual.record.key_value().version, kv, "an event's version");
    }
}

fn check_hash(store: &Store, model: &Model, revision: i64, budget: usize) {
    let mut cursor = None;
    let found = loop {
        match store.hash_kv(revision, cursor.take(), budget) {
            Ok(HashStep::Done(hash)) => break Ok(hash),
            Ok(HashStep::More(more)) => cursor = Some(more),
            Err(error) => break Err(error),
        }
    };
    let at = if revision == 0 { model.revision } else { revision };
    let expected = if revision > model.revision {
        Err(RequestError::FutureRevision)
    } else if model.mark.is_some_and(|compact_revision| at < compact_revision) {
        Err(RequestError::Compacted)
    } else {
        let (compacted, current) = (model.mark.unwrap_or(-1), model.revision);
        Ok(KvHash { hash: model.hash_kv(at), revision: at, compacted, current })
    };
    expect_eq!(found, expected, "HashKV at revision {revision}");
}

/// Runs a random history on a few keys.
pub fn run(seed: u64, commands: u64) -> Seen {
    let mut trial = Trial::new(seed, &["a", "aa", "b", "c", "d/e"]);
    trial.run(commands);
    trial.seen
}
