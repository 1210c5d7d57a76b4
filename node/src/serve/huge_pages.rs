//! Whether the kernel may give this process huge pages.
//!
//! A huge page takes its 2 MiB as soon as a byte of it is used, and the allocator asks for them. That wastes
//! 30 to 40 MiB of a busy member. It is little beside a large store, in which a read of a random key takes a sixth less
//! CPU with them.

use std::sync::atomic::{AtomicBool, Ordering};

use rustix::thread::disable_transparent_huge_pages;

/// A store of so many bytes is large.
const LARGE: u64 = 512 << 20;

/// Whether they are allowed. They are when a process begins.
static ALLOWED: AtomicBool = AtomicBool::new(true);

/// Allows or forbids them for what is allocated from now on, by the bytes of the store.
pub fn follow(store: u64) {
    let allowed = store >= LARGE;
    if ALLOWED.swap(allowed, Ordering::Relaxed) != allowed {
        // An error: this kernel has none.
        let _ = disable_transparent_huge_pages(!allowed);
    }
}
