//! The name under which the binary was invoked, and its exit code.

use std::ffi::OsStr;
use std::path::Path;
use std::process::ExitCode;

use quorate_client::failure::Failure;
use quorate_common::to_stderr;

/// Returns the name to show in help: that of etcd's tool if the binary was invoked as such, and
/// otherwise our own.
pub(crate) fn display_name(etcd_name: &'static str, own_name: &'static str) -> &'static str {
    if is_invoked_as(etcd_name) { etcd_name } else { own_name }
}

/// Whether the binary was invoked under this name.
pub(crate) fn is_invoked_as(name: &str) -> bool {
    let program = std::env::args_os().next().unwrap_or_default();
    Path::new(&program).file_name() == Some(OsStr::new(name))
}

/// Prints any error, and returns the exit code.
pub(crate) fn finish(result: Result<(), Failure>) -> ExitCode {
    let Err(failure) = result else { return ExitCode::SUCCESS };
    if !failure.text.is_empty() {
        to_stderr!("Error: {}", failure.text);
    }
    ExitCode::from(failure.exit.code())
}
