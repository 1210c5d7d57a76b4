//! Counts allocations, for `make counts`. Only builds with debug assertions have it, and what is
//! released has none.
//!
//! The count is on the metrics page (`node/common/src/metrics/process.rs`).

use std::alloc::{GlobalAlloc, Layout};
use std::sync::atomic::Ordering;

use mimalloc::MiMalloc;
use quorate_common::metrics::process::ALLOCATIONS;

#[global_allocator]
static ALLOCATOR: Counted = Counted;

/// The allocator of the released server, counted.
struct Counted;

// SAFETY: every call goes to mimalloc unchanged. Counting takes no memory.
unsafe impl GlobalAlloc for Counted {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        ALLOCATIONS.fetch_add(1, Ordering::Relaxed);
        unsafe { MiMalloc.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        ALLOCATIONS.fetch_add(1, Ordering::Relaxed);
        unsafe { MiMalloc.alloc_zeroed(layout) }
    }

    unsafe fn dealloc(&self, place: *mut u8, layout: Layout) {
        unsafe { MiMalloc.dealloc(place, layout) }
    }

    unsafe fn realloc(&self, place: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        ALLOCATIONS.fetch_add(1, Ordering::Relaxed);
        unsafe { MiMalloc.realloc(place, layout, size) }
    }
}
