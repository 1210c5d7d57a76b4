//! Compiles all mutants into one build, each behind a run-time switch, because a build takes
//! minutes.
//!
//! ```text
//!   a < b   -->   (if crate::mutant::is(7) { a <= b } else { a < b })
//! ```
//! The tracked files are copied to `draft/`, where mutants are dropped until `cargo check` passes.
//! The changed files are then written to `tree/`, where the binaries are built. `QUORATE_MUTANT=7`
//! enables one mutant for a process.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

use crate::draw::Mutant;
use crate::mutations::Kind;
use crate::{FatalError, run};

/// The environment variable that selects the mutant.
pub(crate) const SWITCH: &str = "QUORATE_MUTANT";

/// The environment variable that names the coverage file.
pub(crate) const REACHED: &str = "QUORATE_REACHED";

/// The sources that are mutated.
const RAFT: &str = "core/raft/src";
const CORE: &str = "core/src";
/// The switch, which is added to the Raft crate and re-exported by the core.
const SWITCH_MODULE: (&str, &str) = ("core/raft/src/mutant.rs", include_str!("../switch.rs"));

/// The copies of the workspace.
pub(crate) struct Tree {
    /// The copy in which the binaries are built.
    pub root: PathBuf,
    /// The copy in which mutants are type-checked.
    draft: PathBuf,
    /// The core's original sources.
    pub sources: BTreeMap<PathBuf, String>,
}

/// The location of a mutant in the instrumented source.
struct MutantSite {
    number: usize,
    file: PathBuf,
    range: Range<usize>,
}

impl Tree {
    /// Copies the workspace into `folder`, and loads the sources to be mutated.
    pub(crate) fn copy(workspace: &Path, folder: &Path) -> Result<Self, FatalError> {
        let (root, draft) = (folder.join("tree"), folder.join("draft"));
        let mut sources = BTreeMap::new();
        let listed = run(Command::new("git").arg("ls-files").current_dir(workspace))?;
        for file in listed.lines().map(Path::new).filter(|file| workspace.join(file).is_file()) {
            let content =
                fs::read(workspace.join(file)).map_err(|error| FatalError::file(file, &error))?;
            if file.starts_with(RAFT) || file.starts_with(CORE) {
                let text =
                    String::from_utf8(content).map_err(|error| FatalError::file(file, &error))?;
                sources.insert(file.to_owned(), text);
            } else {
                write(&root.join(file), &content)?;
                write(&draft.join(file), &content)?;
            }
        }
        Ok(Self { root, draft, sources })
    }

    /// Instruments the sources with up to `count` mutants that compile, and returns those.
    pub(crate) fn instrument(
        &self,
        mut mutants: Vec<Mutant>,
        count: usize,
    ) -> Result<Vec<Mutant>, FatalError> {
        loop {
            let sites = self.write_all(&mutants, &self.draft)?;
            let broken = self.broken_mutants(&sites)?;
            if broken.is_empty() {
                mutants.truncate(count);
                self.write_all(&mutants, &self.root)?;
                return Ok(mutants);
            }
            eprintln!("{} of {} changes do not compile", broken.len(), mutants.len());
            let mut number = 0..;
            mutants.retain(|_| number.next().is_none_or(|number| !broken.contains(&number)));
        }
    }

    fn write_all(&self, mutants: &[Mutant], root: &Path) -> Result<Vec<MutantSite>, FatalError> {
        let mut sites = Vec::new();
        for (file, source) in &self.sources {
            let mut in_file: Vec<_> = mutants.iter().enumerate().collect();
            in_file.retain(|(_, it)| it.file == *file);
            in_file.sort_by_key(|(_, it)| it.mutation.range.start);
            let (mut text, mut end) = (String::new(), 0);
            for (number, mutant) in in_file {
                let range = &mutant.mutation.range;
                text += &source[end..range.start];
                let start = text.len();
                text += &switched(number, mutant, &source[range.clone()]);
                sites.push(MutantSite { number, file: file.clone(), range: start..text.len() });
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
        write(&root.join(SWITCH_MODULE.0), SWITCH_MODULE.1.as_bytes())?;
        Ok(sites)
    }

    /// Returns the mutants that cause compile errors.
    fn broken_mutants(&self, sites: &[MutantSite]) -> Result<BTreeSet<usize>, FatalError> {
        let mut check = cargo(&self.draft, "check");
        // Each round changes less than the one before.
        check.env("CARGO_INCREMENTAL", "1");
        check.args(["--package", "quorate-core", "--message-format", "json"]);
        let output = check.output().map_err(|error| FatalError(format!("cargo: {error}")))?;
        if output.status.success() {
            return Ok(BTreeSet::new());
        }
        let mut broken = BTreeSet::new();
        for line in String::from_utf8_lossy(&output.stdout).lines() {
            let message: Value = serde_json::from_str(line).unwrap_or_default();
            let message = &message["message"];
            if message["level"] == "error" {
                let spans: Vec<_> = message["spans"].as_array().into_iter().flatten().collect();
                broken.extend(spans.iter().filter_map(|span| blamed(sites, span)));
            }
        }
        if broken.is_empty() {
            return Err(FatalError(String::from_utf8_lossy(&output.stderr).into_owned()));
        }
        Ok(broken)
    }

    /// Runs cargo in the instrumented copy, and returns its output.
    pub(crate) fn build(&self, arguments: &[&str]) -> Result<String, FatalError> {
        run(cargo(&self.root, arguments[0]).args(&arguments[1..]))
    }
}

/// Returns a cargo command for a copy. All copies share one target directory.
fn cargo(copy: &Path, command: &str) -> Command {
    let mut cargo = Command::new("cargo");
    cargo.current_dir(copy).args([command, "--quiet", "--release"]);
    // Disable the release settings that dominate build time.
    cargo.env("CARGO_PROFILE_RELEASE_LTO", "off").env("CARGO_PROFILE_RELEASE_DEBUG", "none");
    for package in ["quorate-core", "quorate-sim"] {
        let units = format!("profile.release.package.{package}.codegen-units=16");
        cargo.args(["--config", &units]);
    }
    cargo.env("CARGO_TARGET_DIR", "../build");
    cargo
}

/// Returns the mutant that caused an error: the one at that location, or else the preceding one,
/// which may have moved or borrowed a value.
fn blamed(sites: &[MutantSite], span: &Value) -> Option<usize> {
    let file = Path::new(span["file_name"].as_str()?);
    let at = usize::try_from(span["byte_start"].as_u64()?).ok()?;
    let mut in_file = sites.iter().filter(|it| it.file == file && it.range.start <= at);
    let exact = in_file.clone().find(|it| at < it.range.end);
    exact.or(in_file.next_back()).map(|it| it.number)
}

fn switched(number: usize, mutant: &Mutant, old: &str) -> String {
    let is = format!("crate::mutant::is({number})");
    match mutant.mutation.kind {
        Kind::Statement => format!("if !{is} {{ {old} }}"),
        _ => format!("(if {is} {{ {} }} else {{ {old} }})", mutant.mutation.replacement),
    }
}

/// Writes a file only if its content differs, to avoid needless rebuilds.
fn write(file: &Path, content: &[u8]) -> Result<(), FatalError> {
    if fs::read(file).is_ok_and(|old| old == content) {
        return Ok(());
    }
    let folder = file.parent().expect("it is in the copy");
    let written = fs::create_dir_all(folder).and_then(|()| fs::write(file, content));
    written.map_err(|error| FatalError::file(file, &error))
}
