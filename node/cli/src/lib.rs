//! The command-line tools: `quorate ctl`, `quorate utl` and `quorate bench`.

#![warn(clippy::print_stderr, reason = "it can panic: use `to_stderr!`")]

pub mod bench;
pub mod ctl;
mod invocation;
mod output;
mod partial_file;
mod progress;
pub mod utl;

/// Lets the fuzz tests measure how much memory a parser allocates.
#[cfg(test)]
#[global_allocator]
static ALLOCATOR: quorate_fuzz::Memory = quorate_fuzz::Memory::SYSTEM;
