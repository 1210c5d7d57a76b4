//! Tunes mimalloc to return unused memory, where that costs little CPU.
//!
//! **Huge pages.** The allocator requests them, and each occupies 2 MiB once any byte is used. That
//! wastes 30 to 40 MiB in a busy member. They are therefore enabled only for a large store, where
//! they cut the CPU cost of a random read by a sixth.
//!
//! **Freed memory** is returned to the kernel immediately, which saves 12 MiB under small requests.
//! With large values or many watchers, faulting it back in would cost a third more CPU, so it is
//! then returned after a delay:
//!
//! ```text
//!            many page faults, or huge pages
//!   at once ---------------------------------> after four seconds
//!           <---------------------------------
//!                  neither, for ten seconds
//! ```
//! The allocator checks that delay only while it is in use. A background thread therefore triggers
//! the purge, or an idle member would keep the memory of its startup or last burst.
//!
//! By default, a delayed purge returns only whole huge pages. Without huge pages, a bulk load would
//! then leave about 10 MiB of smaller gaps forever, so those are returned too.
//!
//! **Pages of idle threads.** A full page has no owner, until the thread that filled it frees a
//! block and reclaims it. Blocks that other threads free there are then held until the owner
//! allocates again. So each thread may reclaim only a few pages.

use std::ffi::c_long;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{env, thread};

use libmimalloc_sys::{
    mi_collect, mi_option_arena_purge_min_size, mi_option_page_max_reclaim, mi_option_purge_delay,
    mi_option_set, mi_option_t, mi_thread_init,
};
use quorate_common::metrics::process::page_faults;
use quorate_common::platform;

/// The store size from which huge pages are enabled.
const LARGE_STORE_BYTES: u64 = 512 << 20;

/// The allocator's default delay, in milliseconds. It keeps freed memory four times as long.
const PURGE_DELAY_MS: c_long = 1000;
/// The smallest range to purge without huge pages, which is the allocator's smallest page.
const MIN_PURGE_KIB: c_long = 64;
/// A thread with more pages than this in a size class reclaims no others.
const MAX_RECLAIMED_PAGES: c_long = 1;
/// How often page faults are counted.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(250);
/// This many page faults per sample cost 5% of a CPU.
const MANY_FAULTS: u64 = 5000;
/// The number of samples for which freed memory is kept after a burst of faults.
const RETENTION_SAMPLES: u32 = 40;

/// Whether huge pages are allowed.
static HUGE_PAGES: AtomicBool = AtomicBool::new(true);
/// Whether the parent process disabled huge pages. If so, they stay disabled.
static DISABLED_BY_PARENT: AtomicBool = AtomicBool::new(false);

/// Disables huge pages before `main`. Otherwise the runtime's early allocations would pin two of
/// them.
// SAFETY: the loader calls what is in this section, with arguments that may be ignored. This needs nothing but
// system calls.
#[cfg_attr(target_os = "linux", unsafe(link_section = ".init_array"))]
#[used]
static BEFORE_MAIN: extern "C" fn() = {
    extern "C" fn forbid() {
        DISABLED_BY_PARENT.store(platform::huge_pages_are_disabled(), Ordering::Relaxed);
        allow_huge_pages(false);
    }
    forbid
};

/// Enables or disables huge pages for future allocations, including those of child processes.
pub(crate) fn allow_huge_pages(allowed: bool) {
    let is_banned = DISABLED_BY_PARENT.load(Ordering::Relaxed);
    let allowed = allowed && !is_banned;
    if HUGE_PAGES.swap(allowed, Ordering::Relaxed) != allowed && !is_banned {
        // This fails if the kernel has no huge pages.
        let _ = platform::disable_huge_pages(!allowed);
    }
}

/// Enables huge pages only if the store is large.
pub(crate) fn choose_pages(store_bytes: u64) {
    allow_huge_pages(store_bytes >= LARGE_STORE_BYTES);
}

/// Starts the thread that returns freed memory to the kernel. It runs until the process exits.
pub(crate) fn return_freed_memory() -> Result<(), String> {
    set_option(mi_option_page_max_reclaim, MAX_RECLAIMED_PAGES);
    let thread = thread::Builder::new().name("allocator".to_owned()).spawn(run);
    thread.map(drop).map_err(|error| format!("cannot start the allocator thread: {error}"))
}

fn run() {
    let has_fixed_delay = env::var_os("MIMALLOC_PURGE_DELAY").is_some();
    let mut faults = Faults::default();
    // SAFETY: any thread may call this. For a thread that has not, `mi_collect` does nothing.
    unsafe { mi_thread_init() };
    loop {
        let has_huge_pages = HUGE_PAGES.load(Ordering::Relaxed);
        set_min_purge_size(has_huge_pages);
        if has_fixed_delay {
            collect(false);
        } else {
            let has_many_faults = page_faults().is_none_or(|total| faults.sample(total));
            keep_freed_memory(has_many_faults || has_huge_pages);
        }
        thread::sleep(SAMPLE_INTERVAL);
    }
}

/// Selects the smallest range that a purge returns. Zero is the default, which splits no huge page.
fn set_min_purge_size(has_huge_pages: bool) {
    set_option(mi_option_arena_purge_min_size, if has_huge_pages { 0 } else { MIN_PURGE_KIB });
}

/// Selects delayed or immediate purging, and purges whatever is due.
fn keep_freed_memory(keeps: bool) {
    set_option(mi_option_purge_delay, PURGE_DELAY_MS); // With no delay, `collect` skips retained memory.
    collect(!keeps);
    if !keeps {
        set_option(mi_option_purge_delay, 0);
    }
}

/// Purges all freed memory, or only memory whose delay has elapsed.
fn collect(all: bool) {
    // SAFETY: any thread may call this at any time.
    unsafe { mi_collect(all) };
}

fn set_option(option: mi_option_t, value: c_long) {
    // SAFETY: options have no lock. In the version that `Cargo.toml` pins, each is an aligned word, and none of its
    // readers depends on what it has read before. Only one thread writes each of them.
    unsafe { mi_option_set(option, value) };
}

/// Detects bursts of page faults.
#[derive(Default)]
struct Faults {
    /// The process's page faults at the last sample.
    total: u64,
    /// The number of samples for which the last burst remains recent.
    remaining_samples: u32,
}

impl Faults {
    /// Records a sample, and returns whether there was a recent burst.
    fn sample(&mut self, total: u64) -> bool {
        let new = total.saturating_sub(std::mem::replace(&mut self.total, total));
        self.remaining_samples = if new >= MANY_FAULTS {
            RETENTION_SAMPLES
        } else {
            self.remaining_samples.saturating_sub(1)
        };
        self.remaining_samples > 0
    }
}

#[cfg(test)]
mod tests {
    use libmimalloc_sys::{mi_option_get, mi_option_get_size};

    use super::*;

    #[test]
    fn keep_freed_memory_sets_the_purge_delay() {
        // SAFETY: no other test sets this option.
        let delay = || unsafe { mi_option_get(mi_option_purge_delay) };
        assert!(delay() == PURGE_DELAY_MS || env::var_os("MIMALLOC_PURGE_DELAY").is_some());
        for (keeps, expected) in [(false, 0), (true, PURGE_DELAY_MS)] {
            keep_freed_memory(keeps);
            assert_eq!(delay(), expected);
        }
    }

    #[test]
    fn a_purge_returns_small_ranges_only_without_huge_pages() {
        for (has_huge_pages, bytes) in [(false, 64 << 10), (true, 0)] {
            set_min_purge_size(has_huge_pages);
            // SAFETY: no other test sets this option.
            assert_eq!(unsafe { mi_option_get_size(mi_option_arena_purge_min_size) }, bytes);
        }
    }

    #[test]
    fn fault_burst_expires_and_small_counts_do_not_accumulate() {
        let (mut faults, mut total) = (Faults::default(), 0);
        let mut sample = |new| {
            total += new;
            faults.sample(total)
        };
        assert!((0..3).all(|_| !sample(MANY_FAULTS - 1)));
        assert!(sample(MANY_FAULTS));
        assert!((1..RETENTION_SAMPLES).all(|_| sample(0)));
        assert!(!sample(0));
    }

    #[test]
    fn new_memory_shows_in_the_page_faults() {
        let before = page_faults().unwrap();
        std::hint::black_box(vec![1_u8; 64 << 20]);
        assert!(page_faults().unwrap() >= before + 32, "even with huge pages");
    }
}
