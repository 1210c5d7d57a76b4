//! Which of the changes in this copy is made, and who comes by which of them.
//!
//! `QUORATE_MUTANT=7` makes one. `QUORATE_REACHED=file` makes none, and writes a line `who 7` for each that a thread
//! comes by first: tests have threads with their names.
//!
//! This becomes a module of the Raft crate in a copy of the project (`src/weave.rs`).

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
    // An array, since tests count what is allocated.
    static SEEN: [Cell<bool>; crate::MUTANTS] = const { [const { Cell::new(false) }; crate::MUTANTS] };
}

/// Whether it is this one.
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
    // What a thread does while it ends has been seen, or matters to nobody.
    let is_new = SEEN.try_with(|seen| !seen[number].replace(true)).unwrap_or_default();
    if let (true, Some(mut file)) = (is_new, REACHED.as_ref()) {
        let thread = std::thread::current();
        let line = std::format!("{} {number}\n", thread.name().unwrap_or_default());
        file.write_all(line.as_bytes()).expect("the file can be written");
    }
}
