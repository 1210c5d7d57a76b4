//! Puts of new keys by many clients, each on a connection of its own.
//!
//! A put that comes late does not make the next ones come faster: there are never more of them in a
//! second than the load says, however the cluster stumbles. (`quorate bench` does it the other way,
//! to measure all that a slow answer delays.)
//!
//! SIGINT and SIGTERM end a load early, so that its keys can still be removed.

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

use super::ANSWER;
use crate::bench::load::{Outcome, PROGRESS_INTERVAL, Tally};

/// An odd number, so that its products with different numbers differ: it spreads the keys.
const SPREAD: u64 = 0x9e37_79b9_7f4a_7c15;

/// What is put, and how fast.
pub struct Load {
    /// What the keys begin with.
    pub prefix: String,
    /// Bytes of a key behind that.
    pub key_size: usize,
    /// Bytes of a value.
    pub value_size: usize,
    /// Requests under way at a time.
    pub clients: usize,
    /// Requests in all.
    pub total: u64,
    /// The time between two of them, at least.
    pub interval: Duration,
    /// When there are no new ones any more.
    pub duration: Duration,
    /// Whether an error is the end.
    pub ends_at_error: bool,
}

/// When the next put is due.
struct Pace {
    left: u64,
    next: Instant,
    interval: Duration,
    end: Instant,
}

impl Pace {
    /// The number and the time of the next put; `None` after the last one.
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
    /// Puts until the load is done. `show` is told now and then how many answers have come.
    pub async fn run(self, client: &Client, show: impl Fn(u64)) -> Result<Outcome, Failure> {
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
        let mut moments = interval(PROGRESS_INTERVAL);
        loop {
            tokio::select! {
                of_one = clients.join_next() => match of_one {
                    Some(of_one) => tally.add(&of_one.expect("a client does not panic")),
                    None => return Ok(Outcome { tally, elapsed: start.elapsed() }),
                },
                _ = &mut signal, if !is_stopped => {
                    is_stopped = true;
                    run.stop();
                }
                _ = moments.tick() => show(run.done.load(Ordering::Relaxed)),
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
        let error = match timeout(ANSWER, service.put(request)).await {
            Ok(Ok(_)) => None,
            Ok(Err(status)) => Some(error_text(&status)),
            Err(_) => Some("context deadline exceeded".to_owned()),
        };
        match error {
            None => tally.answered(begin.elapsed()),
            Some(text) => {
                tally.failed(text);
                if run.load.ends_at_error {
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
    fn what_was_late_is_not_made_up_for() {
        let start = Instant::now();
        let at = |millis| start + Duration::from_millis(millis);
        let mut pace =
            Pace { left: 9, next: start, interval: Duration::from_millis(10), end: at(1000) };
        // Asked early, the puts are due at their distance. Asked late, they still are.
        let table = [(0, 0), (0, 10), (5, 20), (500, 500), (500, 510), (990, 990)];
        for (now, due) in table {
            assert_eq!(pace.take(at(now)).map(|(_, due)| due), Some(at(due)), "{now}");
        }
        assert_eq!(pace.take(at(990)), None, "the next one would come after the end");
    }
}
