//! The clock for probes, which measure the round-trip time to a peer.
//!
//! Each keepalive is followed by a probe with the current time, which the peer echoes immediately.
//! This needs no state, and uses only the sender's clock.

use std::sync::LazyLock;
use std::time::Instant;

static START: LazyLock<Instant> = LazyLock::new(Instant::now);

/// Returns the nanoseconds since an arbitrary point in this process.
pub(crate) fn now() -> u64 {
    u64::try_from(START.elapsed().as_nanos()).unwrap_or(u64::MAX)
}

/// Returns the nanoseconds elapsed since `time`.
pub(crate) fn age(time: u64) -> u64 {
    now().saturating_sub(time)
}
