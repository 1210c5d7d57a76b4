//! How a member is started so that it cannot outlive this program, whatever happens to it.
//!
//! ```text
//! torment --starts--> torment (as `WORD`) --becomes--> the server
//!                     asks for a SIGKILL at the death of its parent
//! ```
//!
//! The request must come from the child itself, and it stays in force when the child becomes another
//! program. So this program starts itself first; no code runs between a fork and an exec.
//!
//! Not here: what the members are told (`member.rs`).

use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode, id};

use rustix::process::getppid;

use crate::platform::die_with_parent;

/// The first argument that makes this program become another one.
const WORD: &str = "become-a-member-of";

/// This program, even if its file was replaced since it was started.
const OURSELVES: &str = "/proc/self/exe";

/// A command that runs `program` as a child that dies with us, in a process group of its own.
pub fn command(program: &str) -> Command {
    let mut command = Command::new(OURSELVES);
    command.arg(WORD).arg(id().to_string()).arg(program).process_group(0);
    command
}

/// Becomes another program, if these arguments say so. Comes back only if they do not, or if it fails.
pub fn become_member(mut arguments: impl Iterator<Item = OsString>) -> Option<ExitCode> {
    if arguments.next()? != WORD {
        return None;
    }
    let (parent, program) = (arguments.next()?, arguments.next()?);
    if let Err(error) = die_with_parent() {
        eprintln!("torment: cannot set a member's parent-death signal: {error}");
        return Some(ExitCode::FAILURE);
    }
    // Whoever lost its parent before it asked would never hear of it.
    let present = getppid().map(|parent| parent.as_raw_nonzero().to_string());
    if present.as_deref() != parent.to_str() {
        return Some(ExitCode::FAILURE);
    }
    let error = Command::new(&program).args(arguments).exec();
    eprintln!("torment: cannot run {}: {error}", program.display());
    Some(ExitCode::FAILURE)
}
