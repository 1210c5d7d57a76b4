//! A variant of the workspace under the target directory, in which some packages are modified.
//!
//! The sources of those packages are copied, and everything else is a symbolic link. Cargo
//! identifies a package by its name, version and path within the workspace. A modified package gets
//! its own version, so it and its dependents have separate artifacts, and all other packages share
//! theirs with the normal build. Only final binaries go to a separate directory.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::symlink;
use std::path::{self, Path, PathBuf};
use std::process::Command;
use std::{env, fs, io};

use crate::Result;

/// File contents, by path relative to the workspace root.
pub(crate) type Files = BTreeMap<PathBuf, String>;

pub(crate) struct Variant {
    name: &'static str,
    target: PathBuf,
    /// The files that are copied rather than linked.
    pub files: Files,
}

impl Variant {
    /// A variant without changes of the workspace in the current directory.
    pub(crate) fn new(name: &'static str) -> Result<Self> {
        let target = path::absolute(target_directory())?;
        let mut variant = Self { name, target, files: Files::new() };
        variant.file("Cargo.toml")?;
        Ok(variant)
    }

    /// The variant's copy of a file.
    pub(crate) fn file(&mut self, path: &str) -> Result<&mut String> {
        Ok(self.files.entry(path.into()).or_insert(read(path)?))
    }

    /// Gives the package `quorate-{name}` its own version, so that it may be modified.
    pub(crate) fn fork(&mut self, name: &str, directory: &str) -> Result<()> {
        let old = format!("\nversion = \"{}\"", env!("CARGO_PKG_VERSION"));
        let new = format!("\nversion = \"{}+{}\"", env!("CARGO_PKG_VERSION"), self.name);
        self.replace(&format!("{directory}/Cargo.toml"), "\nversion.workspace = true", &new)?;
        let package = format!("name = \"quorate-{name}\"");
        self.replace("Cargo.lock", &format!("{package}{old}"), &format!("{package}{new}"))
    }

    /// Replaces the first occurrence of `old` in a file.
    pub(crate) fn replace(&mut self, path: &str, old: &str, new: &str) -> Result<()> {
        let text = self.file(path)?;
        let at = text.find(old).ok_or_else(|| format!("{path} does not contain {old:?}"))?;
        text.replace_range(at..at + old.len(), new);
        Ok(())
    }

    /// The directory for the copy and its binaries.
    pub(crate) fn directory(&self) -> PathBuf {
        target_directory().join(self.name)
    }

    /// Updates the copy on disk, and returns a cargo command for it. The command runs in the real
    /// workspace, so cargo's configuration and relative paths mean the same as usual.
    pub(crate) fn cargo(&self, subcommand: &str) -> Result<Command> {
        let root = self.directory().join("source");
        let updated = fs::create_dir_all(&root).and_then(|()| {
            let lock = fs::File::create(self.directory().join("source.lock"))?;
            lock.lock()?;
            self.mirror(&env::current_dir()?, &root, Path::new(""))
        });
        updated.map_err(|error| format!("cannot update {}: {error}", root.display()))?;
        let mut cargo = Command::new(env::var_os("CARGO").unwrap_or("cargo".into()));
        cargo.args([subcommand, "--manifest-path"]).arg(root.join("Cargo.toml"));
        cargo.arg("--target-dir").arg(self.directory());
        if env::var_os("CARGO_BUILD_BUILD_DIR").is_none() {
            cargo.env("CARGO_BUILD_BUILD_DIR", &self.target);
        }
        // `cargo run` sets these for this tool. Build scripts that watch them would run again.
        let names = env::vars_os().filter_map(|(name, _)| name.into_string().ok());
        for name in
            names.filter(|it| it.starts_with("CARGO_PKG_") || it.starts_with("CARGO_MANIFEST_"))
        {
            cargo.env_remove(name);
        }
        Ok(cargo)
    }

    /// Updates `path` in the copy. Unchanged files keep their modification times.
    fn mirror(&self, real: &Path, copy: &Path, path: &Path) -> io::Result<()> {
        let (from, to) = (real.join(path), copy.join(path));
        let below = self.files.range(path.to_owned()..);
        let below = below.map_while(|(file, _)| file.strip_prefix(path).ok()?.iter().next());
        let mut names: BTreeSet<_> = below.map(ToOwned::to_owned).collect();
        let text = self.files.get(path);
        let is_copied = text.is_some() || !names.is_empty();
        let is_linked = !is_copied && from.exists() && !self.target.starts_with(&from);
        // Never write through a link: that would change the real source.
        match fs::read_link(&to) {
            Ok(link) if is_linked && link == from => return Ok(()),
            Ok(_) => fs::remove_file(&to)?,
            Err(_) if is_copied || !to.exists() => {}
            Err(_) if to.is_dir() => fs::remove_dir_all(&to)?,
            Err(_) => fs::remove_file(&to)?,
        }
        if let Some(text) = text {
            if !fs::read(&to).is_ok_and(|old| old == text.as_bytes()) {
                fs::write(&to, text)?;
            }
        } else if is_copied {
            fs::create_dir_all(&to)?;
            for entry in fs::read_dir(&to)?.chain(fs::read_dir(&from).into_iter().flatten()) {
                names.insert(entry?.file_name());
            }
            names.retain(|name| !name.as_encoded_bytes().starts_with(b"."));
            names.iter().try_for_each(|name| self.mirror(real, copy, &path.join(name)))?;
        } else if is_linked {
            symlink(from, to)?;
        }
        Ok(())
    }
}

pub(crate) fn target_directory() -> PathBuf {
    env::var_os("CARGO_TARGET_DIR").unwrap_or("target".into()).into()
}

pub(crate) fn read(path: impl AsRef<Path>) -> Result<String> {
    let path = path.as_ref();
    fs::read_to_string(path).map_err(|error| format!("{}: {error}", path.display()).into())
}

/// Reads the Rust files below a directory.
pub(crate) fn read_tree(directory: &Path) -> Result<Files> {
    let mut files = Files::new();
    let entries = fs::read_dir(directory);
    for entry in entries.map_err(|error| format!("{}: {error}", directory.display()))? {
        let path = entry?.path();
        if path.is_dir() {
            files.extend(read_tree(&path)?);
        } else if path.is_file() && path.extension().is_some_and(|it| it == "rs") {
            files.insert(path.clone(), read(path)?);
        }
    }
    Ok(files)
}
