//! Fuzzes in a child process, because a parser may abort or hang.
//!
//! The child is the same test binary with the same arguments. `FUZZ_CHILD` marks it as the child,
//! and `FUZZ_TARGET` selects the target.

use std::env;
use std::process::{Child, Command, ExitStatus};
use std::thread;
use std::time::Duration;

use super::files::Files;

pub(crate) const CHILD: &str = "FUZZ_CHILD";

/// An input that takes longer is reported as a hang.
const INPUT_TIMEOUT: Duration = Duration::from_secs(10);

/// Fuzzes a target in a child process, and panics if it fails.
pub(crate) fn search(name: &'static str, files: &Files) {
    drop(files.take_running_input()); // Clean up after an interrupted search.
    let program = env::current_exe().expect("the path of this test");
    let mut command = Command::new(program);
    command.args(env::args_os().skip(1)).env(CHILD, "1").env("FUZZ_TARGET", name);
    let mut child = command.spawn().expect("this test can be started again");
    let ended = wait(&mut child, files);
    let input = files.take_running_input();
    match (ended, input) {
        (Some(status), _) if status.success() => {}
        (Some(_), None) => panic!("{name}: see above"),
        (Some(status), Some(input)) => {
            panic!("{}", files.report(&input, &format!("the process ended with {status}")))
        }
        (None, input) => {
            let failure = format!("no end after {} s", INPUT_TIMEOUT.as_secs());
            panic!("{}", files.report(&input.unwrap_or_default(), &failure))
        }
    }
}

/// Waits for the child to exit. Returns `None` if it hung and was killed.
fn wait(child: &mut Child, files: &Files) -> Option<ExitStatus> {
    loop {
        if let Some(status) = child.try_wait().expect("it is a child of this process") {
            return Some(status);
        }
        if files.running_for().is_some_and(|time| time > INPUT_TIMEOUT) {
            child.kill().expect("it is a child of this process");
            child.wait().expect("it is a child of this process");
            return None;
        }
        thread::sleep(Duration::from_millis(100));
    }
}
