//! An allocator that tracks the memory usage of each thread.
//!
//! ```no_run
//! #[global_allocator]
//! static ALLOCATOR: quorate_fuzz::Memory = quorate_fuzz::Memory::SYSTEM;
//! ```
//! Memory that one thread allocates and another frees skews the counts of both.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

thread_local! {
    static IN_USE: Cell<isize> = const { Cell::new(0) };
    static PEAK: Cell<isize> = const { Cell::new(0) };
}

/// Wraps an allocator to count the bytes in use.
#[derive(Debug)]
pub struct Memory<A = System>(pub A);

impl Memory {
    /// Wraps the system allocator.
    pub const SYSTEM: Self = Self(System);
}

/// Runs `run`, and returns its peak additional memory in bytes and its result.
pub(crate) fn measure_peak<T>(run: impl FnOnce() -> T) -> (usize, T) {
    let before = IN_USE.get();
    PEAK.set(before);
    let result = run();
    (usize::try_from(PEAK.get() - before).unwrap_or(0), result)
}

fn count(allocated: usize, freed: usize) {
    // An exiting thread may still free memory, which is no longer counted.
    let _ = IN_USE.try_with(|in_use| {
        in_use.set(in_use.get().wrapping_add_unsigned(allocated).wrapping_sub_unsigned(freed));
        let _ = PEAK.try_with(|peak| peak.set(peak.get().max(in_use.get())));
    });
}

// SAFETY: every call is forwarded to the inner allocator. Counting does not allocate: the cells are
// const-initialized and have no destructors.
unsafe impl<A: GlobalAlloc> GlobalAlloc for Memory<A> {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout.size(), 0);
        unsafe { self.0.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        count(layout.size(), 0);
        unsafe { self.0.alloc_zeroed(layout) }
    }

    unsafe fn dealloc(&self, ptr: *mut u8, layout: Layout) {
        count(0, layout.size());
        unsafe { self.0.dealloc(ptr, layout) }
    }

    unsafe fn realloc(&self, ptr: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        count(size, layout.size());
        unsafe { self.0.realloc(ptr, layout, size) }
    }
}
