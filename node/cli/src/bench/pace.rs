//! Schedules the requests of a rate-limited workload.
//!
//! Request `n` is due at `start + n / rate`. If a slow response delays a client, the latency of its
//! next request is measured from the due time, since the server caused the delay (Tene,
//! "coordinated omission").

use std::time::{Duration, Instant};

/// Requests per second. `None` means unlimited.
pub(crate) type Rate = Option<u64>;

/// Waits until request `ticket` is due, and returns the start time for its latency.
pub(crate) async fn due(start: Instant, rate: Rate, ticket: u64) -> Instant {
    let Some(rate) = rate else { return Instant::now() };
    let due = start + Duration::from_secs_f64(ticket as f64 / rate as f64);
    if Instant::now() >= due {
        return due;
    }
    tokio::time::sleep_until(due.into()).await;
    // Not `due`: the delay of the timer is not the server's.
    Instant::now()
}
