//! Grades a student's Raft, in any language. The handout is `docs/lab/README.md`.
//!
//! ```text
//!   seed --> plan --> run: nodes (processes) <--JSON lines--> network, disks, timers, clients
//!                      \\--> checks --> failure --> shrink --> summary, timeline
//! ```
//! The lab knows nothing of Quorate's Raft, or of the student's messages. Any correct Raft passes.

mod args;
mod checks;
mod grade;
mod keyed_rng;
mod kits;
mod plan;
mod process;
mod protocol;
mod report;
mod run;
mod search;
mod stage;
mod trace;
mod watchdog;

use std::fmt::Display;
use std::io::{self, Write as _};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use clap::Parser as _;
use signal_hook::consts::{SIGHUP, SIGINT, SIGQUIT, SIGTERM};

use crate::args::{Args, Subcommand};
use crate::grade::Grader;
use crate::process::{Abort, Program};

fn main() -> ExitCode {
    match execute(&Args::parse()) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(Abort::Interrupted) => ExitCode::from(130),
        Err(Abort::Error(error)) => {
            eprintln!("error: {error}");
            ExitCode::from(2)
        }
    }
}

fn execute(args: &Args) -> Result<bool, Abort> {
    if let Some(Subcommand::New { kit, directory }) = &args.subcommand {
        say(kit.copy(directory).map_err(Abort::Error)?);
        return Ok(true);
    }
    if let Some(directory) = args.dir.as_ref().filter(|path| !path.is_dir()) {
        return Err(Abort::Error(format!("{} is not a directory", directory.display())));
    }
    let is_interrupted = Arc::new(AtomicBool::new(false));
    for signal in [SIGHUP, SIGINT, SIGQUIT, SIGTERM] {
        let registered = signal_hook::flag::register(signal, Arc::clone(&is_interrupted));
        registered.map_err(|error| Abort::Error(format!("cannot handle signals: {error}")))?;
    }
    // A command in quotes is one for the shell, unless it is the name of a file.
    let is_file = |name| args.dir.clone().unwrap_or_default().join(name).exists();
    let command = match &args.command[..] {
        [line] if line.contains(' ') && !is_file(line) => {
            ["sh", "-c", line].map(str::to_owned).into()
        }
        words => words.to_vec(),
    };
    let program = Program { command, directory: args.dir.clone(), is_interrupted };
    Grader::new(args, &program).grade()
}

/// Prints a line. A closed stdout, as with `| head`, leaves only the exit code.
fn say(line: impl Display) {
    let _ = writeln!(io::stdout(), "{line}");
}
