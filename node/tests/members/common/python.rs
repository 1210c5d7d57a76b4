//! Virtual environments for the Python clients in `tests/clients/`.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use tempfile::TempDir;

use super::run_to_exit;

/// A virtual environment with the packages of a requirements file.
pub(crate) struct Python {
    packages: &'static str,
    environment: TempDir,
}

impl Python {
    /// Creates an environment with the `python3` in `PATH`.
    pub(crate) fn with(packages: &'static str) -> Self {
        Self::create("python3", packages)
    }

    /// Creates an environment that all users can run. The `python3` in `PATH` may be in a home
    /// directory.
    pub(crate) fn for_all_users(packages: &'static str) -> Self {
        let python = Self::create("/usr/bin/python3", packages);
        fs::set_permissions(python.environment.path(), Permissions::from_mode(0o755)).unwrap();
        python
    }

    fn create(program: &str, packages: &'static str) -> Self {
        let environment = tempfile::tempdir().unwrap();
        let python = Self { packages, environment };
        let (directory, path) =
            (python.environment.path().to_str().unwrap(), python.program("python"));
        // Installing pip there would take longer than everything else.
        python.run_by(program, &["-m", "venv", "--without-pip", directory]);
        let install = ["-m", "pip", "--python", &path, "install", "--no-compile", "-r", packages];
        python.run_by("python3", &install);
        python
    }

    /// Returns the path of an executable in the environment.
    pub(crate) fn program(&self, name: &str) -> String {
        self.environment.path().join("bin").join(name).display().to_string()
    }

    /// Runs Python with these arguments, and asserts that it succeeds.
    pub(crate) fn run(&self, args: &[&str]) {
        self.run_by(&self.program("python"), args);
    }

    fn run_by(&self, program: &str, args: &[&str]) {
        let mut command = Command::new(program);
        // The pinned versions also apply to build dependencies.
        command.args(args).env("PIP_CONSTRAINT", self.packages);
        let (code, text) = run_to_exit(command);
        assert_eq!(code, Some(0), "{args:?}: {text}");
    }
}
