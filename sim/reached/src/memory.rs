//! An allocator that counts what each thread has in use.
//!
//! ```no_run
//! #[global_allocator]
//! static ALLOCATOR: quorate_reached::Memory = quorate_reached::Memory::SYSTEM;
//! ```
//! Not here: memory that one thread takes and another one gives back. It counts with both.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

thread_local! {
    static IN_USE: Cell<isize> = const { Cell::new(0) };
    static MOST: Cell<isize> = const { Cell::new(0) };
}

/// An allocator, counted.
#[derive(Debug)]
pub struct Memory<A = System>(pub A);

impl Memory {
    /// That of the system.
    pub const SYSTEM: Self = Self(System);
}

/// Runs something, and returns with its result how many bytes it had in use at most.
pub(crate) fn during<T>(run: impl FnOnce() -> T) -> (usize, T) {
    let before = IN_USE.get();
    MOST.set(before);
    let result = run();
    (usize::try_from(MOST.get() - before).unwrap_or(0), result)
}

fn count(taken: usize, returned: usize) {
    // A thread that ends may still return memory, and is not counted any more.
    let _ = IN_USE.try_with(|in_use| {
        in_use.set(in_use.get().wrapping_add_unsigned(taken).wrapping_sub_unsigned(returned));
        let _ = MOST.try_with(|most| most.set(most.get().max(in_use.get())));
    });
}

// SAFETY: all is left to the allocator. Counting takes no memory: the cells are constants that
// nothing has to drop.
unsafe impl<A: GlobalAlloc> GlobalAlloc for Memory<A> {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout.size(), 0);
        unsafe { self.0.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        count(layout.size(), 0);
        unsafe { self.0.alloc_zeroed(layout) }
    }

    unsafe fn dealloc(&self, place: *mut u8, layout: Layout) {
        count(0, layout.size());
        unsafe { self.0.dealloc(place, layout) }
    }

    unsafe fn realloc(&self, place: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        count(size, layout.size());
        unsafe { self.0.realloc(place, layout, size) }
    }
}
