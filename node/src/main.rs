//! The `quorate` binary, which dispatches on its own name and its first argument.
//!
//! ```text
//! quorate [flags]        one member of a cluster (`server/`)
//! quorate ctl ...        the command-line client (`cli/`), also when called as `etcdctl`
//! quorate utl ...        tools for backups and stopped members (`cli/`), also when called as `etcdutl`
//! quorate bench ...      the load generator (`cli/`)
//! quorate gateway ...    forwards connections to members (`proxy/`)
//! quorate grpc-proxy ..  forwards, coalesces and caches gRPC calls (`proxy/`)
//! ```

#![warn(clippy::print_stderr, reason = "it can panic: use `to_stderr!`")]

use std::ffi::{OsStr, OsString};
use std::path::Path;
use std::process::ExitCode;

use quorate_cli::{bench, ctl, utl};

#[cfg(debug_assertions)]
mod allocations;
mod allocator;
mod serve;

/// mimalloc suits requests, which make many small allocations on one thread and free them on
/// another. Debug builds also count allocations (`allocations.rs`).
#[cfg(not(debug_assertions))]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    #[cfg(target_env = "gnu")]
    if cfg!(target_feature = "crt-static") {
        quorate_common::platform::nss::disable_modules();
    }
    let arguments: Vec<OsString> = std::env::args_os().collect();
    let (program, rest) = match arguments.split_first() {
        Some((program, rest)) => (program.as_os_str(), rest),
        None => (OsStr::new("quorate"), [].as_slice()),
    };
    match tool(program, rest) {
        Some((run, rest)) => {
            allocator::allow_huge_pages(true);
            run(rest)
        }
        None => serve::run(rest),
    }
}

/// The entry point of a subcommand.
type Run = fn(&[OsString]) -> ExitCode;

/// Selects a tool by the binary's name or the first argument, and returns it with its arguments.
/// `None` selects the server.
fn tool<'a>(program: &OsStr, args: &'a [OsString]) -> Option<(Run, &'a [OsString])> {
    match Path::new(program).file_name().and_then(OsStr::to_str) {
        Some("etcdctl") => return Some((ctl::run, args)),
        Some("etcdutl") => return Some((run_utl, args)),
        Some(_) | None => {}
    }
    let (subcommand, rest) = args.split_first()?;
    let run = match subcommand.to_str()? {
        "ctl" => ctl::run,
        "utl" => run_utl,
        "bench" => bench::run,
        "gateway" => quorate_proxy::gateway,
        "grpc-proxy" => quorate_proxy::grpc_proxy,
        _ => return None,
    };
    Some((run, rest))
}

/// The offline tools stream their data, so huge pages would be much of their memory.
fn run_utl(args: &[OsString]) -> ExitCode {
    allocator::allow_huge_pages(false);
    utl::run(args)
}
