//! The log outputs of the process: waiting for them, and flushing them when it exits.
//!
//! Without [`super::start`], as in an embedded member, there are none and nothing waits.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::ffi::c_int;
use std::io::{self, Write};
use std::sync::{LazyLock, OnceLock};
use std::time::{Duration, Instant};

use quorate_core::limits::LineKind;

use super::sink::Sink;
use super::without_credentials;
use crate::runtime::is_late_cancellation;

/// The total time that an exit waits for blocked outputs.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

static OUTPUTS: OnceLock<Vec<Sink>> = OnceLock::new();
/// Takes direct prints, even if stderr is not a log output.
static STDERR: OnceLock<Sink> = OnceLock::new();
static EXIT_BEGAN: LazyLock<Instant> = LazyLock::new(Instant::now);

// SAFETY: this is the signature in the C standard, and any function is a valid argument.
unsafe extern "C" {
    safe fn atexit(handler: extern "C" fn()) -> c_int;
}

pub(super) fn install(outputs: Vec<Sink>, stderr: Sink) {
    if OUTPUTS.set(outputs).is_ok() && STDERR.set(stderr).is_ok() {
        // This covers every `process::exit` as well as a return from `main`.
        atexit(flush);
    }
}

fn all() -> impl Iterator<Item = &'static Sink> {
    OUTPUTS.get().into_iter().flatten()
}

extern "C" fn flush() {
    all().chain(STDERR.get()).for_each(|sink| sink.flush(*EXIT_BEGAN + FLUSH_TIMEOUT));
}

/// Returns the number of dropped lines, summed over the outputs.
pub(crate) fn dropped_lines() -> u64 {
    all().map(Sink::dropped).sum()
}

/// Returns the longest time for which an output has been writing one line, or has delayed a request.
pub fn write_wait() -> Duration {
    all().filter_map(Sink::write_wait).max().unwrap_or_default()
}

/// Whether every output has space for more lines of `--log-requests`.
pub fn admits_requests() -> bool {
    all().all(Sink::admits_requests)
}

/// Waits until every output has had space for more lines of `--log-requests`.
pub async fn admit_request() {
    for sink in all() {
        sink.admit_request().await;
    }
}

/// Waits until every output has written the lines that were logged so far.
pub async fn written() {
    for sink in all() {
        sink.written().await;
    }
}

/// Implements [`crate::to_stderr`].
pub fn print(line: String) {
    print_as(line, LineKind::Ordinary);
}

/// Prints the last line on stderr, and flushes all outputs.
pub(super) fn print_fatal(line: String) {
    // Another output may lead to the same pipe or file.
    all().for_each(|sink| sink.flush(*EXIT_BEGAN + FLUSH_TIMEOUT / 2));
    print_as(line, LineKind::Fatal);
    flush();
}

fn print_as(mut line: String, kind: LineKind) {
    line.push('\n');
    match STDERR.get() {
        Some(stderr) => stderr.push(&line, kind),
        None => _ = io::stderr().write_all(without_credentials(&line).as_bytes()),
    }
}

/// Aborts the process on a panic, so that other threads cannot continue with inconsistent state.
/// The default hook would block on a full stderr.
pub fn abort_on_panic() {
    std::panic::set_hook(Box::new(|panic| {
        if is_late_cancellation(panic.payload()) {
            return;
        }
        let (thread, backtrace) = (std::thread::current(), Backtrace::capture());
        let mut report = format!("thread '{}' {panic}", thread.name().unwrap_or("<unnamed>"));
        if backtrace.status() == BacktraceStatus::Captured {
            report = format!("{report}\nstack backtrace:\n{backtrace}");
        }
        print_fatal(report);
        std::process::abort();
    }));
}
