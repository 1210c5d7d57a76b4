//! What runs cost: processor time, which does not depend on what else the machine does.

use std::fs;
use std::time::Duration;

/// Processor time of this process so far, as Linux tells it, in hundredths of seconds.
#[must_use]
pub fn processor_time() -> Option<Duration> {
    let status = fs::read_to_string("/proc/self/stat").ok()?;
    // The name of the program stands before, in brackets, and may hold blanks.
    let fields = status.rsplit_once(')')?.1.split_whitespace();
    let times: Vec<u64> = fields.skip(11).take(2).filter_map(|time| time.parse().ok()).collect();
    Some(Duration::from_millis(10 * times.iter().sum::<u64>()))
}
