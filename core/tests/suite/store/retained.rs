//! Slow readers complete with the records that compaction retains for them, and delay no removal.

use quorate_core::api::etcdserverpb::range_request::SortOrder;
use quorate_core::api::etcdserverpb::{CompactionRequest, RangeRequest};
use quorate_core::api::wire::command::Action;
use quorate_core::random::Random;
use quorate_core::request::RequestOutcome;
use quorate_core::store::{BackupStep, Left, Store, StreamStep, blocking};
use quorate_core::types::ClusterId;
use quorate_testkit::store::cached::{Cached, filled};
use quorate_testkit::store::harness::{all, delete, load, put, span};

use super::streaming::{find, send};

fn compact(cached: &mut Cached) {
    let revision = cached.node.store.revision();
    cached.apply(Action::Compact(CompactionRequest { revision, physical: false }), |_| {});
}

fn sweep(cached: &mut Cached, budget: usize, usable: u64) -> Left {
    let (swept, spill) = cached.node.store.remove_or_retain_compacted(budget, usable);
    spill.run();
    cached.node.image.push(swept.rows);
    cached.evict();
    swept.left
}

/// Overwrites or deletes a few keys, compacts, and removes some of that history.
fn churn(cached: &mut Cached, random: &mut Random) {
    for _ in 0..4 {
        let key = format!("k{:04}", random.below(45));
        let action = match random.below(3) {
            0 => Action::DeleteRange(delete(&key, "")),
            _ => Action::Put(put(&key, &"v".repeat(random.below(200) as usize))),
        };
        cached.apply(action, |_| {});
    }
    compact(cached);
    assert_ne!(sweep(cached, 1 + random.below(40) as usize, u64::MAX), Left::Pinned);
    let restarted = load(&cached.node.disk).unwrap();
    assert_eq!(restarted.size_in_use(), cached.node.store.size_in_use());
}

fn assert_released(cached: &mut Cached) {
    sweep(cached, usize::MAX, u64::MAX);
    let (store, spilled) = (&cached.node.store, cached.backend.spilled.records().len());
    assert_eq!((store.readers(), store.retained_bytes(), spilled), (0, 0, 0));
}

/// Checks that a read returns the same with and without changes between its steps. Each step
/// appends to the output, and returns whether more follow.
fn check_reader<F: FnMut(&Store, &mut Vec<u8>) -> bool>(start: impl Fn(&Store) -> F) {
    let mut retained = 0;
    for seed in 0..10 {
        let (cached, random) = (&mut Cached::new(filled(40, 100), 0, 10), &mut Random::new(seed));
        // The records of another reader must stay invisible.
        let other = cached.node.store.back_up();
        (0..seed).for_each(|_| churn(cached, random));
        let other = (seed % 2 == 0).then_some(other);
        let plain = load(&cached.node.disk).unwrap();
        let (mut expected, mut actual, mut step) = (Vec::new(), Vec::new(), start(&plain));
        while step(&plain, &mut expected) {}
        step = start(&cached.node.store);
        while step(&cached.node.store, &mut actual) {
            churn(cached, random);
        }
        assert!(actual == expected, "seed {seed}");
        retained += if other.is_none() { cached.node.store.retained_bytes() } else { 0 };
        drop((step, other));
        assert_released(cached);
    }
    assert!(retained > 0);
}

#[test]
fn a_snapshot_is_unaffected_by_removal() {
    check_reader(|store| {
        let mut capture = store.capture(ClusterId(1));
        move |store: &Store, out: &mut Vec<u8>| {
            let chunk = blocking(|values| capture.next(store, 400, values));
            out.extend(chunk.bytes);
            !chunk.last
        }
    });
}

#[test]
fn a_backup_is_unaffected_by_removal() {
    check_reader(|store| {
        let mut backup = store.back_up();
        move |store: &Store, out: &mut Vec<u8>| {
            let step = blocking(|values| backup.step(store, 2000, values));
            if let BackupStep::Part(bytes, _) = &step {
                out.extend(bytes);
            }
            matches!(step, BackupStep::Counting | BackupStep::Part(..))
        }
    });
}

#[test]
fn a_streamed_range_is_unaffected_by_removal() {
    let keys_only = RangeRequest { keys_only: true, ..span("k0005", "k0035") };
    for range in &[all(), RangeRequest { limit: 15, ..all() }, keys_only] {
        check_reader(|_| {
            let mut cursor = None;
            move |store: &Store, out: &mut Vec<u8>| loop {
                let page;
                (page, cursor) = match store.stream(range, cursor.take(), 2).unwrap() {
                    StreamStep::More(next) => (None, Some(next)),
                    StreamStep::Page(page, next) => (Some(page.response()), Some(next)),
                    StreamStep::Last(page) => (Some(page.response()), None),
                };
                if let Some(page) = page {
                    out.extend(page.kvs.iter().flat_map(prost::Message::encode_to_vec));
                    out.extend(cursor.is_none().then_some(page.count as u8));
                }
                if !out.is_empty() {
                    break cursor.is_some();
                }
            }
        });
    }
}

#[test]
fn a_range_retains_only_the_versions_that_it_returns() {
    let last = RangeRequest { sort_order: SortOrder::Descend.into(), limit: 10, ..all() };
    // The largest is claimed as a range of keys.
    for (keys, range, returned) in [(40, all(), 40), (40, last, 10), (17_000, all(), 17_000)] {
        let cached = &mut Cached::new(filled(keys, 100), 0, 1000);
        let store = &mut cached.node.store;
        let [first, slow] = [(); 2].map(|()| find(store, &range, |_| true).into_message(None));
        let expected = send(store, first, 1 << 18).unwrap();
        let hot = Action::Put(put("k0039", "hot"));
        for action in [hot.clone(), Action::DeleteRange(delete("k", "l")), hot.clone(), hot] {
            cached.apply(action, |_| {});
        }
        compact(cached);
        assert_eq!(sweep(cached, usize::MAX, 0), Left::Pinned, "a full disk takes no copies");
        assert_eq!(sweep(cached, usize::MAX, u64::MAX), Left::Nothing);
        assert_eq!(cached.backend.spilled.records().len(), returned);
        assert!(cached.node.store.size_in_use() < 100);
        assert!(send(&mut cached.node.store, slow, 1 << 18) == Ok(expected));
        assert_released(cached);
    }
}

#[test]
fn large_previous_values_are_spilled_in_bounded_steps() {
    let cached = &mut Cached::new(filled(100, 60_000), 0, 1000);
    cached.applier.inline_bytes = 1000;
    let mut step = cached.apply(Action::DeleteRange(delete("k", "l")), |_| {});
    let RequestOutcome::Applied(Ok(partial)) = step.effects.answers.remove(0).1 else { panic!() };
    let message = step.omitted_pairs.remove(0).1.into_message(&partial);
    drop(step);
    compact(cached);
    assert_eq!([(); 2].map(|()| sweep(cached, 1000, u64::MAX)), [Left::More, Left::Nothing]);
    assert!(send(&mut cached.node.store, message, 1 << 18).unwrap().len() > 6_000_000);
    assert_released(cached);
}
