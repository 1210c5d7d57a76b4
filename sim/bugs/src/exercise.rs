//! `make exercise`: a learner writes one function of `quorate-raft`, and the simulator grades it.
//!
//! The learner's copy of the crate is created once and never written again. A variant of the
//! workspace compiles that copy in place, so compiler errors and failed assertions name its files.

use std::fs;
use std::path::{self, Path, PathBuf};

use crate::Result;
use crate::grader::Grader;
use crate::tokens::{find_items, tokenize};
use crate::workspace::{Files, Variant, read, read_tree};

const EXERCISES: [Exercise; 6] = [
    Exercise {
        number: 1,
        topic: "granting a vote",
        function: "Node::grant_vote",
        guarantee: "one vote per term, for a log that is up to date",
        section: "§5.2, §5.4.1",
    },
    Exercise {
        number: 2,
        topic: "winning an election",
        function: "Node::count_vote",
        guarantee: "election safety",
        section: "§5.2",
    },
    Exercise {
        number: 3,
        topic: "the consistency check",
        function: "Node::check_consistency",
        guarantee: "log matching",
        section: "§5.3",
    },
    Exercise {
        number: 4,
        topic: "truncating conflicts",
        function: "Log::truncate_conflicts",
        guarantee: "a follower deletes exactly the conflicting entries",
        section: "§5.3",
    },
    Exercise {
        number: 5,
        topic: "the commit rule",
        function: "Node::maybe_commit",
        guarantee: "committed entries are never lost",
        section: "§5.4.2",
    },
    Exercise {
        number: 6,
        topic: "ReadIndex",
        function: "Node::advance_read_round",
        guarantee: "linearizable reads",
        section: "§8",
    },
];

const RAFT: &str = "core/raft";
const PLACEHOLDER: &str = "todo!(\"write this function\")";

pub(crate) struct Exercise {
    pub number: usize,
    topic: &'static str,
    function: &'static str,
    /// What the function ensures, and where the paper says so.
    pub guarantee: &'static str,
    pub section: &'static str,
}

impl Exercise {
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        EXERCISES.into_iter()
    }

    pub(crate) fn find(number: &str) -> Result<Self> {
        Self::all().find(|it| it.number.to_string() == number).ok_or_else(|| {
            let list =
                Self::all().map(|it| format!("\n  make exercise N={}  {}", it.number, it.topic));
            format!("choose an exercise:{}", list.collect::<String>()).into()
        })
    }

    /// Starts the exercise in a subdirectory of `work`, or grades it. Returns false if the learner's
    /// solution is wrong or missing.
    pub(crate) fn run(&self, work: &Path, cargo_args: &[&str]) -> Result<bool> {
        let Self { number, topic, function, .. } = self;
        let directory = work.join(number.to_string());
        println!("Exercise {number}: {topic}");
        let is_new = !directory.exists();
        let prepared = if is_new { self.create(&directory) } else { Ok(()) };
        let prepared = prepared.and_then(|()| add_manifest(&directory));
        prepared.map_err(|error| format!("{}: {error}", directory.display()))?;
        if let Some(location) = find_placeholder(&read_tree(&directory.join("src"))?) {
            if !is_new {
                println!(
                    "FAILED: {function} is not written yet. Replace the `todo!` at {location}."
                );
                return Ok(false);
            }
            println!("Write {function} at {location}. Its comment states the rule.");
            println!("Meanwhile, the simulator is being built, so that grading will be quick.");
            build(&directory, cargo_args)?;
            println!("Edit {location}, then run `make exercise N={number}` again.");
            return Ok(true);
        }
        if !Grader::new(build(&directory, cargo_args)?, self)?.grade()? {
            return Ok(false);
        }
        println!("Compare your solution with {function} in {RAFT}/src.");
        Ok(true)
    }

    /// The files of `quorate-raft` without the body of the function.
    pub(crate) fn template(&self) -> Result<Files> {
        let mut files = read_tree(&Path::new(RAFT).join("src"))?;
        let found = files.values_mut().find_map(|source| {
            let tokens = tokenize(source);
            let item = find_items(&tokens, self.function).pop()?;
            Some((tokens[item.open].end()..tokens[item.whole.end - 1].start, source))
        });
        let missing = || format!("exercise {}: {RAFT} has no {}", self.number, self.function);
        let (body, source) = found.ok_or_else(missing)?;
        source.replace_range(body, &format!("\n        {PLACEHOLDER}\n    "));
        // With `std`, the learner can print.
        let root = files.get_mut(&Path::new(RAFT).join("src/lib.rs")).ok_or_else(missing)?;
        *root = root.replace("#![no_std]\n", "");
        let readme = Path::new(RAFT).join("README.md");
        files.insert(readme.clone(), read(readme)?);
        Ok(files)
    }

    /// Creates the learner's copy atomically.
    fn create(&self, directory: &Path) -> Result<()> {
        let draft = directory.with_extension(format!("{}.tmp", std::process::id()));
        for (file, text) in self.template()? {
            let file = draft.join(file.strip_prefix(RAFT)?);
            file.parent().map(fs::create_dir_all).transpose()?;
            fs::write(file, text)?;
        }
        Ok(fs::rename(draft, directory)?)
    }
}

/// Makes the copy a package of its own, for `cargo check` and for editors. Grading does not use that.
fn add_manifest(directory: &Path) -> Result<()> {
    if directory.join("Cargo.toml").exists() {
        return Ok(());
    }
    let workspace = read("Cargo.toml")?;
    let line = |name: &str| {
        let is_named = |line: &&str| line.split_once(" = ").is_some_and(|it| it.0 == name);
        workspace.lines().find(is_named).unwrap_or_default()
    };
    let package = ["version", "edition"].map(line).join("\n");
    let dependencies = ["bytes", "rand"].map(line).join("\n");
    let manifest = format!(
        "[package]\nname = \"quorate-raft\"\n{package}\n\n[dependencies]\n{dependencies}\n\n\
         [lints.rust]\nunused = \"allow\"\nunexpected_cfgs = \"allow\"\n\n[workspace]\n"
    );
    // The same versions need no download.
    fs::copy("Cargo.lock", directory.join("Cargo.lock"))?;
    Ok(fs::write(directory.join("Cargo.toml"), manifest)?)
}

/// The file and line of the placeholder, unless the learner has replaced it.
fn find_placeholder(files: &Files) -> Option<String> {
    files.iter().find_map(|(file, source)| {
        let line = source.lines().position(|line| line.trim() == PLACEHOLDER)?;
        Some(format!("{}:{}", file.display(), line + 1))
    })
}

/// Builds the simulator against the learner's copy, and returns its path.
fn build(directory: &Path, cargo_args: &[&str]) -> Result<PathBuf> {
    let mut variant = Variant::new("exercise")?;
    variant.fork("raft", RAFT)?;
    // The copy's new links would rerun the core's build script, and invalidate the normal build.
    variant.fork("core", "core")?;
    let (manifest, root) =
        (format!("{RAFT}/Cargo.toml"), path::absolute(directory)?.join("src/lib.rs"));
    variant.replace(&manifest, "[lib]", &format!("[lib]\npath = {root:?}"))?;
    variant.replace(&manifest, "[lints]\nworkspace = true", "[lints.rust]\nunused = \"allow\"")?;
    let mut cargo = variant.cargo("build")?;
    cargo.args(["--config", ".cargo/unoptimized.toml", "--bin", "quorate-sim"]).args(cargo_args);
    // Grading is quick only with incremental compilation.
    cargo.env_remove("CARGO_INCREMENTAL");
    if !cargo.status()?.success() {
        let directory = directory.display();
        return Err(
            format!("the build failed; fix {directory}, or move it away to start over").into()
        );
    }
    Ok(variant.directory().join("debug/quorate-sim"))
}
