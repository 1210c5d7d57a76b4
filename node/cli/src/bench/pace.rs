//! When each request of a load is due.
//!
//! With a rate, request n is due at start + n / rate. If a slow answer has held up a client, the latency
//! of its next request counts from the time at which that was due: the server has caused the delay
//! (Tene, "coordinated omission").

use std::time::{Duration, Instant};

/// Requests per second. `None`: as fast as the answers come.
pub type Rate = Option<u64>;

/// Waits until request `ticket` is due; returns the time from which its latency counts.
pub async fn due(start: Instant, rate: Rate, ticket: u64) -> Instant {
    let Some(rate) = rate else { return Instant::now() };
    let due = start + Duration::from_secs_f64(ticket as f64 / rate as f64);
    if Instant::now() >= due {
        return due;
    }
    tokio::time::sleep_until(due.into()).await;
    // Not `due`: the delay of the timer is not the server's.
    Instant::now()
}
