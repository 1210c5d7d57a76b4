//! Parses the list of equivalent mutants, which are known not to change behavior.
//!
//! ```text
//!   core/raft/src/log.rs
//!   -        if index < self.first {       as the report prints it
//!   +        if index <= self.first {
//!   The first entry is .. (the reason, until an empty line)
//! ```
//! Entries whose lines no longer exist in the core are reported as stale.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// A mutant as a diff, with `-` for the original lines and `+` for the mutated ones.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Difference {
    pub file: PathBuf,
    /// Trimmed, so that reindenting does not invalidate an entry.
    lines: Vec<(char, String)>,
}

/// The equivalent mutants, each with its justification.
pub(crate) struct Equivalents(BTreeMap<Difference, String>);

impl Difference {
    /// Parses the lines that start with `-` or `+`.
    pub(crate) fn new(file: &Path, marked: &str) -> Self {
        let lines = marked.lines().filter_map(|line| {
            let mark = line.chars().next().filter(|mark| "-+".contains(*mark))?;
            Some((mark, line[1..].trim().to_owned()))
        });
        Self { file: file.to_owned(), lines: lines.collect() }
    }

    fn is_in(&self, source: &str) -> bool {
        let old: Vec<_> = self.lines.iter().filter(|(mark, _)| *mark == '-').collect();
        let lines: Vec<_> = source.lines().map(str::trim).collect();
        lines.windows(old.len().max(1)).any(|here| here.iter().eq(old.iter().map(|(_, it)| it)))
    }
}

impl Equivalents {
    /// Parses entries separated by blank lines. Lines that start with `#` are comments.
    pub(crate) fn read(text: &str) -> Self {
        let text: Vec<_> = text.lines().filter(|line| !line.starts_with('#')).collect();
        let entries = text.split(|line| line.trim().is_empty()).filter(|entry| !entry.is_empty());
        Self(
            entries
                .map(|entry| {
                    let is_marked = |line: &&&str| line.starts_with(['-', '+']);
                    let marked: Vec<_> = entry[1..].iter().filter(is_marked).copied().collect();
                    let reason: Vec<_> =
                        entry[1..].iter().filter(|it| !is_marked(it)).copied().collect();
                    (Difference::new(Path::new(entry[0]), &marked.join("\n")), reason.join("\n"))
                })
                .collect(),
        )
    }

    /// Returns why a mutant is equivalent, if it is listed.
    pub(crate) fn reason(&self, difference: &Difference) -> Option<&str> {
        self.0.get(difference).map(String::as_str)
    }

    /// Returns the entries whose original lines no longer exist.
    pub(crate) fn stale_entries(&self, sources: &BTreeMap<PathBuf, String>) -> Vec<&Difference> {
        let is_there = |it: &&Difference| sources.get(&it.file).is_some_and(|text| it.is_in(text));
        self.0.keys().filter(|it| !is_there(it)).collect()
    }
}

impl std::fmt::Display for Difference {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}", self.file.display())?;
        self.lines.iter().try_for_each(|(mark, line)| write!(f, "\n{mark} {line}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str =
        "# A remark.\n\ncore/a.rs\n-  if a < b {\n+  if a <= b {\nThey are never equal.\n";

    #[test]
    fn a_reason_is_found_by_the_changed_lines() {
        let known = Equivalents::read(TEXT);
        let same = Difference::new(Path::new("core/a.rs"), "-if a < b {\n+if a <= b {\n");
        let other = Difference::new(Path::new("core/a.rs"), "-if a < b {\n+if true {\n");
        assert_eq!(known.reason(&same), Some("They are never equal."));
        assert_eq!(known.reason(&other), None);
    }

    #[test]
    fn stale_entry_is_reported() {
        let known = Equivalents::read(TEXT);
        let gone = |source: &str| {
            let sources = BTreeMap::from([(PathBuf::from("core/a.rs"), source.to_owned())]);
            known.stale_entries(&sources).len()
        };
        assert_eq!(gone("fn f() {\n    if a < b {\n    }\n}"), 0);
        assert_eq!(gone("fn f() {\n    if b > a {\n    }\n}"), 1);
    }
}
