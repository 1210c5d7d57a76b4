//! Metrics of gRPC calls, by method and status code.
//!
//! ```text
//!   begin ---> Call ---> unary response       counted by its status code
//!                |-----> streamed response    messages are counted; the trailers have the code
//!                \-----> dropped              the client disconnected or timed out
//! ```
//!
//! The counters of each method are looked up at startup, so a unary call costs five increments. As
//! in etcd, its message counts follow from how it started and finished. Latencies are measured only
//! with `--metrics=extensive`.
//!
//! Difference from etcd: a request that cannot be decoded is counted too.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use http::{HeaderMap, HeaderName};
use prometheus::{Histogram, HistogramVec, IntCounter, IntCounterVec, Registry};
use quorate_common::grpc::deadline::TIMEOUT;
pub(crate) use quorate_common::grpc::deadline::timeout;
use quorate_common::grpc::methods::{METHODS, Method};
use quorate_common::metric_group;
use quorate_common::net::remote::VersionIndex;
use quorate_core::api::read_timeout;
use tonic::{Code, Status};

use super::{Metrics, buckets};

/// The names of the gRPC status codes, by number.
const CODES: [&str; 17] = [
    "OK",
    "Canceled",
    "Unknown",
    "InvalidArgument",
    "DeadlineExceeded",
    "NotFound",
    "AlreadyExists",
    "PermissionDenied",
    "ResourceExhausted",
    "FailedPrecondition",
    "Aborted",
    "OutOfRange",
    "Unimplemented",
    "Internal",
    "Unavailable",
    "DataLoss",
    "Unauthenticated",
];
const OK: usize = 0;
const CANCELED: usize = 1;
const UNKNOWN: usize = 2;
const DEADLINE_EXCEEDED: usize = 4;

/// The milliseconds by which a client's deadline may precede our estimate. Its timer started before
/// the request arrived, and our clock advances every 10 ms.
const GRACE: u64 = 30;

/// The maximum number of distinct client version labels.
const MAX_VERSIONS: usize = 32;
/// The maximum length of a client version.
const MAX_VERSION_LEN: usize = 64;

static CLIENT_VERSION: HeaderName = HeaderName::from_static("client-api-version");

const UNARY: &str = "unary";

/// Streams that never finish. A deadline is the client's way to close one, and not a failure.
const ENDLESS: [&str; 4] = [
    "/etcdserverpb.Watch/Watch",
    "/etcdserverpb.Lease/LeaseKeepAlive",
    "/v3electionpb.Election/Observe",
    "/grpc.health.v1.Health/Watch",
];

metric_group! {
    /// The metrics of all methods.
    pub struct Vectors {
        /// RPCs started.
        started: IntCounterVec = "grpc_server_started_total"
            by ["grpc_method", "grpc_service", "grpc_type"],
        /// RPCs completed, by status code.
        handled: IntCounterVec = "grpc_server_handled_total"
            by ["grpc_method", "grpc_service", "grpc_type", "grpc_code"],
        /// gRPC messages received.
        received: IntCounterVec = "grpc_server_msg_received_total"
            by ["grpc_method", "grpc_service", "grpc_type"],
        /// gRPC messages sent.
        sent: IntCounterVec = "grpc_server_msg_sent_total"
            by ["grpc_method", "grpc_service", "grpc_type"],
        /// RPC latency in seconds.
        times: HistogramVec = "grpc_server_handling_seconds"
            by ["grpc_method", "grpc_service", "grpc_type"] in buckets::calls(),
        /// Client requests, by reported API version.
        by_version: IntCounterVec = "etcd_server_client_requests_total"
            by ["client_api_version", "type"],
        /// Client streams that failed with a receive error.
        bad_streams: IntCounterVec = "etcd_network_server_stream_failures_total" by ["API", "Type"],
    }
}

/// The metrics of one method.
#[derive(Debug)]
struct Counts {
    started: IntCounter,
    handled: [IntCounter; CODES.len()],
    received: IntCounter,
    sent: IntCounter,
    /// The latency, if enabled.
    time: Option<Histogram>,
}

/// All gRPC calls.
#[derive(Debug)]
pub(crate) struct Calls {
    vectors: Vectors,
    /// In the order of `METHODS`.
    methods: Vec<Counts>,
    versions: [Version; MAX_VERSIONS],
}

/// The call counts for one reported client version.
#[derive(Debug, Default)]
struct Version {
    name: OnceLock<Box<str>>,
    /// Unary calls and streams. Each is exported from its first call on.
    calls: [OnceLock<IntCounter>; 2],
}

/// A kind of bidirectional stream.
#[derive(Clone, Copy, Debug)]
pub(crate) enum StreamKind {
    KeepAlive,
    Watch,
}

/// A call in progress. Dropping it counts it as canceled or timed out.
#[derive(Debug)]
pub(crate) struct Call {
    metrics: Arc<Metrics>,
    method: usize,
    begin: Option<Instant>,
    /// Its start on the metrics clock, and the client's timeout.
    timeout: Option<(u64, Timeout)>,
    has_ended: bool,
}

/// Returns the name of a code, as the `grpc_code` label has it.
pub(crate) fn code_name(code: Code) -> &'static str {
    CODES[code as usize]
}

impl Call {
    /// Counts a new call, or returns `None` for an unknown method. A connection's first call
    /// determines its client `version`.
    pub(crate) fn begin(
        metrics: &Arc<Metrics>,
        path: &str,
        headers: &HeaderMap,
        version: &OnceLock<VersionIndex>,
    ) -> Option<Self> {
        let method = METHODS.iter().position(|method| method.path == path)?;
        let calls = &metrics.calls;
        let counts = &calls.methods[method];
        counts.started.inc();
        let version = version.get_or_init(|| {
            let version = headers.get(&CLIENT_VERSION).and_then(|version| version.to_str().ok());
            calls.version(version.unwrap_or("unknown"))
        });
        let is_stream = METHODS[method].kind != UNARY;
        if !is_stream {
            counts.received.inc();
        }
        calls.count_version(version, is_stream);
        let timeout = headers.get(&TIMEOUT).and_then(|timeout| Timeout::new(timeout.as_bytes()));
        let timeout = timeout.map(|timeout| (metrics.clock.load(Relaxed), timeout));
        let begin = counts.time.is_some().then(Instant::now);
        Some(Self { metrics: Arc::clone(metrics), method, begin, timeout, has_ended: false })
    }

    /// Whether this is a streaming call.
    pub(crate) fn is_stream(&self) -> bool {
        METHODS[self.method].kind != UNARY
    }

    /// Returns the time since it began, if calls are timed.
    pub(crate) fn elapsed(&self) -> Duration {
        self.begin.map(|begin| begin.elapsed()).unwrap_or_default()
    }

    /// Corrects the time since it began.
    pub(crate) fn set_elapsed(&mut self, elapsed: Duration) {
        self.begin = self.begin.and_then(|_| Instant::now().checked_sub(elapsed));
    }

    /// Returns the counter of the messages that a stream receives from the client.
    pub(crate) fn received(&self) -> IntCounter {
        self.metrics.calls.methods[self.method].received.clone()
    }

    /// Counts messages sent to the client.
    pub(crate) fn sent(&self, messages: u64) {
        self.metrics.calls.methods[self.method].sent.inc_by(messages);
    }

    /// Finishes the call with the numeric status `code`.
    pub(crate) fn end(mut self, code: usize) {
        self.count_end(code);
    }

    fn count_end(&mut self, code: usize) {
        self.has_ended = true;
        let counts = &self.metrics.calls.methods[self.method];
        let is_endless = || ENDLESS.contains(&METHODS[self.method].path);
        let code = match code {
            DEADLINE_EXCEEDED if self.timeout.is_some() && is_endless() => CANCELED,
            code if code < CODES.len() => code,
            _ => UNKNOWN,
        };
        counts.handled[code].inc();
        if code == OK && !self.is_stream() {
            counts.sent.inc();
        }
        if let (Some(time), Some(begin)) = (&counts.time, self.begin) {
            time.observe(begin.elapsed().as_secs_f64());
        }
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        if !self.has_ended {
            let time = |begin: u64| self.metrics.clock.load(Relaxed) - begin + GRACE;
            let is_late = self.timeout.is_some_and(|(begin, timeout)| {
                timeout.milliseconds().is_some_and(|timeout| time(begin) >= timeout)
            });
            self.count_end(if is_late { DEADLINE_EXCEEDED } else { CANCELED });
        }
    }
}

/// An unparsed `grpc-timeout` value, such as `500m` for half a second. It is parsed only for the
/// few calls that are abandoned.
#[derive(Clone, Copy, Debug)]
struct Timeout([u8; 9]);

impl Timeout {
    /// Copies the value, or returns `None` if it is too long.
    fn new(text: &[u8]) -> Option<Self> {
        let mut kept = [0; 9];
        kept.get_mut(..text.len())?.copy_from_slice(text);
        Some(Self(kept))
    }

    fn milliseconds(self) -> Option<u64> {
        read_timeout(self.0.split(|byte| *byte == 0).next()?)
    }
}

impl Counts {
    fn new(vectors: &Vectors, method: &Method, is_timed: bool) -> Self {
        let labels @ [name, service, kind] = method.labels();
        let handled = |code| vectors.handled.with_label_values(&[name, service, kind, code]);
        Self {
            started: vectors.started.with_label_values(&labels),
            handled: CODES.map(handled),
            received: vectors.received.with_label_values(&labels),
            sent: vectors.sent.with_label_values(&labels),
            time: is_timed.then(|| vectors.times.with_label_values(&labels)),
        }
    }
}

impl Calls {
    /// Creates zeroed counters. `is_timed` enables latency histograms.
    pub(crate) fn new(registry: &Registry, is_timed: bool) -> Self {
        let vectors = Vectors::new(registry, &[]);
        let methods = METHODS.iter().map(|it| Counts::new(&vectors, it, is_timed)).collect();
        Self { vectors, methods, versions: Default::default() }
    }

    fn count_version(&self, index: &VersionIndex, is_stream: bool) {
        let version = &self.versions[index.0];
        let counter = version.calls[usize::from(is_stream)].get_or_init(|| {
            let name = version.name.get().expect("a slot is named before its index is returned");
            let kind = if is_stream { "stream" } else { "unary" };
            self.vectors.by_version.with_label_values(&[&**name, kind])
        });
        counter.inc();
    }

    /// Returns the slot for a client version. The last slot, `other`, is shared by overlong
    /// versions and those that find no free slot.
    fn version(&self, version: &str) -> VersionIndex {
        let last = MAX_VERSIONS - 1;
        let claims = |slot: &Version| match slot.name.get() {
            Some(name) => **name == *version,
            None => **slot.name.get_or_init(|| version.into()) == *version,
        };
        let slots = if version.len() <= MAX_VERSION_LEN { last } else { 0 };
        VersionIndex(self.versions[..slots].iter().position(claims).unwrap_or_else(|| {
            self.versions[last].name.get_or_init(|| "other".into());
            last
        }))
    }

    /// Counts a stream error if it means that the client sent an invalid message, rather than
    /// disconnected.
    pub(crate) fn count_bad_stream(&self, kind: StreamKind, status: &Status) {
        if matches!(status.code(), Code::Internal | Code::OutOfRange) {
            let api = match kind {
                StreamKind::KeepAlive => "lease-keepalive",
                StreamKind::Watch => "watch",
            };
            self.vectors.bad_streams.with_label_values(&[api, "receive"]).inc();
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_common::metrics::scrape::Scrape;
    use quorate_fuzz::fuzz::Fuzz;

    use super::*;

    #[test]
    fn deadlines_are_read_as_grpc_writes_them() {
        for (text, read) in [("5S", Some(5000)), ("1500m", Some(1500)), ("2000000u", Some(2000))] {
            let timeout = Timeout::new(text.as_bytes()).unwrap();
            assert_eq!(timeout.milliseconds(), read, "{text}");
        }
        for text in ["", "S", "5", "-1S", "5x"] {
            assert_eq!(Timeout::new(text.as_bytes()).unwrap().milliseconds(), None, "{text}");
        }
        assert!(Timeout::new(b"999999999S").is_none());
    }

    #[test]
    fn excess_client_versions_share_one_label() {
        let registry = Registry::new();
        let calls = Calls::new(&registry, false);
        let versions = (0..100).map(|n| n.to_string()).chain(["3".to_owned()]);
        for version in ["9".repeat(65)].into_iter().chain(versions) {
            calls.count_version(&calls.version(&version), false);
        }
        let mut scrape = Scrape::default();
        scrape.gather(&registry);
        let scrape = scrape.encode();
        assert!(scrape.contains("{client_api_version=\"3\",type=\"unary\"} 2\n"), "{scrape}");
        assert!(scrape.contains("{client_api_version=\"other\",type=\"unary\"} 70\n"), "{scrape}");
        assert!(!scrape.contains("999"), "{scrape}");
    }

    #[test]
    fn fuzz_timeouts() {
        let seeds = ["5S", "1500m", "2000000u", "99999999H", "18446744073709551615n"];
        Fuzz::new("timeouts").seeds(seeds).run(|text| {
            if let Some(kept) = Timeout::new(text) {
                let _ = kept.milliseconds();
            }
            let _ = read_timeout(text);
        });
    }
}
