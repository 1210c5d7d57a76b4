//! The recorded seed of each bug, at which a search for it begins.
//!
//! Seeds are `seed` lines in the `.bugs` files, unless `--seeds` names a list of names and seeds.
//! When the generator changes, a recorded seed may no longer find its bug, so it proves nothing.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use super::Hunt;
use crate::base::bug::Bug;

/// The header of a seeds file.
const HEADER: &str = "\
# A seed that finds each planted bug, where `make bugs QUICK=1` begins.
# Written by `make bugs RECORD=1`.
";

/// A seed for each bug that was found.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Seeds(BTreeMap<Bug, u64>);

/// Returns the text of a `.bugs` file, with `seed` as the recorded seed of `bug`.
#[must_use]
pub fn with_recorded_seed(text: &str, bug: Bug, seed: Option<u64>) -> String {
    let (mut updated, mut current, mut is_described) = (String::new(), None, false);
    let newline = if text.contains("\r\n") { "\r\n" } else { "\n" };
    for line in text.split_inclusive('\n') {
        match line.trim_end().split_once(' ') {
            Some(("bug" | "mistake", name)) => current = Some(name),
            _ if current != Some(bug.name()) => {}
            Some(("seed", _)) => continue,
            Some(("about", _)) => is_described = true,
            Some(("in" | "always" | "after", _)) if is_described => {
                is_described = false;
                updated.extend(seed.map(|seed| format!("seed {seed}{newline}")));
            }
            _ => {}
        }
        updated += line;
    }
    updated
}

impl Seeds {
    /// The seeds in the `.bugs` files.
    #[must_use]
    pub fn recorded() -> Self {
        Self(Bug::all().filter_map(|bug| Some((bug, bug.seed()?))).collect())
    }

    /// The seed of this bug.
    #[must_use]
    pub fn get(&self, bug: Bug) -> Option<u64> {
        self.0.get(&bug).copied()
    }

    /// Records the seed that found a hunt's bug, or forgets the old seed if none did.
    pub fn note(&mut self, hunt: &Hunt) {
        match &hunt.caught {
            Some(failure) if hunt.found_by_expected_invariant() => {
                self.0.insert(hunt.bug, failure.seed)
            }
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

    /// Skips bugs that no longer exist.
    fn from_str(text: &str) -> Result<Self, String> {
        let mut seeds = BTreeMap::new();
        let lines = text.lines().zip(1..).filter(|(line, _)| !line.starts_with('#'));
        for (line, number) in lines {
            let wrong =
                || format!("line {number}: a bug's name and a seed are expected: \"{line}\"");
            let (name, seed) = line.split_once(' ').ok_or_else(wrong)?;
            let seed = seed.parse::<u64>().map_err(|_| wrong())?;
            seeds.extend(name.parse::<Bug>().map(|bug| (bug, seed)));
        }
        Ok(Self(seeds))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recording_changes_only_the_seed_of_that_bug() {
        let file = |seed| {
            format!(
                "bug commit-older-term\nabout A.\n{seed}in raft f\nin raft g\nbug other\nabout B.\nseed 1\nin raft f\n"
            )
        };
        let bug = "commit-older-term".parse().unwrap();
        for before in ["", "seed 2\n"] {
            assert_eq!(with_recorded_seed(&file(before), bug, Some(7)), file("seed 7\n"));
            assert_eq!(with_recorded_seed(&file(before), bug, None), file(""));
        }
    }
}
