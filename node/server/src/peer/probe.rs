//! The clock of probes, which measure how long a message to another member and its answer take.
//!
//! Each beat is followed by a probe with the present time, and the peer sends that back at once. So
//! nothing is remembered, and only one clock counts.
//!
//! Not here: the frame of a probe (`link/frames.rs`).

use std::sync::LazyLock;
use std::time::Instant;

static START: LazyLock<Instant> = LazyLock::new(Instant::now);

/// Nanoseconds since some moment in the life of this process.
pub fn now() -> u64 {
    u64::try_from(START.elapsed().as_nanos()).unwrap_or(u64::MAX)
}

/// How long ago a time of this clock was.
pub fn age(time: u64) -> u64 {
    now().saturating_sub(time)
}
