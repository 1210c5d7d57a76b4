//! The examples of the guide, and other real programs.

use std::fs::{self, Permissions};
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;
use std::thread;

use crate::{assert_contains, chaos, output};

/// Whether another project's program makes a mistake depends on its timing, and is not tested.
const ALLOW_ALL: &str = "--allow dead-watch,dead-lease,lost-resynchronization";

/// The broken version fails within ten seeds, and the fixed one passes 20.
fn check(program: &[&str], error: &str) {
    thread::scope(|scope| {
        for first in [1, 5, 9, 13, 17] {
            let mut fixed = chaos(&format!("--seeds {first}..{} --fault-seconds 10", first + 4));
            scope.spawn(move || {
                assert!(!output(fixed.args(program).arg("fixed"), 0).contains("calls: 0"));
            });
        }
        let report = output(chaos("--seeds 1..11").args(program).arg("broken"), 1);
        assert_contains(&report, &[error, "the application failed", "\nFaults", "Last calls:\n"]);
    });
}

#[test]
#[ignore = "needs Debian's golang-go and golang-etcd-server-dev"]
fn chaos_example_in_go() {
    let directory = tempfile::tempdir().unwrap();
    let binary = directory.path().join("lock");
    let mut go = Command::new("go");
    go.env("GO111MODULE", "off").env("GOPATH", "/usr/share/gocode");
    output(go.args(["build", "-o"]).arg(&binary).arg("examples/lock.go"), 0);
    check(&[binary.to_str().unwrap()], "was issued twice");
}

#[test]
#[ignore = "needs Debian's python3-etcd3"]
fn chaos_example_in_python() {
    check(&["/usr/bin/python3", "examples/counter.py"], "the counter is ");
}

/// Creates a Python environment that all users can run.
fn python_with(requirements: &str) -> tempfile::TempDir {
    let directory = tempfile::tempdir().expect("there is a temporary directory");
    fs::set_permissions(&directory, Permissions::from_mode(0o755)).expect("it is ours");
    output(
        Command::new("/usr/bin/python3")
            .args(["-m", "venv", "--without-pip"])
            .arg(directory.path()),
        0,
    );
    let mut pip = Command::new("python3");
    pip.args(["-m", "pip", "--python"]).arg(directory.path().join("bin/python"));
    output(
        pip.args(["install", "--no-compile", "-r", requirements])
            .env("PIP_CONSTRAINT", requirements),
        0,
    );
    directory
}

#[test]
#[ignore = "gets packages from PyPI"]
fn chaos_example_with_tooz() {
    let python = python_with("tests/programs/requirements_tooz.txt");
    let mut command = chaos(&format!("--seeds 1..3 --fault-seconds 8 {ALLOW_ALL}"));
    let text =
        output(command.arg(python.path().join("bin/python")).arg("tests/programs/tooz_lock.py"), 0);
    assert!(text.contains("tooz works") && !text.contains("unsupported"), "{text}");
}

#[test]
#[ignore = "gets packages from PyPI, and needs PostgreSQL"]
fn chaos_example_with_patroni() {
    let python = python_with("../../node/tests/clients/requirements_patroni.txt");
    let listeners = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let ports = listeners.map(|it| it.local_addr().unwrap().port().to_string());
    let mut command = chaos(&format!("--seeds 1 --warm-up 10 --fault-seconds 15 {ALLOW_ALL}"));
    command.arg("tests/programs/patroni.sh");
    let text = output(command.arg(python.path().join("bin/patroni")).args(ports), 0);
    assert!(text.contains("the leader is p0") && !text.contains("unsupported"), "{text}");
}
