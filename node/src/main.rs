//! `quorate`: one binary, its subcommands, its names.
//!
//! ```text
//! quorate [flags]        one member of a cluster (`serve/`)
//! quorate ctl ...        the command-line client (`ctl/`), also when called as `etcdctl`
//! quorate utl ...        tools for backups and stopped members (`utl/`), also when called as `etcdutl`
//! quorate bench ...      the load generator (`bench/`)
//! quorate gateway ...    forwards connections to members (`proxy/`)
//! quorate grpc-proxy ..  forwards calls, and joins what can be joined (`proxy/`)
//! ```
//!
//! Not here: anything that could be wrong in a distributed way. That is the core's.

#![warn(clippy::print_stderr, reason = "it can panic: use `to_stderr!`")]

use std::ffi::{OsStr, OsString};
use std::path::Path;
use std::process::ExitCode;

#[macro_use]
mod stderr;

#[cfg(all(debug_assertions, not(test)))]
mod allocations;
mod auth;
mod authority;
mod bench;
mod call;
mod causes;
mod codec;
mod connections;
mod ctl;
mod discovery;
mod executor;
mod gateway;
mod handshake;
mod hosts;
mod http;
mod listener;
mod messages;
#[cfg(target_env = "gnu")]
mod nss;
mod peer;
mod ports;
mod procfs;
mod proxy;
mod received;
mod rpc;
mod serve;
mod service;
mod starting;
mod stream;
mod text_file;
mod tls;
mod utl;
mod v2;
mod wire;

/// Requests are many small allocations on one thread that are freed on another. Builds without
/// optimisation count them (`allocations.rs`).
#[cfg(not(any(test, debug_assertions)))]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Tests count how much a parser takes.
#[cfg(test)]
#[global_allocator]
static ALLOCATOR: quorate_reached::Memory = quorate_reached::Memory::SYSTEM;

fn main() -> ExitCode {
    #[cfg(target_env = "gnu")]
    nss::disable_modules_if_static();
    let arguments: Vec<OsString> = std::env::args_os().collect();
    let (program, rest) = match arguments.split_first() {
        Some((program, rest)) => (program.as_os_str(), rest),
        None => (OsStr::new("quorate"), [].as_slice()),
    };
    match tool(program, rest) {
        Some((run, rest)) => {
            serve::allocator::allow_huge_pages(true);
            run(rest)
        }
        None => serve::run(rest),
    }
}

/// Runs a program with its command line.
type Run = fn(&[OsString]) -> ExitCode;

/// What the name of the program or its first word asks for, and its command line; none: the server.
fn tool<'a>(program: &OsStr, line: &'a [OsString]) -> Option<(Run, &'a [OsString])> {
    match Path::new(program).file_name().and_then(OsStr::to_str) {
        Some("etcdctl") => return Some((ctl::run, line)),
        Some("etcdutl") => return Some((utl::run, line)),
        Some(_) | None => {}
    }
    let (word, rest) = line.split_first()?;
    let run = match word.to_str()? {
        "ctl" => ctl::run,
        "utl" => utl::run,
        "bench" => bench::run,
        "gateway" => proxy::gateway,
        "grpc-proxy" => proxy::grpc_proxy,
        _ => return None,
    };
    Some((run, rest))
}
