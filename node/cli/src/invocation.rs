//! The name under which the binary was invoked, and its exit code.

use std::ffi::OsStr;
use std::path::Path;
use std::process::ExitCode;

use quorate_client::failure::Failure;
use quorate_common::to_stderr;

/// How somebody who reads the help has called this program: by the name of etcd's, or by its own.
pub fn called(etcds: &'static str, own: &'static str) -> &'static str {
    let program = std::env::args_os().next().unwrap_or_default();
    if Path::new(&program).file_name() == Some(OsStr::new(etcds)) { etcds } else { own }
}

/// Prints the error, if there is one.
pub fn finish(result: Result<(), Failure>) -> ExitCode {
    let Err(failure) = result else { return ExitCode::SUCCESS };
    if !failure.text.is_empty() {
        to_stderr!("Error: {}", failure.text);
    }
    ExitCode::from(failure.exit.code())
}
