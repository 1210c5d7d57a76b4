//! Runs a member as a process: flags, logger, signals and exit codes.

use std::ffi::OsString;
use std::process::ExitCode;

use quorate_common::{logging, to_stderr};
use quorate_server::internal::{Task, read, serve};

/// Runs the server with this command line.
pub fn run(line: &[OsString]) -> ExitCode {
    match read(line) {
        Ok(Task::Print(text)) => {
            print!("{text}");
            ExitCode::SUCCESS
        }
        Ok(Task::Serve(config)) => finish(serve(&config)),
        Ok(Task::Proxy(config)) => finish(quorate_proxy::legacy::run(&config)),
        Err(misuse) => {
            to_stderr!("quorate: {}", misuse.text);
            ExitCode::from(misuse.code)
        }
    }
}

fn finish(served: Result<(), String>) -> ExitCode {
    let Err(error) = served else { return ExitCode::SUCCESS };
    logging::say_why(error);
    ExitCode::FAILURE
}
