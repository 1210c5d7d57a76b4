//! Selects the active mutant at run time, or records mutant coverage.
//!
//! `QUORATE_MUTANT=7` enables mutant 7. `QUORATE_REACHED=file` enables none, and appends a line
//! `<thread> 7` when a thread first reaches mutant 7. Test threads are named after their tests.
//!
//! `instrument.rs` adds this module to the Raft crate in a copy of the workspace.

extern crate std;

use core::cell::Cell;
use std::fs::File;
use std::io::Write as _;
use std::sync::LazyLock;

const NONE: usize = usize::MAX;
const ASKED: usize = usize::MAX - 1;

static CHOSEN: LazyLock<usize> = LazyLock::new(|| {
    let number = std::env::var("QUORATE_MUTANT").ok().and_then(|it| it.parse().ok());
    number.unwrap_or(if REACHED.is_some() { ASKED } else { NONE })
});

static REACHED: LazyLock<Option<File>> = LazyLock::new(|| {
    let file = std::env::var_os("QUORATE_REACHED")?;
    File::options().create(true).append(true).open(file).ok()
});

std::thread_local! {
    // An array, because some tests count allocations.
    static SEEN: [Cell<bool>; crate::MUTANTS] = const { [const { Cell::new(false) }; crate::MUTANTS] };
}

/// Returns whether mutant `number` is enabled.
#[inline]
pub fn is(number: usize) -> bool {
    let chosen = *CHOSEN;
    if chosen == ASKED {
        reached(number);
    }
    chosen == number
}

#[cold]
fn reached(number: usize) {
    // Ignore code that runs during thread teardown.
    let is_new = SEEN.try_with(|seen| !seen[number].replace(true)).unwrap_or_default();
    if let (true, Some(mut file)) = (is_new, REACHED.as_ref()) {
        let thread = std::thread::current();
        let line = std::format!("{} {number}\n", thread.name().unwrap_or_default());
        file.write_all(line.as_bytes()).expect("the file can be written");
    }
}
