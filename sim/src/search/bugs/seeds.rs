//! The seed that is known to find each bug, so that a hunt need not begin with the first one.
//!
//! A line for each bug: its name and a seed. Once the code that draws plans has changed, a seed stands for
//! another run, which may miss the bug. So a recorded seed is where a hunt begins, and proves nothing
//! by itself.
//!
//! Not here: what runs the seeds (`search/bugs/mod.rs`).

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use quorate_core::planted::Bug;

use super::Hunt;

/// What stands above the lines.
const HEADER: &str = "\
# A seed that finds each planted bug, where `make bugs QUICK=1` begins.
# Written by `make bugs RECORD=1`.
";

/// A seed for each bug that was found.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Seeds(BTreeMap<Bug, u64>);

impl Seeds {
    /// The seed of this bug.
    #[must_use]
    pub fn get(&self, bug: Bug) -> Option<u64> {
        self.0.get(&bug).copied()
    }

    /// Notes what a hunt has shown: a seed that finds its bug, or that none is known.
    pub fn note(&mut self, hunt: &Hunt) {
        match &hunt.caught {
            Some(failure) if hunt.is_good() => self.0.insert(hunt.bug, failure.seed),
            Some(_) | None => self.0.remove(&hunt.bug),
        };
    }
}

impl fmt::Display for Seeds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(HEADER)?;
        self.0.iter().try_for_each(|(bug, seed)| writeln!(f, "{bug} {seed}"))
    }
}

impl FromStr for Seeds {
    type Err = String;

    /// Passes over bugs that are there no more.
    fn from_str(text: &str) -> Result<Self, String> {
        let mut seeds = BTreeMap::new();
        let lines = text.lines().zip(1..).filter(|(line, _)| !line.starts_with('#'));
        for (line, number) in lines {
            let wrong =
                || format!("line {number}: a bug's name and a seed are expected: \"{line}\"");
            let (name, seed) = line.split_once(' ').ok_or_else(wrong)?;
            let seed = seed.parse::<u64>().map_err(|_| wrong())?;
            let known = Bug::ALL.iter().find(|bug| bug.name() == name);
            seeds.extend(known.map(|bug| (*bug, seed)));
        }
        Ok(Self(seeds))
    }
}
