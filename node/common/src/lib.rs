//! Code shared by the server, the proxies and the command-line tools: TLS, URLs, Go formats,
//! gRPC stubs, listeners, logging and system calls.
//!
//! This crate is internal to the workspace and has no stable API.

#![warn(clippy::print_stderr, reason = "it can panic: use `to_stderr!`")]

pub mod causes;
pub mod clock;
pub mod command_line;
pub mod descriptors;
pub mod diagnosis;
pub mod fs;
pub mod go;
pub mod grpc;
pub mod http;
pub mod logging;
pub mod metrics;
pub mod net;
pub mod platform;
pub mod runtime;
pub mod shell;
pub mod stream;
pub mod systemd;
pub mod text_file;
pub mod tls;
pub mod url;
pub mod version;

/// Lets the fuzz tests measure how much memory a parser allocates.
#[cfg(test)]
#[global_allocator]
static ALLOCATOR: quorate_fuzz::Memory = quorate_fuzz::Memory::SYSTEM;
