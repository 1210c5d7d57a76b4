//! Selects the active bug of a thread. This module exists only in the planted copy, where the tool
//! appends `BUGS`: the name of every bug.

extern crate std;

use core::cell::Cell;

std::thread_local! {
    static ACTIVE: Cell<Option<usize>> = const { Cell::new(None) };
}

/// Whether the bug at this position of `BUGS` is active.
#[inline]
pub fn is_active(bug: usize) -> bool {
    ACTIVE.get() == Some(bug)
}

/// Whether any bug is active.
pub fn is_any_active() -> bool {
    ACTIVE.get().is_some()
}

/// Activates the bug with this name, or else the one that `QUORATE_MISTAKE` names, if any.
pub fn activate(name: Option<&str>) {
    let mistake = std::env::var("QUORATE_MISTAKE").ok();
    let position = |name| {
        let found = BUGS.iter().position(|bug| *bug == name);
        found.unwrap_or_else(|| panic!("sim/bugs has no bug {name}"))
    };
    let name = name.or(mistake.as_deref().filter(|name| !name.is_empty()));
    ACTIVE.set(name.map(position));
}

/// Deactivates the bug until the result is dropped.
pub fn suspend() -> impl Drop {
    struct Resume(Option<usize>);
    impl Drop for Resume {
        fn drop(&mut self) {
            ACTIVE.set(self.0);
        }
    }
    Resume(ACTIVE.take())
}
