//! Keeps the allocator from holding memory that the member does not use, where that costs little.
//!
//! **Huge pages.** One takes its 2 MiB as soon as a byte of it is used, and the allocator asks for them. That
//! wastes 30 to 40 MiB of a busy member. It is little beside a large store, in which a read of a random key takes
//! a sixth less CPU with them.
//!
//! **Freed memory** goes back to the kernel at once, which saves 12 MiB under small requests. Large values and
//! many watchers would take a third more CPU, to get the same memory again and again.
//!
//! ```text
//!            many page faults, or huge pages
//!   at once ---------------------------------> after four seconds
//!           <---------------------------------
//!                  neither, for ten seconds
//! ```
//! The allocator only sees that this time is over while it is busy. So a thread reminds it: otherwise a member
//! that rests would keep all that its start or its last burst has taken.
//!
//! **Pages of threads that sleep.** A full page belongs to no thread, until the one that filled it frees something
//! in it and takes it back. What others free there afterwards stays until that thread allocates again. So a thread
//! takes back few pages.
//!
//! Not here: which allocator it is (`main.rs`).

use std::ffi::c_long;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{env, thread};

use libmimalloc_sys::{
    mi_collect, mi_option_page_max_reclaim, mi_option_purge_delay, mi_option_set, mi_option_t,
    mi_thread_init,
};
use quorate_common::metrics::process::page_faults;
use quorate_common::platform;

/// A store of so many bytes is large.
const LARGE: u64 = 512 << 20;

/// The allocator's default delay, in milliseconds. It keeps freed memory four times as long.
const SECOND: c_long = 1000;
/// A thread that has more pages for blocks of one size takes none back.
const OWN_PAGES: c_long = 1;
/// How often page faults are counted.
const LOOK: Duration = Duration::from_millis(250);
/// So many between two looks take a twentieth of a processor.
const MANY_FAULTS: u64 = 5000;
/// For so many looks after that, freed memory is kept.
const KEEPING: u32 = 40;

/// Whether huge pages are allowed.
static HUGE_PAGES: AtomicBool = AtomicBool::new(true);
/// Whether whoever started this process has forbidden them. Then they stay so.
static INHERITS_BAN: AtomicBool = AtomicBool::new(false);

/// Forbids them before `main`: what the runtime allocates until then would take two for good.
// SAFETY: the loader calls what is in this section, with arguments that may be ignored. This needs nothing but
// system calls.
#[cfg_attr(target_os = "linux", unsafe(link_section = ".init_array"))]
#[used]
static BEFORE_MAIN: extern "C" fn() = {
    extern "C" fn forbid() {
        INHERITS_BAN.store(platform::huge_pages_are_disabled(), Ordering::Relaxed);
        allow_huge_pages(false);
    }
    forbid
};

/// Allows or forbids huge pages for what is allocated from now on, also by processes that this one starts.
pub fn allow_huge_pages(allowed: bool) {
    let is_banned = INHERITS_BAN.load(Ordering::Relaxed);
    let allowed = allowed && !is_banned;
    if HUGE_PAGES.swap(allowed, Ordering::Relaxed) != allowed && !is_banned {
        // An error: this kernel has none.
        let _ = platform::disable_huge_pages(!allowed);
    }
}

/// The same by the bytes of the store.
pub fn choose_pages(store: u64) {
    allow_huge_pages(store >= LARGE);
}

/// Starts the thread that has freed memory returned. It ends with the process.
pub fn return_freed_memory() -> Result<(), String> {
    set_option(mi_option_page_max_reclaim, OWN_PAGES);
    let thread = thread::Builder::new().name("allocator".to_owned()).spawn(run);
    thread.map(drop).map_err(|error| format!("cannot start the allocator thread: {error}"))
}

fn run() {
    let is_given = env::var_os("MIMALLOC_PURGE_DELAY").is_some();
    let mut faults = Faults::default();
    // SAFETY: any thread may call this. For a thread that has not, `mi_collect` does nothing.
    unsafe { mi_thread_init() };
    loop {
        if is_given {
            collect(false);
        } else {
            let were_many = page_faults().is_none_or(|total| faults.look(total));
            keep_freed_memory(were_many || HUGE_PAGES.load(Ordering::Relaxed));
        }
        thread::sleep(LOOK);
    }
}

/// From now on freed memory is kept for a while, or not at all. What is due by that is returned.
fn keep_freed_memory(keeps: bool) {
    set_option(mi_option_purge_delay, SECOND); // Without a delay, the allocator does not look at what it has kept.
    collect(!keeps);
    if !keeps {
        set_option(mi_option_purge_delay, 0);
    }
}

/// Returns all freed memory, or what has been kept long enough.
fn collect(all: bool) {
    // SAFETY: any thread may call this at any time.
    unsafe { mi_collect(all) };
}

fn set_option(option: mi_option_t, value: c_long) {
    // SAFETY: options have no lock. In the version that `Cargo.toml` pins, each is an aligned word, and none of its
    // readers depends on what it has read before. Only one thread writes each of them.
    unsafe { mi_option_set(option, value) };
}

/// The page faults of the process.
#[derive(Default)]
struct Faults {
    /// All of them, at the last look.
    total: u64,
    /// For how many more looks they count as many.
    looks: u32,
}

impl Faults {
    /// Returns whether there were many of late.
    fn look(&mut self, total: u64) -> bool {
        let new = total.saturating_sub(std::mem::replace(&mut self.total, total));
        self.looks = if new >= MANY_FAULTS { KEEPING } else { self.looks.saturating_sub(1) };
        self.looks > 0
    }
}

#[cfg(test)]
mod tests {
    use libmimalloc_sys::mi_option_get;

    use super::*;

    #[test]
    fn the_delay_is_a_second_until_it_is_switched() {
        // SAFETY: no other test sets an option.
        let delay = || unsafe { mi_option_get(mi_option_purge_delay) };
        assert!(delay() == SECOND || env::var_os("MIMALLOC_PURGE_DELAY").is_some());
        for (keeps, expected) in [(false, 0), (true, SECOND)] {
            keep_freed_memory(keeps);
            assert_eq!(delay(), expected);
        }
    }

    #[test]
    fn many_faults_count_for_a_while_and_few_do_not_add_up() {
        let (mut faults, mut total) = (Faults::default(), 0);
        let mut look = |new| {
            total += new;
            faults.look(total)
        };
        assert!((0..3).all(|_| !look(MANY_FAULTS - 1)));
        assert!(look(MANY_FAULTS));
        assert!((1..KEEPING).all(|_| look(0)));
        assert!(!look(0));
    }

    #[test]
    fn new_memory_shows_in_the_page_faults() {
        let before = page_faults().unwrap();
        std::hint::black_box(vec![1_u8; 64 << 20]);
        assert!(page_faults().unwrap() >= before + 32, "even with huge pages");
    }
}
