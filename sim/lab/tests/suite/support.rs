use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;
use std::{env, fs, io, io::Write as _, thread};

use serde_json::Value;
use tempfile::TempDir;

pub(crate) const LAB: &str = env!("CARGO_BIN_EXE_quorate-lab");
pub(crate) const SOLUTION: &str = include_str!("../../solutions/python/raft.py");

/// A student's directory, with the Python starter and this `raft.py`.
pub(crate) struct Student(TempDir);

pub(crate) struct Output {
    pub code: i32,
    /// stdout, followed by stderr.
    pub text: String,
}

pub(crate) fn source(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(path)
}

pub(crate) fn has_python() -> bool {
    let error = Command::new("python3").arg("--version").output().err();
    if let Some(error) = &error {
        // The test harness would capture `eprintln!`.
        let test = thread::current().name().unwrap_or_default().to_owned();
        let line = format!("SKIPPED {test}: python3 cannot be run: {error}\n");
        io::stderr().write_all(line.as_bytes()).unwrap();
    }
    error.is_none()
}

/// Replaces text that occurs exactly once.
pub(crate) fn edit(text: &str, old: &str, new: &str) -> String {
    assert_eq!(text.matches(old).count(), 1, "occurrences of {old:?}");
    text.replace(old, new)
}

impl Student {
    pub(crate) fn empty() -> Self {
        Self(TempDir::new().unwrap())
    }

    pub(crate) fn new(raft: &str) -> Self {
        let student = Self::empty();
        fs::copy(source("kits/python/lab.py"), student.path("lab.py")).unwrap();
        student.write("raft.py", raft);
        student
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    pub(crate) fn write(&self, name: &str, content: &str) {
        fs::write(self.path(name), content).unwrap();
    }

    /// Runs a shell command, in which `quorate-lab` is the binary under test.
    pub(crate) fn shell(&self, line: &str) -> Output {
        let mut command = Command::new("sh");
        command.args(["-c", line]).current_dir(self.0.path()).env("PATH", &*PATH);
        let output = command.env_remove("QUORATE_LAB_COMMAND").output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        Output { code: output.status.code().unwrap(), text }
    }

    pub(crate) fn grade(&self, options: &str) -> Output {
        self.shell(&format!("quorate-lab {options} -- python3 -S raft.py"))
    }

    pub(crate) fn grade_json(&self, options: &str, code: i32) -> Value {
        self.json(&format!("{options} -- python3 -S raft.py"), code)
    }

    #[track_caller]
    pub(crate) fn json(&self, arguments: &str, code: i32) -> Value {
        let output = self.shell(&format!("quorate-lab --json {arguments}"));
        let grade: Value =
            serde_json::from_str(&output.expect(code, &[]).text).expect(&output.text);
        assert_eq!(grade["passed"], code == 0, "{grade}");
        grade
    }
}

/// Finds the binary under test, and Python's own binary before any wrapper. A run starts thousands of
/// processes, and the wrapper of a version manager doubles the cost of each start.
static PATH: LazyLock<OsString> = LazyLock::new(|| {
    let python = Command::new("python3").args(["-c", "import sys; print(sys.executable)"]).output();
    let python = python.map(|output| String::from_utf8(output.stdout).unwrap()).unwrap_or_default();
    let programs = [Path::new(LAB), Path::new(python.trim())];
    let first = programs.into_iter().filter_map(Path::parent).map(Path::to_path_buf);
    env::join_paths(first.chain(env::split_paths(&env::var_os("PATH").unwrap()))).unwrap()
});

impl Output {
    #[track_caller]
    pub(crate) fn expect(&self, code: i32, parts: &[&str]) -> &Self {
        assert_eq!(self.code, code, "{}", self.text);
        for part in parts {
            assert!(self.text.contains(part), "no {part:?} in:\n{}", self.text);
        }
        self
    }

    /// Returns the rest of the first line that has this prefix.
    pub(crate) fn after(&self, prefix: &str) -> &str {
        self.text.lines().find_map(|line| line.strip_prefix(prefix)).expect(&self.text).trim()
    }
}
