//! Finds the lines that differ from an earlier commit.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::draw::Mutant;
use crate::{FatalError, run};

/// The added or changed lines of each file in the working tree, counted from 1.
pub(crate) struct Changes(BTreeMap<PathBuf, Vec<Range<usize>>>);

impl Changes {
    pub(crate) fn since(commit: &str, workspace: &Path) -> Result<Self, FatalError> {
        let mut git = Command::new("git");
        git.current_dir(workspace).args(["diff", "--unified=0", "--find-renames", "--no-prefix"]);
        git.args(["--no-color", "--no-ext-diff", "--end-of-options", commit, "--", "core/*.rs"]);
        run(&mut git).map(|diff| Self::parse(&diff))
    }

    fn parse(diff: &str) -> Self {
        let (mut changes, mut file) = (BTreeMap::<_, Vec<_>>::new(), "");
        for line in diff.lines() {
            if let Some(name) = line.strip_prefix("+++ ") {
                file = name;
            } else if let Some(lines) = added_lines(line) {
                changes.entry(file.into()).or_default().push(lines);
            }
        }
        Self(changes)
    }

    /// Whether a mutant begins in a changed line of its file's `source`.
    pub(crate) fn contain(&self, mutant: &Mutant, source: &str) -> bool {
        let Some(ranges) = self.0.get(&mutant.file) else { return false };
        let line = 1 + source[..mutant.mutation.range.start].matches('\n').count();
        ranges.iter().any(|range| range.contains(&line))
    }
}

/// Reads the header of a hunk, such as `@@ -7,2 +7,3 @@`.
fn added_lines(header: &str) -> Option<Range<usize>> {
    let added = header.strip_prefix("@@ ")?.split(' ').nth(1)?.strip_prefix('+')?;
    let (first, count) = added.split_once(',').unwrap_or((added, "1"));
    let first: usize = first.parse().ok()?;
    Some(first..first + count.parse::<usize>().ok()?)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::mutations;

    #[test]
    fn only_changed_lines_are_mutated_even_in_a_renamed_file() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path();
        let git = |args: &str| {
            let mut git = Command::new("git");
            git.current_dir(root).args(["-c", "user.name=a", "-c", "user.email=a@example.com"]);
            assert!(run(git.args(args.split(' '))).is_ok(), "git {args}");
        };
        let old =
            String::from_iter((1..9).map(|n| format!("fn f{n}(a: u8) -> bool {{ a < {n} }}\n")));
        fs::create_dir(root.join("core")).unwrap();
        fs::write(root.join("core/old.rs"), &old).unwrap();
        for args in ["init", "add .", "commit -m old", "mv core/old.rs core/new.rs"] {
            git(args);
        }
        let new = old.replace("a < 2", "a > 2").replace("fn f5(a: u8) -> bool { a < 5 }\n", "");
        fs::write(root.join("core/new.rs"), &new).unwrap();

        let Ok(changes) = Changes::since("HEAD", root) else { panic!("there is a commit") };
        let second = new.find("fn f2").unwrap()..new.find("fn f3").unwrap();
        let mut count = 0;
        for mutation in mutations::find(&new).unwrap() {
            let is_changed = second.contains(&mutation.range.start);
            let mutant = Mutant { file: "core/new.rs".into(), mutation };
            assert_eq!(changes.contain(&mutant, &new), is_changed, "{mutant:?}");
            count += usize::from(is_changed);
        }
        assert!(count > 0 && Changes::since("missing", root).is_err());
    }
}
