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
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use prost::Message;
use quorate_common::logging::clock;
use quorate_common::metrics::values::Counter;
use quorate_core::api::etcdserverpb::ResponseHeader;
use quorate_core::api::wire::Command;
use quorate_core::api::{Failure, METHODS, Method, Response as Applied};
use quorate_core::raft::Entry;
use quorate_core::router::Response;
use quorate_core::store::{InParts, OmittedPairs};
use time::OffsetDateTime;

pub use self::summary::Summary;

/// The threshold for a slow fsync.
const SLOW_SYNC: Duration = Duration::from_secs(1);
/// The rate limit for each kind of warning.
const LINES: u64 = 10;
const SECOND: Duration = Duration::from_secs(1);

thread_local! {
    /// The address of the client that this thread is serving.
    static REMOTE: Cell<Option<SocketAddr>> = const { Cell::new(None) };
}

/// Runs `work` on behalf of a client, so that a slow request can be logged with its address without
/// passing that through every layer.
pub fn serving<T>(remote: Option<SocketAddr>, work: impl FnOnce() -> T) -> T {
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
pub struct SlowLog {
    thresholds: Thresholds,
    /// The number of slow applies and reads.
    pub applies: Counter,
    apply_lines: Lines,
    request_lines: Lines,
}

/// Limits the number of log lines per second.
#[derive(Default)]
struct Lines(Mutex<Option<Second>>);

struct Second {
    begin: Instant,
    shown: u64,
    missing: u64,
}

/// Measures the time spent in each phase of a request.
#[derive(Clone, Copy, Debug)]
pub struct Stopwatch {
    begin: Instant,
    last: Instant,
    parts: [Duration; 4],
}

/// A phase of a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Part {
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
pub struct Report {
    watch: Stopwatch,
    summary: Summary,
    remote: Option<SocketAddr>,
    /// The number of ranges, if it is a read-only transaction.
    ranges: Option<usize>,
    /// The number of key-values read or deleted, and the size of the response.
    size: Option<(usize, usize)>,
    failure: Option<Failure>,
}

/// Times the entries of an apply batch, and collects the slow ones.
pub struct ApplyClock {
    limit: Duration,
    /// When the batch started waiting for the store's lock.
    begin: Instant,
    /// How long it waited for the lock.
    waited: Duration,
    last: Instant,
    slow: Vec<(Entry, Duration)>,
}

/// Logs a slow WAL fsync. Fsyncs are sequential, so this needs no rate limit.
pub fn note_sync(took: Duration) {
    if took > SLOW_SYNC {
        tracing::warn!(?took, "expected-duration" = ?SLOW_SYNC, "slow fdatasync");
    }
}

impl SlowLog {
    pub fn new(thresholds: Thresholds) -> Self {
        Self {
            thresholds,
            applies: Counter::default(),
            apply_lines: Lines::default(),
            request_lines: Lines::default(),
        }
    }

    /// Starts timing a batch that is about to lock the store.
    pub fn apply_clock(&self) -> ApplyClock {
        let now = Instant::now();
        let (limit, waited) = (self.thresholds.apply, Duration::ZERO);
        ApplyClock { limit, begin: now, waited, last: now, slow: Vec::new() }
    }

    /// Logs the slow entries of a batch. Call it after unlocking the store.
    pub fn note_applied(&self, clock: &mut ApplyClock) {
        for (entry, took) in clock.slow.drain(..) {
            self.applies.add(1);
            let Some(missing) = self.apply_lines.next(Instant::now()) else { continue };
            let command = Command::decode(entry.command).unwrap_or_default();
            let summary = command.action.as_ref().map(Summary::of_command);
            tracing::warn!(
                ?took,
                "expected-duration" = ?clock.limit,
                prefix = "",
                request = summary.map(|it| format!("{} {it}", name(it.method))).unwrap_or_default(),
                index = %entry.index,
                "waited-for-readers" = ?clock.waited,
                "lines-left-out" = missing,
                "apply request took too long"
            );
        }
    }

    /// Whether [`Self::note_call`] might log a call.
    pub fn may_be_slow(&self, watch: &Stopwatch) -> bool {
        watch.total() > self.thresholds.apply.min(self.thresholds.request)
    }

    /// Logs a client's request if it was slow.
    pub fn note_call(&self, report: &Report) {
        let took = report.watch.total();
        let prefix = match report.summary.method {
            Some(Method::Range) => Some("read-only range "),
            _ => report.ranges.map(|_| "read-only txn "),
        };
        if let Some(prefix) = prefix.filter(|_| took > self.thresholds.apply) {
            self.applies.add(1);
            self.warn_of_read(report, prefix);
        }
        if took > self.thresholds.request {
            self.warn_of_request(report);
        }
    }

    fn warn_of_read(&self, report: &Report, prefix: &str) {
        let Some(missing) = self.apply_lines.next(Instant::now()) else { return };
        let [consensus, store, _, memory] = report.watch.parts;
        tracing::warn!(
            took = ?report.watch.total(),
            "expected-duration" = ?self.thresholds.apply,
            prefix,
            request = %report.summary,
            response = report.describe(),
            ?consensus,
            ?store,
            ?memory,
            "lines-left-out" = missing,
            "apply request took too long"
        );
    }

    fn warn_of_request(&self, report: &Report) {
        let Some(missing) = self.request_lines.next(Instant::now()) else { return };
        let Report { watch, summary, remote, size, failure, .. } = report;
        let [consensus, store, password, memory] = watch.parts;
        let (count, size) = size.unzip();
        tracing::warn!(
            "start time" = format!("{}Z", clock(OffsetDateTime::now_utc() - watch.begin.elapsed(), ':')),
            "time spent" = ?watch.total(),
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
            "lines-left-out" = missing,
            "request stats"
        );
    }
}

impl Report {
    /// Describes a call of the client that this thread is serving.
    pub fn new(
        watch: Stopwatch,
        summary: Summary,
        outcome: &Result<Response, Failure>,
        omitted: Option<&OmittedPairs>,
    ) -> Self {
        let omitted = omitted.map_or(0, |omitted| omitted.size().1);
        let size = measure(outcome).map(|(count, bytes)| (count, bytes + omitted));
        let ranges =
            if let Ok(Response::Txn(found)) = outcome { Some(found.ranges()) } else { None };
        let failure = outcome.as_ref().err().copied();
        Self { watch, summary, remote: REMOTE.get(), ranges, size, failure }
    }

    /// Starts the report of a RangeStream.
    pub fn of_stream(summary: Summary) -> Self {
        let (watch, remote) = (Stopwatch::new(), REMOTE.get());
        Self { watch, summary, remote, ranges: None, size: None, failure: None }
    }

    /// Adds the time that reading a page took, and its error.
    pub fn add_step(&mut self, watch: &Stopwatch, failure: Option<Failure>) {
        self.watch.parts.iter_mut().zip(watch.parts).for_each(|(part, more)| *part += more);
        self.failure = failure;
    }

    /// Adds a page's key-value count and size.
    pub fn add_page(&mut self, pairs: usize, bytes: usize) {
        let (count, size) = self.size.unwrap_or_default();
        self.size = Some((count + pairs, size + bytes));
    }

    /// Adds the time that loading its values took while the response was sent.
    pub fn add_load_time(&mut self, time: Duration) {
        self.watch.parts[Part::Store as usize] += time;
    }

    /// Returns the times of a range, and whether it succeeded.
    pub fn of_range(&self) -> Option<(&Stopwatch, bool)> {
        (self.summary.method == Some(Method::Range))
            .then_some((&self.watch, self.failure.is_none()))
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

impl Lines {
    /// Returns the number of suppressed lines if another may be logged now, or `None`.
    fn next(&self, now: Instant) -> Option<u64> {
        let mut second = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let present = second.get_or_insert(Second { begin: now, shown: 0, missing: 0 });
        if now.saturating_duration_since(present.begin) >= SECOND {
            (present.begin, present.shown) = (now, 0);
        }
        if present.shown == LINES {
            present.missing += 1;
            return None;
        }
        present.shown += 1;
        Some(std::mem::take(&mut present.missing))
    }
}

impl Stopwatch {
    /// Starts timing.
    pub fn new() -> Self {
        let now = Instant::now();
        Self { begin: now, last: now, parts: [Duration::ZERO; 4] }
    }

    /// Attributes the time since the last lap to a phase, and returns it.
    pub fn lap(&mut self, part: Part) -> Duration {
        let now = Instant::now();
        let took = now - self.last;
        self.parts[part as usize] += took;
        self.last = now;
        took
    }

    fn total(&self) -> Duration {
        self.parts.iter().sum()
    }

    /// Returns the time spent in a phase.
    pub fn part(&self, part: Part) -> Duration {
        self.parts[part as usize]
    }
}

impl ApplyClock {
    /// Records that the store's lock was acquired.
    pub fn locked(&mut self) {
        self.last = Instant::now();
        self.waited = self.last - self.begin;
    }

    /// Records that an entry was applied, and returns how long that took.
    pub fn applied(&mut self, entry: &Entry) -> Duration {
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
    fn only_a_slow_sync_has_a_line() {
        let text = logged(|| {
            note_sync(SLOW_SYNC);
            note_sync(Duration::from_millis(1001));
        });
        let expected = r#""msg":"slow fdatasync","took":"1.001s","expected-duration":"1s"}"#;
        assert!(text.lines().count() == 1 && text.trim_end().ends_with(expected), "{text}");
    }

    #[test]
    fn a_second_has_few_lines_and_the_next_one_says_how_many_are_missing() {
        let (lines, begin) = (Lines::default(), Instant::now());
        let shown = (0..25).filter(|_| lines.next(begin) == Some(0)).count();
        assert_eq!(shown as u64, LINES);
        assert_eq!(lines.next(begin + SECOND), Some(15));
        assert_eq!(lines.next(begin + SECOND), Some(0));
    }
}
