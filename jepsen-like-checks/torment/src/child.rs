//! Starts members so that they cannot outlive this process.
//!
//! ```text
//! torment --spawns--> torment --execs--> the server
//!                     sets its parent-death signal to SIGKILL
//! ```
//!
//! Only the child can set that signal, and it survives an exec. Spawning this binary first avoids
//! running any code between fork and exec.

use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode, id};

use rustix::process::getppid;

use crate::platform::die_with_parent;

/// The first argument that makes this binary exec a member.
const EXEC_MARKER: &str = "become-a-member-of";

/// This binary, even if its file has been replaced since it started.
const CURRENT_EXE: &str = "/proc/self/exe";

/// Returns a command that runs `program` in its own process group, and is killed when this process
/// exits.
pub(crate) fn command(program: &str) -> Command {
    let mut command = Command::new(CURRENT_EXE);
    command.arg(EXEC_MARKER).arg(id().to_string()).arg(program).process_group(0);
    command
}

/// Execs a member if the arguments start with `EXEC_MARKER`. Returns `None` if they do not, and an
/// exit code on failure.
pub(crate) fn exec_member(mut arguments: impl Iterator<Item = OsString>) -> Option<ExitCode> {
    if arguments.next()? != EXEC_MARKER {
        return None;
    }
    let (parent, program) = (arguments.next()?, arguments.next()?);
    if let Err(error) = die_with_parent() {
        eprintln!("torment: cannot set a member's parent-death signal: {error}");
        return Some(ExitCode::FAILURE);
    }
    // If the parent has already exited, the signal will never be sent.
    let current_parent = getppid().map(|parent| parent.as_raw_nonzero().to_string());
    if current_parent.as_deref() != parent.to_str() {
        return Some(ExitCode::FAILURE);
    }
    let error = Command::new(&program).args(arguments).exec();
    eprintln!("torment: cannot run {}: {error}", program.display());
    Some(ExitCode::FAILURE)
}
