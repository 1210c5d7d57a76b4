//! Parses the `.bugs` files. `sim/bugs/README.md` describes their format.
//!
//! The simulator's build script includes this file, to list the bugs.

use std::fs;
use std::path::Path;

use crate::{Result, text_file};

/// All bugs and their edits.
#[derive(Default)]
pub(crate) struct Catalog {
    pub bugs: Vec<Bug>,
    pub edits: Vec<Edit>,
}

#[derive(Default)]
pub(crate) struct Bug {
    pub name: String,
    /// The description.
    pub about: String,
    /// The issues, the paper or the rule that it comes from.
    #[allow(dead_code, reason = "only the build script reads it")]
    pub origin: String,
    /// The file that has the description.
    pub file: String,
    /// Variants of `Invariant`.
    pub breaks: Vec<String>,
    pub seed: Option<u64>,
    pub needs_locks: bool,
    pub needs_worlds: bool,
    /// Whether it is a wrong solution to an exercise.
    #[allow(dead_code, reason = "only the build script reads it")]
    pub is_mistake: bool,
}

#[derive(Clone, Copy, PartialEq, Default)]
pub(crate) enum Mode {
    /// Takes effect while the bug is active.
    #[default]
    Switched,
    /// Takes effect unconditionally.
    Unconditional,
    /// Adds code after the item.
    AfterItem,
}

#[derive(Default)]
pub(crate) struct Edit {
    /// The file and line that define the edit.
    pub location: String,
    /// An index into [`Catalog::bugs`]. Edits before the first bug of a file have none.
    pub bug: Option<usize>,
    pub mode: Mode,
    pub module: String,
    pub item: String,
    pub before: String,
    pub old: String,
    pub new: String,
    pub after: String,
}

impl Catalog {
    /// Reads the bugs of the workspace at `root`.
    pub(crate) fn read(root: &Path) -> Result<Self> {
        let read = |file: &str| {
            text_file::read(&root.join(file)).map_err(|error| format!("{file}: {error}"))
        };
        let mut catalog = Self::default();
        let mut files = Vec::new();
        for directory in ["sim/bugs", "sim/bugs/exercises"] {
            for entry in fs::read_dir(root.join(directory))? {
                files.push(format!("{directory}/{}", entry?.file_name().display()));
            }
        }
        // Editors leave hidden lock files beside the files that they edit.
        files.retain(|file| file.ends_with(".bugs") && !file.contains("/."));
        files.sort();
        files.iter().try_for_each(|file| catalog.parse(file, &read(file)?))?;
        Ok(catalog)
    }

    /// Returns the index of the bug with this name, and adds it if it is new.
    fn find_or_add(&mut self, name: &str, is_mistake: bool) -> usize {
        self.bugs.iter().position(|bug| bug.name == name).unwrap_or_else(|| {
            self.bugs.push(Bug { name: name.into(), is_mistake, ..Bug::default() });
            self.bugs.len() - 1
        })
    }

    /// Adds the contents of one file.
    pub(crate) fn parse(&mut self, file: &str, text: &str) -> Result<()> {
        let (mut bug, mut is_continued) = (None, false);
        let mut first_edit = self.edits.len();
        for (line, number) in text.lines().map(str::trim_end).zip(1..) {
            let location = format!("{file}:{number}");
            let invalid = || format!("{file}:{number}: unexpected line: {line}");
            let (keyword, rest) = line.split_once(' ').unwrap_or((line, ""));
            let mut start_edit = |mode, anchor: Option<&str>| -> Result<()> {
                let (module, item) =
                    anchor.and_then(|it| it.split_once(' ')).ok_or_else(invalid)?;
                let (module, item, location) = (module.into(), item.into(), location.clone());
                self.edits.push(Edit { location, bug, mode, module, item, ..Edit::default() });
                Ok(())
            };
            match (keyword, bug) {
                _ if line.is_empty() || keyword == "#" => {}
                ("bug" | "mistake", _) if !rest.is_empty() && !rest.contains(' ') => {
                    let index = self.find_or_add(rest, keyword == "mistake");
                    (bug, first_edit) = (Some(index), self.edits.len());
                    is_continued = !self.bugs[index].about.is_empty();
                }
                ("about", Some(bug)) if is_continued => {
                    let Bug { name, file, .. } = &self.bugs[bug];
                    return Err(format!("{location}: {file} already defines a bug {name}").into());
                }
                ("about", Some(bug)) => {
                    self.bugs[bug].about += &format!(" {rest}");
                    self.bugs[bug].file = file.into();
                }
                ("breaks", Some(bug)) => {
                    self.bugs[bug].breaks.extend(rest.split_whitespace().map(String::from));
                }
                ("seed", Some(bug)) => {
                    self.bugs[bug].seed = Some(rest.parse().map_err(|_| invalid())?);
                }
                ("needs", Some(bug)) if rest == "locks" => self.bugs[bug].needs_locks = true,
                ("needs", Some(bug)) if rest == "worlds" => self.bugs[bug].needs_worlds = true,
                ("origin", Some(bug)) => self.bugs[bug].origin = rest.into(),
                ("in", Some(_)) => start_edit(Mode::Switched, Some(rest))?,
                ("always", _) => start_edit(Mode::Unconditional, rest.strip_prefix("in "))?,
                ("after", _) => start_edit(Mode::AfterItem, Some(rest))?,
                _ => {
                    let edit = self.edits[first_edit..].last_mut();
                    let part = edit.and_then(|edit| edit.part(keyword)).ok_or_else(invalid)?;
                    *part += &format!("{rest}\n");
                }
            }
        }
        Ok(())
    }

    /// Checks that every bug has a description and an edit.
    pub(crate) fn check_complete(&self) -> Result<()> {
        let mut errors = Vec::new();
        for (index, Bug { name, about, .. }) in self.bugs.iter().enumerate() {
            if self.edits.iter().all(|edit| edit.bug != Some(index)) {
                errors.push(format!("bug {name} has no edit in sim/bugs"));
            } else if about.is_empty() {
                errors.push(format!("bug {name} has no description in sim/bugs"));
            }
        }
        if errors.is_empty() { Ok(()) } else { Err(errors.join("\nerror: ").into()) }
    }
}

impl Edit {
    /// The part that a line with this prefix continues.
    fn part(&mut self, prefix: &str) -> Option<&mut String> {
        match prefix {
            "" if self.old.is_empty() && self.new.is_empty() => Some(&mut self.before),
            "" => Some(&mut self.after),
            "-" if self.new.is_empty() && self.after.is_empty() => Some(&mut self.old),
            "+" if self.after.is_empty() => Some(&mut self.new),
            _ => None,
        }
    }
}
