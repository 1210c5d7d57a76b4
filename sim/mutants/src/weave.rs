//! One program with all changes in it, each behind a switch: a build takes minutes, a switch nothing.
//!
//! ```text
//!   tracked files --copied--> draft/   `a < b`  becomes  `(if crate::mutant::is(7) { a <= b } else { a < b })`
//!                               |
//!                         cargo check --errors--> the changes at these places are taken out --> again
//!                               |
//!                               +--what has changed since the last time--> tree/ --> the programs
//! ```
//! `QUORATE_MUTANT=7` switches one on for a process.
//!
//! Not here: which changes there are (`changes.rs`), and what the programs are then put through (`hunt.rs`).

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

use crate::changes::Kind;
use crate::draw::Mutant;
use crate::{Failed, run};

/// The variable that says which change is made.
pub const SWITCH: &str = "QUORATE_MUTANT";

/// The variable that names a file for who comes by which change.
pub const REACHED: &str = "QUORATE_REACHED";

/// The sources that are mutated.
const RAFT: &str = "core/raft/src";
const CORE: &str = "core/src";
/// The switch, which is added to the Raft crate and re-exported by the core.
const CHOSEN: (&str, &str) = ("core/raft/src/mutant.rs", include_str!("../switch.rs"));

/// The copies of the workspace.
pub struct Tree {
    /// Where the programs are built.
    pub root: PathBuf,
    /// Where changes are tried.
    draft: PathBuf,
    /// The core's files as they are without a change.
    pub sources: BTreeMap<PathBuf, String>,
}

/// A change in the copy: its number, and where its text ended up.
struct Woven {
    number: usize,
    file: PathBuf,
    range: Range<usize>,
}

impl Tree {
    /// Copies the workspace into a folder, without the changes.
    pub fn copy(workspace: &Path, folder: &Path) -> Result<Self, Failed> {
        let (root, draft) = (folder.join("tree"), folder.join("draft"));
        let mut sources = BTreeMap::new();
        let listed = run(Command::new("git").arg("ls-files").current_dir(workspace))?;
        for file in listed.lines().map(Path::new).filter(|file| workspace.join(file).is_file()) {
            let content = fs::read(workspace.join(file)).map_err(|why| Failed::file(file, &why))?;
            if file.starts_with(RAFT) || file.starts_with(CORE) {
                let text = String::from_utf8(content).map_err(|why| Failed::file(file, &why))?;
                sources.insert(file.to_owned(), text);
            } else {
                write(&root.join(file), &content)?;
                write(&draft.join(file), &content)?;
            }
        }
        Ok(Self { root, draft, sources })
    }

    /// Puts changes in until there are `count` that compile, and returns these.
    pub fn weave(&self, mut mutants: Vec<Mutant>, count: usize) -> Result<Vec<Mutant>, Failed> {
        loop {
            let woven = self.write_all(&mutants, &self.draft)?;
            let wrong = self.wrong(&woven)?;
            if wrong.is_empty() {
                mutants.truncate(count);
                self.write_all(&mutants, &self.root)?;
                return Ok(mutants);
            }
            eprintln!("{} of {} changes do not compile", wrong.len(), mutants.len());
            let mut number = 0..;
            mutants.retain(|_| number.next().is_none_or(|number| !wrong.contains(&number)));
        }
    }

    fn write_all(&self, mutants: &[Mutant], root: &Path) -> Result<Vec<Woven>, Failed> {
        let mut woven = Vec::new();
        for (file, source) in &self.sources {
            let mut here: Vec<_> = mutants.iter().enumerate().collect();
            here.retain(|(_, it)| it.file == *file);
            here.sort_by_key(|(_, it)| it.change.range.start);
            let (mut text, mut end) = (String::new(), 0);
            for (number, mutant) in here {
                let range = &mutant.change.range;
                text += &source[end..range.start];
                let start = text.len();
                text += &switched(number, mutant, &source[range.clone()]);
                woven.push(Woven { number, file: file.clone(), range: start..text.len() });
                end = range.end;
            }
            text += &source[end..];
            if *file == Path::new(CORE).join("lib.rs") {
                text += "\npub use quorate_raft::mutant;\n";
            } else if *file == Path::new(RAFT).join("lib.rs") {
                let count = mutants.len();
                text += &format!(
                    "\npub mod mutant;\n/// How many there are.\npub const MUTANTS: usize = {count};\n"
                );
            }
            write(&root.join(file), text.as_bytes())?;
        }
        write(&root.join(CHOSEN.0), CHOSEN.1.as_bytes())?;
        Ok(woven)
    }

    /// The changes that the compiler complains of.
    fn wrong(&self, woven: &[Woven]) -> Result<BTreeSet<usize>, Failed> {
        let mut check = cargo(&self.draft, "check");
        // Each round changes less than the one before.
        check.env("CARGO_INCREMENTAL", "1");
        check.args(["--package", "quorate-core", "--message-format", "json"]);
        let output = check.output().map_err(|why| Failed(format!("cargo: {why}")))?;
        if output.status.success() {
            return Ok(BTreeSet::new());
        }
        let mut wrong = BTreeSet::new();
        for line in String::from_utf8_lossy(&output.stdout).lines() {
            let message: Value = serde_json::from_str(line).unwrap_or_default();
            let message = &message["message"];
            if message["level"] == "error" {
                let spans: Vec<_> = message["spans"].as_array().into_iter().flatten().collect();
                wrong.extend(spans.iter().filter_map(|span| blamed(woven, span)));
            }
        }
        if wrong.is_empty() {
            return Err(Failed(String::from_utf8_lossy(&output.stderr).into_owned()));
        }
        Ok(wrong)
    }

    /// Builds programs with the changes, and returns what cargo tells.
    pub fn build(&self, arguments: &[&str]) -> Result<String, Failed> {
        run(cargo(&self.root, arguments[0]).args(&arguments[1..]))
    }
}

/// Cargo in a copy, with a place for what it builds that all copies share.
fn cargo(copy: &Path, command: &str) -> Command {
    let mut cargo = Command::new("cargo");
    cargo.current_dir(copy).args([command, "--quiet", "--release"]);
    // What makes a release faster takes most of its build.
    cargo.env("CARGO_PROFILE_RELEASE_LTO", "off").env("CARGO_PROFILE_RELEASE_DEBUG", "none");
    for package in ["quorate-core", "quorate-sim"] {
        let units = format!("profile.release.package.{package}.codegen-units=16");
        cargo.args(["--config", &units]);
    }
    cargo.env("CARGO_TARGET_DIR", "../build");
    cargo
}

/// The change to blame for an error: the one at that place, or else the last one before it, which has
/// moved or borrowed something.
fn blamed(woven: &[Woven], span: &Value) -> Option<usize> {
    let file = Path::new(span["file_name"].as_str()?);
    let at = usize::try_from(span["byte_start"].as_u64()?).ok()?;
    let mut here = woven.iter().filter(|it| it.file == file && it.range.start <= at);
    let exact = here.clone().find(|it| at < it.range.end);
    exact.or(here.next_back()).map(|it| it.number)
}

fn switched(number: usize, mutant: &Mutant, old: &str) -> String {
    let is = format!("crate::mutant::is({number})");
    match mutant.change.kind {
        Kind::Statement => format!("if !{is} {{ {old} }}"),
        _ => format!("(if {is} {{ {} }} else {{ {old} }})", mutant.change.new),
    }
}

/// Writes a file unless it is like that already: what has not changed is not built again.
fn write(file: &Path, content: &[u8]) -> Result<(), Failed> {
    if fs::read(file).is_ok_and(|old| old == content) {
        return Ok(());
    }
    let folder = file.parent().expect("it is in the copy");
    let written = fs::create_dir_all(folder).and_then(|()| fs::write(file, content));
    written.map_err(|why| Failed::file(file, &why))
}
