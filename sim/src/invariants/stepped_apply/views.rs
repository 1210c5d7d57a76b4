//! Reads a store with a suspended entry in every way, and compares it with one that has not
//! started that entry.

use bytes::Bytes;
use quorate_core::api::etcdserverpb::{RangeRequest, RangeResponse};
use quorate_core::store::{BackupStep, Detail, Step, Store, blocking};

use super::effects::Event;
use super::same;
use crate::base::keyed_rng::{KeyedRng, fold};
use crate::cluster::CLUSTER;
use crate::cluster::backups::Content;

/// Compares what is cheap enough to read after every step.
pub(crate) fn compare_position(stepped: &Store, plain: &Store) -> Result<(), String> {
    same("shows revision", [stepped.revision()], [plain.revision()])?;
    same("counts its keys as", [stepped.keys()], [plain.keys()])?;
    same("counts its bytes as", [stepped.size_in_use()], [plain.size_in_use()])?;
    same("has feature level", [stepped.feature_level()], [plain.feature_level()])?;
    same("has the rolling hash", [stepped.state_hash()], [plain.state_hash()])
}

/// Compares the leases, and the result of one kind of read.
pub(crate) fn compare(stepped: &Store, plain: &Store, rng: KeyedRng) -> Result<(), String> {
    same("attaches to a lease", attached(stepped), attached(plain))?;
    match rng.named("view").below(10) {
        0 => same("has the full hash", [stepped.full_hash()], [plain.full_hash()]),
        1 => same("has the content", Content::of(stepped), Content::of(plain)),
        2 => same("made a snapshot with size and hash", [snapshot(stepped)], [snapshot(plain)]),
        3 => same("made a backup with size and hash", [backup(stepped)], [backup(plain)]),
        4 => {
            let events = |store: &Store| {
                let all = |_, _: &[u8]| Some(Detail::WithPrevious);
                let events = store.events(store.revision(), i64::MAX, usize::MAX, all);
                events.expect("the current revision is readable").changes.into_iter().map(Event)
            };
            same("gave watchers", events(stepped), events(plain))
        }
        _ => {
            let (actual, expected) = (range(stepped, rng), range(plain, rng));
            same("returned", &actual.kvs, &expected.kvs)?;
            same("returned the count", [actual.count], [expected.count])
        }
    }
}

fn attached(store: &Store) -> impl Iterator<Item = (i64, Bytes)> {
    let ids = store.leases().map(|(id, _)| id);
    ids.flat_map(|id| store.keys_of(id).map(move |key| (id.0, Bytes::copy_from_slice(key))))
}

fn range(store: &Store, rng: KeyedRng) -> RangeResponse {
    let request = RangeRequest {
        key: vec![0].into(),
        range_end: vec![0].into(),
        limit: rng.named("limit").below(2).cast_signed(),
        keys_only: rng.named("keys only").below(3) == 0,
        count_only: rng.named("count only").below(4) == 0,
        ..RangeRequest::default()
    };
    match store.range(&request, None, usize::MAX) {
        Ok(Step::Done(response)) => response,
        other => panic!("a range without a step limit returned {other:?}"),
    }
}

fn snapshot(store: &Store) -> (usize, u64) {
    let file = blocking(|values| store.capture(CLUSTER).next(store, usize::MAX, values)).bytes;
    (file.len(), fold(&file))
}

fn backup(store: &Store) -> (usize, u64) {
    let (mut backup, mut file) = (store.back_up(), Vec::new());
    loop {
        match blocking(|values| backup.step(store, usize::MAX, values)) {
            BackupStep::Counting => {}
            BackupStep::Part(part, _) => file.extend(part),
            BackupStep::Done | BackupStep::Replaced => return (file.len(), fold(&file)),
        }
    }
}
