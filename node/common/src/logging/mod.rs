//! Log output, as text or JSON. It goes to stderr by default.
//!
//! ```text
//!   event --filter--> stderr, a terminal     2026-01-02T03:04:05.678901Z  INFO found a leader ..
//!                \--> server.log             {"level":"info","ts":"2026-01-02T03:04:05.678Z", ..
//! ```
//! Use `info` for events in the member's life cycle, `warn` for anything that needs an operator's
//! attention, and `debug` for every input and output of consensus.
//!
//! Each output has a buffer and a thread (`sink.rs`), so logging never blocks.

mod backups;
mod credentials;
mod file;
mod json;
pub mod outputs;
mod sink;
mod stderr;
pub mod throttle;

pub use self::backups::BackupPolicy;
pub use self::credentials::without_credentials;
pub use self::file::Rotation;
pub use self::json::JsonLines;

use std::fmt;
use std::io::{self, IsTerminal, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use chrono::{DateTime, SecondsFormat, Utc};
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::{Layer, SubscriberExt};
use tracing_subscriber::util::SubscriberInitExt;

use self::file::LogFile;
use self::sink::Sink;

/// The logging configuration.
#[derive(Clone, Debug)]
pub struct LogConfig {
    /// The most verbose level that is logged.
    pub level: LevelFilter,
    /// The format. The default is text on a terminal and JSON elsewhere.
    pub format: Option<Format>,
    /// The destinations.
    pub outputs: Vec<Output>,
    /// How files are rotated. `None` disables rotation.
    pub rotation: Option<Rotation>,
}

/// The format of a line.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Format {
    /// One line of text per event.
    Text,
    /// One JSON object per event.
    Json,
}

/// A destination for log output.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Output {
    /// Standard error, which systemd forwards to its journal.
    Stderr,
    /// Standard output.
    Stdout,
    /// A file, opened for appending.
    File(PathBuf),
}

/// Libraries of which only warnings are logged.
const QUIET: [&str; 7] =
    ["fjall", "lsm_tree", "h2", "hyper", "hyper_util", "object_store", "tonic"];

/// The target of the request log. A flag enables its `info` lines, which ignore the log level.
pub const REQUESTS: &str = "quorate::requests";

/// Whether stderr is a terminal and the only log output.
static IS_ON_TERMINAL: AtomicBool = AtomicBool::new(false);

/// Starts logging. A second call changes nothing.
pub fn start(config: &LogConfig) -> Result<(), String> {
    let level = config.level;
    let quiet = QUIET.map(|library| (library, LevelFilter::WARN.min(level)));
    let filter = Targets::new().with_default(level).with_targets(quiet);
    let filter = filter.with_target(REQUESTS, LevelFilter::INFO.max(level));
    let is_on_terminal = config.outputs == [Output::Stderr] && io::stderr().is_terminal();
    IS_ON_TERMINAL.store(is_on_terminal, Ordering::Relaxed);
    let stderr = open_standard("stderr", io::stderr())?;
    let (mut layers, mut sinks) = (Vec::new(), Vec::new());
    for output in &config.outputs {
        let (sink, is_terminal) = match output {
            Output::Stderr => stderr.clone(),
            Output::Stdout => open_standard("stdout", io::stdout())?,
            Output::File(path) => open_file(path, config.rotation.clone())
                .map_err(|error| format!("--log-outputs: {}: {error}", path.display()))?,
        };
        sinks.push(sink.clone());
        let lines = tracing_subscriber::fmt::layer().with_writer(sink);
        let default_format =
            if is_terminal && !is_called_etcd() { Format::Text } else { Format::Json };
        layers.push(match config.format.unwrap_or(default_format) {
            Format::Text => lines.with_target(false).with_ansi(false).boxed(),
            Format::Json => lines.event_format(JsonLines).boxed(),
        });
    }
    // This fails only if a subscriber is already installed.
    if tracing_subscriber::registry().with(layers).with(filter).try_init().is_ok() {
        outputs::install(sinks, stderr.0);
    }
    Ok(())
}

/// Programs that run `etcd` expect JSON even on a terminal, such as that of `docker run -t`.
fn is_called_etcd() -> bool {
    std::env::args_os().next().is_some_and(|program| PathBuf::from(program).ends_with("etcd"))
}

/// Returns a sink for stdout or stderr, and whether that is a terminal.
fn open_standard(name: &str, stream: impl AsFd + Send + 'static) -> Result<(Sink, bool), String> {
    let is_terminal = stream.as_fd().is_terminal();
    // A blocked write must not hold the standard library's lock on the stream.
    let sink = Sink::start(name.to_owned(), move |line| Ok(rustix::io::write(&stream, line)?));
    Ok((sink.map_err(|error| format!("cannot start threads: {error}"))?, is_terminal))
}

/// Returns a sink for a file, and whether that is a terminal.
fn open_file(path: &Path, rotation: Option<Rotation>) -> io::Result<(Sink, bool)> {
    // Opening a FIFO blocks until it has a reader, so that is left to the sink's thread.
    let mut file = if path.metadata().is_ok_and(|data| data.file_type().is_fifo()) {
        rustix::fs::access(path, rustix::fs::Access::WRITE_OK)?;
        None
    } else {
        Some(LogFile::open(path, rotation.clone())?)
    };
    let is_terminal = file.as_ref().is_some_and(|file| file.file().is_terminal());
    let path = path.to_owned();
    let sink = Sink::start(path.display().to_string(), move |line| match &mut file {
        Some(file) => file.write(line),
        None => file.insert(LogFile::open(&path, rotation.clone())?).write(line),
    })?;
    Ok((sink, is_terminal))
}

/// Formats a time as `2026-12-21T05:08:00.123Z`.
pub fn format_timestamp(time: DateTime<Utc>) -> String {
    time.to_rfc3339_opts(SecondsFormat::Millis, true)
}

/// Reports why the process is exiting, on stderr and in the log. Skips the log if it goes to the
/// same terminal.
pub fn report_fatal(reason: impl fmt::Display) {
    if !IS_ON_TERMINAL.load(Ordering::Relaxed) {
        tracing::error!("{reason}");
    }
    outputs::print_fatal(format!("quorate: {reason}"));
}
