//! The planted bugs, as `build.rs` lists them from `sim/bugs`.
//!
//! Every build knows their names, but only the one that `quorate-bugs` makes contains their code.

use std::cell::Cell;
use std::fmt;
use std::str::FromStr;

use super::violation::Invariant;

/// A planted bug.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Bug(usize);

struct Entry {
    name: &'static str,
    about: &'static str,
    origin: &'static str,
    file: &'static str,
    breaks: &'static [Invariant],
    seed: Option<u64>,
    needs_locks: bool,
    needs_worlds: bool,
    is_mistake: bool,
}

static CATALOG: &[Entry] = include!(concat!(env!("OUT_DIR"), "/bugs.rs"));

thread_local! {
    static ACTIVE: Cell<Option<Bug>> = const { Cell::new(None) };
}

impl Bug {
    /// Returns all bugs, except the wrong solutions to the exercises.
    pub fn all() -> impl Iterator<Item = Self> {
        (0..CATALOG.len()).filter(|index| !CATALOG[*index].is_mistake).map(Self)
    }

    /// Returns the name used in commands and plans.
    #[must_use]
    pub fn name(self) -> &'static str {
        CATALOG[self.0].name
    }

    /// Returns the bug's description.
    #[must_use]
    pub fn about(self) -> &'static str {
        CATALOG[self.0].about
    }

    /// Returns the issues, the paper or the rule that the bug comes from, or an empty string.
    #[must_use]
    pub fn origin(self) -> &'static str {
        CATALOG[self.0].origin
    }

    /// Returns the file that defines the bug, relative to the workspace.
    #[must_use]
    pub fn file(self) -> &'static str {
        CATALOG[self.0].file
    }

    /// Returns a seed that is known to detect the bug.
    #[must_use]
    pub fn seed(self) -> Option<u64> {
        CATALOG[self.0].seed
    }

    fn breaks(self) -> &'static [Invariant] {
        CATALOG[self.0].breaks
    }

    /// Whether this invariant is meant to detect the bug. A detection by another one is luck.
    #[must_use]
    pub fn may_break(self, invariant: Invariant) -> bool {
        self.breaks().is_empty() || self.breaks().contains(&invariant)
    }

    pub(crate) fn needs_locks(self) -> bool {
        CATALOG[self.0].needs_locks
    }

    /// Whether seeds keep their small worlds and lock clients. Without them, the cluster's own
    /// checks must find the bug. A mistake runs with everything, as a student's solution does.
    pub(crate) fn needs_worlds(self) -> bool {
        CATALOG[self.0].needs_worlds || CATALOG[self.0].is_mistake
    }

    /// Makes `bug` the only active one on this thread, in a build that contains the bugs.
    pub fn activate(bug: Option<Self>) {
        ACTIVE.set(bug);
        #[cfg(planted)]
        crate::switch::activate(bug.map(Self::name));
    }

    pub(crate) fn active() -> Option<Self> {
        ACTIVE.get()
    }
}

/// Returns the `BUG=` argument for make with a leading space, or an empty string.
#[must_use]
pub fn bug_variable(planted: Option<Bug>) -> String {
    planted.map_or_else(String::new, |bug| format!(" BUG={bug}"))
}

impl FromStr for Bug {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        CATALOG.iter().position(|entry| entry.name == name).map(Self).ok_or_else(|| {
            let mut names: Vec<&str> = Self::all().map(Self::name).collect();
            names.sort_by_key(|it| (!it.contains(name), strsim::osa_distance(it, name)));
            format!("unknown bug {name}; the closest in sim/bugs are {}", names[..3].join(", "))
        })
    }
}

impl fmt::Display for Bug {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl fmt::Debug for Bug {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
