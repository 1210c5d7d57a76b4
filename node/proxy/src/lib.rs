//! The proxies between clients and a cluster: `quorate gateway` and `quorate grpc-proxy`.
//!
//! ```text
//!   gateway start      forwards TCP connections to available members    tcp.rs
//!   grpc-proxy start   forwards, coalesces and caches gRPC calls        grpc/
//!   --proxy on         the gRPC proxy, with etcd's legacy flags         legacy.rs
//! ```
//! Flags, output and exit codes match etcd's. This crate does the I/O for the state machines in the
//! core's `proxy/`.

#![warn(clippy::print_stderr, reason = "it can panic: use `to_stderr!`")]

mod clock;
mod discovery;
mod flags;
mod grpc;
pub mod legacy;
mod tcp;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::{CommandFactory, Parser};
use quorate_common::logging::{self, LogConfig, Output};
use quorate_common::{command_line, to_stderr};
use tracing_subscriber::filter::LevelFilter;

use self::flags::{GatewayCommand, GatewayLine, GrpcProxyCommand, GrpcProxyLine};

/// Runs `quorate gateway` with the arguments after those two words.
pub fn gateway(arguments: &[OsString]) -> ExitCode {
    match parse_args::<GatewayLine>("quorate gateway", arguments) {
        Ok(GatewayLine { command: Some(GatewayCommand::Start(flags)) }) => {
            finish(init_logging(LevelFilter::INFO).and_then(|()| tcp::run(&flags)))
        }
        Ok(GatewayLine { command: None }) => help::<GatewayLine>("quorate gateway"),
        Err(code) => code,
    }
}

/// Runs `quorate grpc-proxy` with the arguments after those two words.
pub fn grpc_proxy(arguments: &[OsString]) -> ExitCode {
    match parse_args::<GrpcProxyLine>("quorate grpc-proxy", arguments) {
        Ok(GrpcProxyLine { command: Some(GrpcProxyCommand::Start(flags)) }) => {
            let started = init_logging(flags.log_level()).and_then(|()| flags.check());
            finish(started.and_then(grpc::run))
        }
        Ok(GrpcProxyLine { command: None }) => help::<GrpcProxyLine>("quorate grpc-proxy"),
        Err(code) => code,
    }
}

/// Parses the arguments, or prints an error or the help and returns the exit code.
fn parse_args<Line: Parser>(program: &str, arguments: &[OsString]) -> Result<Line, ExitCode> {
    let arguments = command_line::normalize(&Line::command(), arguments);
    if let Err(error) = command_line::check_paths_and_names(&Line::command(), &arguments) {
        to_stderr!("{program}: {error}");
        return Err(ExitCode::FAILURE);
    }
    let words = std::iter::once(OsString::from(program)).chain(arguments);
    Line::try_parse_from(words).map_err(|error| {
        if error.use_stderr() {
            to_stderr!("{}", error.to_string().trim_end());
            return ExitCode::FAILURE;
        }
        // Ignore a closed stdout.
        let _ = error.print();
        ExitCode::SUCCESS
    })
}

fn help<Line: CommandFactory>(program: &'static str) -> ExitCode {
    print!("{}", Line::command().bin_name(program).render_help());
    ExitCode::SUCCESS
}

fn finish(served: Result<(), String>) -> ExitCode {
    match served {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            logging::report_fatal(error);
            ExitCode::FAILURE
        }
    }
}

fn init_logging(level: LevelFilter) -> Result<(), String> {
    logging::outputs::abort_on_panic();
    let outputs = vec![Output::Stderr];
    logging::start(&LogConfig { level, format: None, outputs, rotation: None })
}
