//! Parses the `.bugs` files. `sim/bugs/README.md` describes their format.

use crate::Result;

/// All bugs and their edits.
pub struct Catalog {
    /// In the order of `Bug::ALL`, followed by the typical mistakes of the exercises.
    pub bugs: Vec<Bug>,
    pub edits: Vec<Edit>,
}

pub struct Bug {
    pub name: String,
    /// The description, followed by the origin.
    pub about: String,
}

#[derive(Clone, Copy, PartialEq, Default)]
pub enum Mode {
    /// Takes effect while the bug is active.
    #[default]
    Switched,
    /// Takes effect unconditionally.
    Always,
    /// Adds code after the item.
    After,
}

#[derive(Default)]
pub struct Edit {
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
    /// The bugs with these names, without descriptions or edits.
    pub fn new<'a>(names: impl IntoIterator<Item = &'a str>) -> Self {
        let bugs = names.into_iter().map(|name| Bug { name: name.into(), about: String::new() });
        Self { bugs: bugs.collect(), edits: Vec::new() }
    }

    /// Adds the contents of one file.
    pub fn parse(&mut self, file: &str, text: &str) -> Result<()> {
        let mut bug = None;
        let mut first_edit = self.edits.len();
        for (line, number) in text.lines().zip(1..) {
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
                ("bug", _) => {
                    let unknown = || format!("{location}: core/src/planted.rs has no bug {rest}");
                    bug =
                        Some(self.bugs.iter().position(|it| it.name == rest).ok_or_else(unknown)?);
                    first_edit = self.edits.len();
                }
                ("mistake", _) => {
                    (bug, first_edit) = (Some(self.bugs.len()), self.edits.len());
                    self.bugs.push(Bug { name: rest.into(), about: String::new() });
                }
                ("about", Some(bug)) => self.bugs[bug].about += &format!(" {rest}"),
                ("origin", Some(bug)) => self.bugs[bug].about += &format!(" Origin: {rest}."),
                ("in", Some(_)) => start_edit(Mode::Switched, Some(rest))?,
                ("always", _) => start_edit(Mode::Always, rest.strip_prefix("in "))?,
                ("after", _) => start_edit(Mode::After, Some(rest))?,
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
    pub fn check_complete(&self) -> Result<()> {
        let mut errors = Vec::new();
        for (index, Bug { name, about }) in self.bugs.iter().enumerate() {
            if self.edits.iter().all(|edit| edit.bug != Some(index)) {
                errors.push(format!("bug {name} has no edit in sim/bugs"));
            } else if about.is_empty() {
                errors.push(format!("bug {name} has no description in sim/bugs"));
            }
        }
        crate::report(&errors)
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
