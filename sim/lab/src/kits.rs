//! The starters, which are part of the binary so that an installed lab has them too.

use std::path::Path;
use std::{env, fs, io};

use clap::ValueEnum;

use crate::args::quote;

#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum Kit {
    Python,
    Go,
    Rust,
}

macro_rules! files {
    ($kit:literal: $($name:literal),+) => {
        &[$(($name, include_str!(concat!("../kits/", $kit, "/", $name)))),+]
    };
}

impl Kit {
    /// The first file is the one to edit.
    fn files(self) -> &'static [(&'static str, &'static str)] {
        match self {
            Self::Python => files!("python": "raft.py", "lab.py"),
            Self::Go => files!("go": "raft.go", "lab.go", "go.mod"),
            Self::Rust => files!("rust": "src/main.rs", "src/lab.rs", "src/json.rs", "Cargo.toml"),
        }
    }

    /// Returns the commands that build and run it. The lab starts a process for each node and crash,
    /// so a build must not be part of that.
    fn commands(self) -> (Option<&'static str>, &'static str) {
        match self {
            Self::Python => (None, "python3 raft.py"),
            Self::Go => (Some("go build -o raft ."), "./raft"),
            Self::Rust => (Some("cargo build --target-dir target"), "target/debug/raft"),
        }
    }

    /// Copies the kit, and returns the next steps.
    pub(crate) fn copy(self, directory: &Path) -> Result<String, String> {
        let shown = quote(&directory.to_string_lossy());
        if let Some((name, _)) = self.files().iter().find(|(name, _)| directory.join(name).exists())
        {
            return Err(format!(
                "{shown} already has a {name}, which was left as it is; choose another directory"
            ));
        }
        let write = |name: &str, content: &str| -> io::Result<()> {
            let path = directory.join(name);
            path.parent().map_or(Ok(()), fs::create_dir_all)?;
            fs::write(path, content)
        };
        let written = self.files().iter().try_for_each(|(name, content)| write(name, content));
        written.map_err(|error| format!("cannot write to {shown}: {error}"))?;
        let (build, run) = self.commands();
        let build = build.map(|build| format!("  (cd {shown} && {build})\n")).unwrap_or_default();
        let grade = if env::var_os("QUORATE_LAB_COMMAND").is_some() {
            format!("make lab DIR={shown} CMD={} STAGE=1", quote(run))
        } else {
            format!("quorate-lab --dir {shown} --stage 1 -- {run}")
        };
        Ok(format!(
            "Write your Raft in {}. To grade it:\n{build}  {grade}",
            directory.join(self.files()[0].0).display()
        ))
    }
}
