//! The cost of historical reads, in budgeted steps and in records read from the backend.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use quorate_core::api::etcdserverpb::RangeRequest;
use quorate_core::store::{Detail, HashStep, Loader, Recent, Step, Store, StreamStep};
use quorate_testkit::store::backend::DiskCopy;
use quorate_testkit::store::harness::{Node, all, load_with, read, span};

const KEYS: i64 = 20_000;
const BUDGET: usize = 50;

fn key(number: i64) -> String {
    format!("k{number:05}")
}

/// Returns a store, and a revision after which a few keys were added, overwritten and deleted.
fn with_scattered_changes() -> (Node, i64) {
    let mut node = Node::new();
    (0..KEYS).for_each(|number| _ = node.put(&key(number), "v"));
    let old_revision = node.store.revision();
    node.put("k03000 and a half", "v");
    node.put(&key(9000), "w");
    node.delete(&key(15_000), &key(15_003));
    (node, old_revision)
}

#[test]
fn a_page_at_an_older_revision_visits_only_the_leaves_that_have_changed_since() {
    let (mut node, old_revision) = with_scattered_changes();
    let page = RangeRequest { limit: 10, revision: old_revision, ..span(&key(100), &key(19_000)) };
    let (mut cursor, mut steps) = (None, 0);
    let found = loop {
        match node.store.range(&page, cursor, BUDGET).unwrap() {
            Step::Done(found) => break found,
            Step::More(more) => cursor = Some(more),
        }
        steps += 1;
        // Writes between steps must not affect the count, on either side of the cursor.
        node.delete(&key(200 + steps), "");
        node.put(&format!("k18000/{steps}"), "v");
        assert!(steps < 20, "all keys are visited");
    };
    assert_eq!((found.kvs.len(), found.more, found.count), (10, true, 18_900));
    assert!(steps > 3, "{steps} steps do not keep to the budget");
}

#[test]
fn a_streamed_range_at_an_older_revision_visits_only_changed_leaves() {
    let (node, old_revision) = with_scattered_changes();
    let page = RangeRequest { limit: 10, revision: old_revision, ..all() };
    let mut cursor = None;
    for _ in 0..20 {
        match node.store.stream(&page, cursor, BUDGET).unwrap() {
            StreamStep::Page(_, more) | StreamStep::More(more) => cursor = Some(more),
            StreamStep::Last(found) => return assert_eq!(found.response().count, KEYS),
        }
    }
    panic!("all keys are visited");
}

#[test]
fn an_event_step_reads_about_one_kib_per_unit_of_budget() {
    let mut node = Node::new();
    (0..100).for_each(|_| _ = node.put("k", &"v".repeat(10_000)));
    let read = |detail| node.store.events(10, i64::MAX, BUDGET, |_, _| Some(detail)).unwrap();
    let steps = [Detail::Alone, Detail::WithPrevious].map(|detail| read(detail).changes.len());
    assert_eq!(steps, [5, 3]);
}

/// Returns a restarted store, its backend, and a revision after which 20 values of 10 kB were
/// overwritten.
fn restarted() -> (Store, Arc<DiskCopy>, i64) {
    let mut node = Node::new();
    (0..20).for_each(|number| _ = node.put(&key(number), &"v".repeat(10_000)));
    let old_revision = node.store.revision();
    (0..40).for_each(|number| _ = node.put(&key(number), "w"));
    node.flush();
    let loader = Loader::new().caching(Recent { changes: 10, bytes: u64::MAX }, 1 << 30);
    let mut store = load_with(loader, &node.disk).unwrap();
    let copy = DiskCopy::of(&mut store, 10);
    copy.follow(&node.disk, store.revision());
    (store, copy, old_revision)
}

#[test]
fn startup_leaves_overwritten_values_on_disk() {
    let (store, copy, old_revision) = restarted();
    let old = read(&store, &RangeRequest { revision: old_revision, ..all() }).unwrap();
    assert_eq!(old.kvs.iter().map(|kv| kv.value.len()).collect::<Vec<_>>(), [10_000; 20]);
    assert_eq!(copy.records.load(Ordering::Relaxed), 20);
}

#[test]
fn startup_leaves_recently_deleted_large_values_on_disk() {
    let mut node = Node::new();
    (0..20).for_each(|number| _ = node.put(&key(number), &"v".repeat(10_000)));
    let old_revision = node.store.revision();
    node.delete("k", "l");
    node.flush();
    let loader = Loader::new().caching(Recent { changes: 1000, bytes: 100_000 }, 1 << 30);
    let mut store = load_with(loader, &node.disk).unwrap();
    let copy = DiskCopy::of(&mut store, 1000);
    copy.follow(&node.disk, store.revision());
    read(&store, &RangeRequest { revision: old_revision, ..all() }).unwrap();
    assert!(copy.records.load(Ordering::Relaxed) >= 10);
}

#[test]
fn each_step_reads_or_hashes_only_a_few_large_values() {
    let (store, copy, old_revision) = restarted();
    let keys = RangeRequest { revision: old_revision, keys_only: true, ..all() };
    assert!(matches!(store.range_records(&keys, None, BUDGET), Ok(Step::More(_))));
    assert_eq!(copy.records.swap(0, Ordering::Relaxed), 5);
    assert!(store.stream(&keys, None, BUDGET).is_ok());
    assert_eq!(copy.records.swap(0, Ordering::Relaxed), 5);
    assert!(matches!(store.hash_kv(old_revision, None, BUDGET), Ok(HashStep::More(_))));
}
