//! The names of the engines, which are in `run/engine/`.

use std::fmt;
use std::str::FromStr;

/// The scheduler that decides when each event runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Engine {
    /// A plain ordered event queue. This is the faster engine.
    Raw,
    /// The madsim runtime: a task per actor, on virtual time.
    Madsim,
}

impl Engine {
    /// All engines.
    pub const ALL: [Self; 2] = [Self::Raw, Self::Madsim];

    /// Returns its name on the command line.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Raw => "raw",
            Self::Madsim => "madsim",
        }
    }

    /// Whether this build includes the engine.
    #[must_use]
    pub const fn is_built(self) -> bool {
        match self {
            Self::Raw => true,
            Self::Madsim => cfg!(madsim),
        }
    }
}

impl fmt::Display for Engine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Engine {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let found = Self::ALL.into_iter().find(|engine| engine.name() == name);
        found.ok_or_else(|| format!("unknown engine {name}; expected raw or madsim"))
    }
}
