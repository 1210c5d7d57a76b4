//! The put workload: many clients write new keys, each over its own connection.
//!
//! Late puts are not compensated for, so the rate never exceeds the target. (`quorate bench` does
//! catch up, to measure every delay that a slow response causes.)
//!
//! SIGINT and SIGTERM stop the workload early, so that its keys can still be deleted.

use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use quorate_client::client::{Client, UserChannel};
use quorate_client::failure::Failure;
use quorate_client::status::error_text;
use quorate_common::grpc::stubs::etcdserverpb::kv_client::KvClient;
use quorate_common::runtime::wait_for_signal;
use quorate_core::api::etcdserverpb::PutRequest;
use tokio::task::JoinSet;
use tokio::time::{Instant, interval, sleep_until, timeout};

use super::REQUEST_TIMEOUT;
use crate::bench::load::{Outcome, PROGRESS_INTERVAL, Tally};

/// Scatters the keys. Multiplying by an odd number keeps them distinct.
const SPREAD: u64 = 0x9e37_79b9_7f4a_7c15;

/// The parameters of the workload.
pub(crate) struct Load {
    /// The key prefix.
    pub prefix: String,
    /// The key size in bytes, excluding the prefix.
    pub key_size: usize,
    /// The value size in bytes.
    pub value_size: usize,
    /// The number of concurrent requests.
    pub clients: usize,
    /// The total number of requests.
    pub total: u64,
    /// The minimum time between requests.
    pub interval: Duration,
    /// The time after which no new request starts.
    pub duration: Duration,
    /// Whether the first error stops the workload.
    pub stops_on_error: bool,
}

/// The schedule of the remaining puts.
struct Pace {
    left: u64,
    next: Instant,
    interval: Duration,
    end: Instant,
}

impl Pace {
    /// Returns the number and due time of the next put, or `None` after the last.
    fn take(&mut self, now: Instant) -> Option<(u64, Instant)> {
        let due = self.next.max(now);
        if self.left == 0 || due >= self.end {
            return None;
        }
        self.left -= 1;
        self.next = due + self.interval;
        Some((self.left, due))
    }
}

struct RunState {
    load: Load,
    value: Bytes,
    pace: Mutex<Pace>,
    done: AtomicU64,
}

impl Load {
    /// Runs the workload. Periodically calls `show` with the number of completed requests.
    pub(crate) async fn run(self, client: &Client, show: impl Fn(u64)) -> Result<Outcome, Failure> {
        let channels = client.connections(self.clients).await?;
        let start = Instant::now();
        let pace = Pace {
            left: self.total,
            next: start,
            interval: self.interval,
            end: start + self.duration,
        };
        let value = Bytes::from(vec![0; self.value_size]);
        let (pace, done) = (Mutex::new(pace), AtomicU64::new(0));
        let run = Arc::new(RunState { load: self, value, pace, done });
        let mut clients = JoinSet::new();
        for channel in channels {
            clients.spawn(put(Arc::clone(&run), channel));
        }
        let mut tally = Tally::new();
        let mut signal = pin!(wait_for_signal());
        let mut is_stopped = false;
        let mut progress_timer = interval(PROGRESS_INTERVAL);
        loop {
            tokio::select! {
                result = clients.join_next() => match result {
                    Some(result) => tally.add(&result.expect("a client does not panic")),
                    None => return Ok(Outcome { tally, elapsed: start.elapsed() }),
                },
                _ = &mut signal, if !is_stopped => {
                    is_stopped = true;
                    run.stop();
                }
                _ = progress_timer.tick() => show(run.done.load(Ordering::Relaxed)),
            }
        }
    }
}

impl RunState {
    fn take(&self) -> Option<(u64, Instant)> {
        self.pace.lock().unwrap_or_else(PoisonError::into_inner).take(Instant::now())
    }

    fn stop(&self) {
        self.pace.lock().unwrap_or_else(PoisonError::into_inner).left = 0;
    }

    fn request(&self, number: u64) -> PutRequest {
        let (prefix, size) = (&self.load.prefix, self.load.key_size);
        let key = format!("{prefix}{:0<size$x}", number.wrapping_mul(SPREAD));
        PutRequest { key: key.into(), value: self.value.clone(), ..PutRequest::default() }
    }
}

async fn put(run: Arc<RunState>, channel: UserChannel) -> Tally {
    let mut service = KvClient::new(channel);
    let mut tally = Tally::new();
    while let Some((number, due)) = run.take() {
        sleep_until(due).await;
        let request = run.request(number);
        let begin = Instant::now();
        let error = match timeout(REQUEST_TIMEOUT, service.put(request)).await {
            Ok(Ok(_)) => None,
            Ok(Err(status)) => Some(error_text(&status)),
            Err(_) => Some("context deadline exceeded".to_owned()),
        };
        match error {
            None => tally.record_response(begin.elapsed()),
            Some(text) => {
                tally.record_failure(text);
                if run.load.stops_on_error {
                    run.stop();
                }
            }
        }
        run.done.fetch_add(1, Ordering::Relaxed);
    }
    tally
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn late_puts_do_not_cause_a_burst() {
        let start = Instant::now();
        let at = |millis| start + Duration::from_millis(millis);
        let mut pace =
            Pace { left: 9, next: start, interval: Duration::from_millis(10), end: at(1000) };
        // Puts stay an interval apart, whether the client is early or late.
        let table = [(0, 0), (0, 10), (5, 20), (500, 500), (500, 510), (990, 990)];
        for (now, due) in table {
            assert_eq!(pace.take(at(now)).map(|(_, due)| due), Some(at(due)), "{now}");
        }
        assert_eq!(pace.take(at(990)), None, "the next one would come after the end");
    }
}
