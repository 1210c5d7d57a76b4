//! Measures the store's memory per key-value with a counting allocator.
//!
//! A key-value of 276 bytes may use at most 400. Allocations are also counted as mimalloc rounds
//! them: to 16 bytes up to 128, then to quarters of a power of two.

use std::alloc::{GlobalAlloc, Layout, System};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use quorate_core::api::etcdserverpb::PutRequest;
use quorate_core::api::wire::command::Action;
use quorate_core::random::Random;
use quorate_core::store::{Recent, Store};

use crate::store::backend::DiskCopy;
use crate::store::harness::{Node, entry};

/// The global allocator that [`measure`] requires.
pub struct Counting;

static REQUESTED: AtomicUsize = AtomicUsize::new(0);
static ROUNDED: AtomicUsize = AtomicUsize::new(0);

// SAFETY: every call goes to the system allocator unchanged; the counters touch no memory of it.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        REQUESTED.fetch_add(layout.size(), Ordering::Relaxed);
        ROUNDED.fetch_add(rounded(layout.size()), Ordering::Relaxed);
        // SAFETY: the caller keeps the contract of `alloc`.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, at: *mut u8, layout: Layout) {
        REQUESTED.fetch_sub(layout.size(), Ordering::Relaxed);
        ROUNDED.fetch_sub(rounded(layout.size()), Ordering::Relaxed);
        // SAFETY: the caller keeps the contract of `dealloc`.
        unsafe { System.dealloc(at, layout) }
    }
}

fn rounded(size: usize) -> usize {
    let grain = if size <= 128 { 16 } else { size.next_power_of_two() / 8 };
    size.next_multiple_of(grain)
}

/// Returns the bytes per key-value, both as requested and rounded to size classes.
fn bytes_per_kv(count: u64, key: impl Fn(u64) -> String) -> (usize, usize) {
    let before = (REQUESTED.load(Ordering::Relaxed), ROUNDED.load(Ordering::Relaxed));
    let mut store = Store::new();
    for index in 1..=count {
        let value = Bytes::from(vec![index as u8; 256]);
        let put = PutRequest { key: key(index).into(), value, ..Default::default() };
        store.apply(&[entry(index, Some(Action::Put(put)))]);
    }
    expect_eq!(store.keys() as u64, count, "the keys are distinct");
    let after = (REQUESTED.load(Ordering::Relaxed), ROUNDED.load(Ordering::Relaxed));
    let share = |after: usize, before: usize| (after - before) / count as usize;
    (share(after.0, before.0), share(after.1, before.1))
}

/// Checks the memory bound with this many keys. `benches/memory.rs` uses a million.
pub fn measure(count: u64) {
    // A bijection that yields distinct keys in scattered order.
    let scattered = |n: u64| format!("/registry/{:010}", n * 7_368_787 % 4_294_967_291);
    let mut random = Random::new(1);
    let seed = random.below(u64::MAX);
    let noise = move |n: u64| format!("{:020}", (n ^ seed).wrapping_mul(0x9e37_79b9_7f4a_7c15));
    let shapes: [(&str, &dyn Fn(u64) -> String); 4] = [
        ("rising", &|n| format!("/registry/{n:010}")),
        ("falling", &|n| format!("/registry/{:010}", 9_999_999_999 - n)),
        ("scattered", &scattered),
        ("noise", &noise),
    ];
    for (name, key) in shapes {
        let (requested, rounded) = bytes_per_kv(count, key);
        println!("{count} {name} keys: {requested} bytes a pair, {rounded} with rounding");
        assert!(requested <= 385, "{name}: {requested} bytes a pair");
        assert!(rounded <= 400, "{name}: {rounded} bytes a pair with rounding");
    }
    measure_replaced(100_000);
    measure_deleted();
}

/// Checks that evicting an overwritten version frees at least 270 bytes. Only its metadata stays in
/// memory, with one copy of the key for all versions.
fn measure_replaced(changes: u64) {
    let keys = 100;
    let mut node = Node::new();
    let copy = DiskCopy::of(&mut node.store, 100);
    for n in 0..changes {
        node.put(&format!("/registry/{:010}", n % keys), &"x".repeat(256));
    }
    node.flush();
    copy.follow(&node.disk, node.store.revision());
    let before = REQUESTED.load(Ordering::Relaxed);
    while node.store.archive(1000) > 0 {}
    let freed = (before - REQUESTED.load(Ordering::Relaxed)) as u64 / changes;
    assert!(freed >= 270, "{freed} bytes less a pair of 276");
}

/// Checks that large values are evicted once deleted or overwritten, even by a few small records.
fn measure_deleted() {
    let (mut node, copy) = (Node::new(), Arc::new(DiskCopy::default()));
    node.store.archive_in(Arc::clone(&copy) as _, Recent { changes: 1000, bytes: 100_000 });
    let mut archive = |change: &dyn Fn(&mut Node)| {
        change(&mut node);
        node.flush();
        copy.follow(&node.disk, node.store.revision());
        let before = REQUESTED.load(Ordering::Relaxed);
        while node.store.has_to_archive() {
            node.store.archive(10);
        }
        before.saturating_sub(REQUESTED.load(Ordering::Relaxed))
    };
    let fill = |node: &mut Node, len| {
        (0..100).for_each(|n| _ = node.put(&format!("k{n}"), &"x".repeat(len)));
    };
    archive(&|node| fill(node, 10_000));
    let freed = archive(&|node| _ = node.delete("k", "l"));
    assert!(freed >= 900_000, "{freed} bytes less by deletes");
    archive(&|node| fill(node, 10_000));
    let freed = archive(&|node| fill(node, 1));
    assert!(freed >= 800_000, "{freed} bytes less by short values");
}
