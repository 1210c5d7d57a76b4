//! Logs slow operations, with etcd's messages.
//!
//! ```text
//!   WAL fsync        "slow fdatasync"                above 1 s
//!   apply or read    "apply request took too long"   above --warning-apply-duration
//!   client request   "request stats"                 above --warning-unary-request-duration
//! ```
//!
//! When a disk stalls, every request is slow, and logging each would make it worse. Each kind is
//! therefore limited to 10 lines per second, and the next line reports how many were suppressed.
//!
//! A fast request costs only a few clock reads and a copy of its key's prefix.

mod summary;

use std::cell::Cell;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use chrono::Utc;
use prost::Message;
use quorate_common::logging::format_timestamp;
use quorate_core::api::etcdserverpb::ResponseHeader;
use quorate_core::api::wire::Command;
use quorate_core::api::{Failure, METHODS, Method, Response as Applied};
use quorate_core::raft::Entry;
use quorate_core::router::Response;
use quorate_core::store::{OmittedPairs, RecordResponse};

pub(crate) use self::summary::Summary;

/// The threshold for a slow fsync.
const SLOW_SYNC: Duration = Duration::from_secs(1);
/// The rate limit for each kind of warning.
const MAX_LINES_PER_SECOND: u64 = 10;
const SECOND: Duration = Duration::from_secs(1);

thread_local! {
    /// The address of the client that this thread is serving.
    static REMOTE: Cell<Option<SocketAddr>> = const { Cell::new(None) };
}

/// Runs `work` on behalf of a client, so that a slow request can be logged with its address without
/// passing that through every layer.
pub(crate) fn with_remote<T>(remote: Option<SocketAddr>, work: impl FnOnce() -> T) -> T {
    let before = REMOTE.replace(remote);
    let done = work();
    REMOTE.set(before);
    done
}

/// The durations above which operations are logged as slow.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Thresholds {
    /// For applying an entry or serving a read.
    pub apply: Duration,
    /// For a client's request as a whole.
    pub request: Duration,
}

/// A member's log of slow operations.
pub(crate) struct SlowLog {
    thresholds: Thresholds,
    /// The number of slow applies and reads.
    pub applies: AtomicU64,
    apply_limiter: RateLimiter,
    request_limiter: RateLimiter,
}

/// Limits the number of log lines per second.
#[derive(Default)]
struct RateLimiter(Mutex<Option<Window>>);

struct Window {
    begin: Instant,
    shown: u64,
    suppressed: u64,
}

/// Measures the time spent in each phase of a request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stopwatch {
    begin: Instant,
    last: Instant,
    phases: [Duration; 4],
}

/// A phase of a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RequestPhase {
    /// Waiting until a command is applied or a read may proceed.
    Consensus,
    /// Reading the store.
    Store,
    /// Verifying a password.
    Password,
    /// Waiting for response memory.
    Memory,
}

/// The details of a finished request.
pub(crate) struct Report {
    stopwatch: Stopwatch,
    summary: Summary,
    remote: Option<SocketAddr>,
    /// The number of ranges, if it is a read-only transaction.
    ranges: Option<usize>,
    /// The number of key-values read or deleted, and the size of the response.
    size: Option<(usize, usize)>,
    failure: Option<Failure>,
}

/// Times the entries of an apply batch, and collects the slow ones.
pub(crate) struct ApplyClock {
    limit: Duration,
    /// When the batch started waiting for the store's lock.
    begin: Instant,
    /// How long it waited for the lock.
    waited: Duration,
    last: Instant,
    slow: Vec<(Entry, Duration)>,
}

/// Logs a slow WAL fsync. Fsyncs are sequential, so this needs no rate limit.
pub(crate) fn log_slow_sync(took: Duration) {
    if took > SLOW_SYNC {
        tracing::warn!(?took, "expected-duration" = ?SLOW_SYNC, "slow fdatasync");
    }
}

impl SlowLog {
    pub(crate) fn new(thresholds: Thresholds) -> Self {
        Self {
            thresholds,
            applies: AtomicU64::default(),
            apply_limiter: RateLimiter::default(),
            request_limiter: RateLimiter::default(),
        }
    }

    /// Starts timing a batch that is about to lock the store.
    pub(crate) fn apply_clock(&self) -> ApplyClock {
        let now = Instant::now();
        let (limit, waited) = (self.thresholds.apply, Duration::ZERO);
        ApplyClock { limit, begin: now, waited, last: now, slow: Vec::new() }
    }

    /// Logs the slow entries of a batch. Call it after unlocking the store.
    pub(crate) fn log_slow_entries(&self, clock: &mut ApplyClock) {
        for (entry, took) in clock.slow.drain(..) {
            self.applies.fetch_add(1, Ordering::Relaxed);
            let Some(suppressed) = self.apply_limiter.admit(Instant::now()) else { continue };
            let command = Command::decode(entry.command).unwrap_or_default();
            let summary = command.action.as_ref().map(Summary::of_command);
            tracing::warn!(
                ?took,
                "expected-duration" = ?clock.limit,
                prefix = "",
                request = summary.map(|it| format!("{} {it}", name(it.method))).unwrap_or_default(),
                index = %entry.index,
                "waited-for-readers" = ?clock.waited,
                "lines-left-out" = suppressed,
                "apply request took too long"
            );
        }
    }

    /// Whether [`Self::log_if_slow`] might log a call.
    pub(crate) fn may_be_slow(&self, stopwatch: &Stopwatch) -> bool {
        stopwatch.total() > self.thresholds.apply.min(self.thresholds.request)
    }

    /// Logs a client's request if it was slow.
    pub(crate) fn log_if_slow(&self, report: &Report) {
        let took = report.stopwatch.total();
        let prefix = match report.summary.method {
            Some(Method::Range) => Some("read-only range "),
            _ => report.ranges.map(|_| "read-only txn "),
        };
        if let Some(prefix) = prefix.filter(|_| took > self.thresholds.apply) {
            self.applies.fetch_add(1, Ordering::Relaxed);
            self.warn_of_read(report, prefix);
        }
        if took > self.thresholds.request {
            self.warn_of_request(report);
        }
    }

    fn warn_of_read(&self, report: &Report, prefix: &str) {
        let Some(suppressed) = self.apply_limiter.admit(Instant::now()) else { return };
        let [consensus, store, _, memory] = report.stopwatch.phases;
        tracing::warn!(
            took = ?report.stopwatch.total(),
            "expected-duration" = ?self.thresholds.apply,
            prefix,
            request = %report.summary,
            response = report.describe(),
            ?consensus,
            ?store,
            ?memory,
            "lines-left-out" = suppressed,
            "apply request took too long"
        );
    }

    fn warn_of_request(&self, report: &Report) {
        let Some(suppressed) = self.request_limiter.admit(Instant::now()) else { return };
        let Report { stopwatch, summary, remote, size, failure, .. } = report;
        let [consensus, store, password, memory] = stopwatch.phases;
        let (count, size) = size.unzip();
        tracing::warn!(
            "start time" = format_timestamp(Utc::now() - stopwatch.begin.elapsed()),
            "time spent" = ?stopwatch.total(),
            remote = remote.map(tracing::field::display),
            "response type" = name(summary.method),
            "request size" = summary.size,
            "response count" = count,
            "response size" = size,
            "request content" = %summary,
            error = failure.as_ref().map(|failure| failure.status().1.to_string()),
            ?consensus,
            ?store,
            ?password,
            ?memory,
            "lines-left-out" = suppressed,
            "request stats"
        );
    }
}

impl Report {
    /// Describes a call of the client that this thread is serving.
    pub(crate) fn new(
        stopwatch: Stopwatch,
        summary: Summary,
        outcome: &Result<Response, Failure>,
        omitted: Option<&OmittedPairs>,
    ) -> Self {
        let omitted = omitted.map_or(0, |omitted| omitted.size().1);
        let size = measure(outcome).map(|(count, bytes)| (count, bytes + omitted));
        let ranges =
            if let Ok(Response::Txn(found)) = outcome { Some(found.ranges()) } else { None };
        let failure = outcome.as_ref().err().copied();
        Self { stopwatch, summary, remote: REMOTE.get(), ranges, size, failure }
    }

    /// Starts the report of a RangeStream.
    pub(crate) fn of_stream(summary: Summary) -> Self {
        let (stopwatch, remote) = (Stopwatch::new(), REMOTE.get());
        Self { stopwatch, summary, remote, ranges: None, size: None, failure: None }
    }

    /// Adds the time that reading a page took, and its error.
    pub(crate) fn add_step(&mut self, stopwatch: &Stopwatch, failure: Option<Failure>) {
        self.stopwatch
            .phases
            .iter_mut()
            .zip(stopwatch.phases)
            .for_each(|(phase, more)| *phase += more);
        self.failure = failure;
    }

    /// Adds a page's key-value count and size.
    pub(crate) fn add_page(&mut self, kvs: usize, bytes: usize) {
        let (count, size) = self.size.unwrap_or_default();
        self.size = Some((count + kvs, size + bytes));
    }

    /// Adds the time that loading its values took while the response was sent.
    pub(crate) fn add_load_time(&mut self, time: Duration) {
        self.stopwatch.phases[RequestPhase::Store as usize] += time;
    }

    /// Returns the times of a range, and whether it succeeded.
    pub(crate) fn of_range(&self) -> Option<(&Stopwatch, bool)> {
        (self.summary.method == Some(Method::Range))
            .then_some((&self.stopwatch, self.failure.is_none()))
    }

    /// Describes the response by count and size, without its contents.
    fn describe(&self) -> String {
        match (&self.failure, self.ranges, self.size) {
            (Some(failure), ..) => failure.status().1.to_string(),
            (None, Some(ranges), Some((_, size))) => format!("responses:{ranges} size:{size}"),
            (None, None, Some((count, size))) => {
                format!("range_response_count:{count} size:{size}")
            }
            (None, _, None) => String::new(),
        }
    }
}

impl RateLimiter {
    /// Returns the number of suppressed lines if another may be logged now, or `None`.
    fn admit(&self, now: Instant) -> Option<u64> {
        let mut second = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let window = second.get_or_insert(Window { begin: now, shown: 0, suppressed: 0 });
        if now.saturating_duration_since(window.begin) >= SECOND {
            (window.begin, window.shown) = (now, 0);
        }
        if window.shown == MAX_LINES_PER_SECOND {
            window.suppressed += 1;
            return None;
        }
        window.shown += 1;
        Some(std::mem::take(&mut window.suppressed))
    }
}

impl Stopwatch {
    /// Starts timing.
    pub(crate) fn new() -> Self {
        let now = Instant::now();
        Self { begin: now, last: now, phases: [Duration::ZERO; 4] }
    }

    /// Attributes the time since the last lap to a phase, and returns it.
    pub(crate) fn lap(&mut self, phase: RequestPhase) -> Duration {
        let now = Instant::now();
        let took = now - self.last;
        self.phases[phase as usize] += took;
        self.last = now;
        took
    }

    fn total(&self) -> Duration {
        self.phases.iter().sum()
    }

    /// Returns the time spent in a phase.
    pub(crate) fn time_in(&self, phase: RequestPhase) -> Duration {
        self.phases[phase as usize]
    }
}

impl ApplyClock {
    /// Records that the store's lock was acquired.
    pub(crate) fn locked(&mut self) {
        self.last = Instant::now();
        self.waited = self.last - self.begin;
    }

    /// Records that an entry was applied, and returns how long that took.
    pub(crate) fn applied(&mut self, entry: &Entry) -> Duration {
        let now = Instant::now();
        let took = now - self.last;
        if took > self.limit {
            self.slow.push((entry.clone(), took));
        }
        self.last = now;
        took
    }
}

fn name(method: Option<Method>) -> &'static str {
    method.map_or("", |method| METHODS[method as usize].1)
}

/// Returns the number of key-values read or deleted and the response size, for a KV request.
fn measure(outcome: &Result<Response, Failure>) -> Option<(usize, usize)> {
    match outcome {
        Ok(Response::Range(found)) => {
            Some((found.pairs(), found.encoded_len(Some(ResponseHeader::default()))))
        }
        Ok(Response::Txn(found)) => Some((found.pairs(), found.encoded_len(found.header))),
        Ok(Response::Applied(Applied::Txn(txn))) => Some((0, txn.encoded_len())),
        Ok(Response::Applied(Applied::Put(put))) => Some((0, put.encoded_len())),
        Ok(Response::Applied(Applied::DeleteRange(delete))) => {
            Some((usize::try_from(delete.deleted).unwrap_or(0), delete.encoded_len()))
        }
        Ok(_) | Err(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn logged(work: impl FnOnce()) -> String {
        let file = tempfile::NamedTempFile::new().unwrap();
        let lines = tracing_subscriber::fmt().event_format(quorate_common::logging::JsonLines);
        tracing::subscriber::with_default(lines.with_writer(file.reopen().unwrap()).finish(), work);
        std::fs::read_to_string(file).unwrap()
    }

    #[test]
    fn only_slow_syncs_are_logged() {
        let text = logged(|| {
            log_slow_sync(SLOW_SYNC);
            log_slow_sync(Duration::from_millis(1001));
        });
        let expected = r#""msg":"slow fdatasync","took":"1.001s","expected-duration":"1s"}"#;
        assert!(text.lines().count() == 1 && text.trim_end().ends_with(expected), "{text}");
    }

    #[test]
    fn rate_limiter_counts_suppressed_lines() {
        let (lines, begin) = (RateLimiter::default(), Instant::now());
        let shown = (0..25).filter(|_| lines.admit(begin) == Some(0)).count();
        assert_eq!(shown as u64, MAX_LINES_PER_SECOND);
        assert_eq!(lines.admit(begin + SECOND), Some(15));
        assert_eq!(lines.admit(begin + SECOND), Some(0));
    }
}
