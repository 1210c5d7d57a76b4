//! Measures CPU time, which is independent of other load on the machine.

use std::fs;
use std::time::Duration;

/// Returns the CPU time of this process, with a resolution of 10 ms. Linux only.
#[must_use]
pub fn cpu_time() -> Option<Duration> {
    let status = fs::read_to_string("/proc/self/stat").ok()?;
    // Skip the command name, which is in parentheses and may contain spaces.
    let fields = status.rsplit_once(')')?.1.split_whitespace();
    let times: Vec<u64> = fields.skip(11).take(2).filter_map(|time| time.parse().ok()).collect();
    Some(Duration::from_millis(10 * times.iter().sum::<u64>()))
}
