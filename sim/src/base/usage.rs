//! The CPU time and the memory of this process, which other load on the machine does not affect.

use std::time::Duration;

/// What the process has used so far.
#[derive(Clone, Copy, Debug, Default)]
pub struct Usage {
    /// The CPU time of all threads.
    pub cpu_time: Duration,
    /// The largest resident set size, in bytes.
    pub peak_memory: u64,
}

impl Usage {
    /// Measures it.
    #[cfg(unix)]
    #[must_use]
    pub fn now() -> Self {
        // SAFETY: `rusage` consists of integers, and the call writes only to it.
        let usage = unsafe {
            let mut usage: libc::rusage = std::mem::zeroed();
            libc::getrusage(libc::RUSAGE_SELF, &raw mut usage);
            usage
        };
        let duration = |time: libc::timeval| {
            Duration::from_secs(time.tv_sec as u64) + Duration::from_micros(time.tv_usec as u64)
        };
        let unit = if cfg!(target_os = "macos") { 1 } else { 1024 };
        Self {
            cpu_time: duration(usage.ru_utime) + duration(usage.ru_stime),
            peak_memory: usage.ru_maxrss as u64 * unit,
        }
    }

    /// A browser does not report it.
    #[cfg(not(unix))]
    #[must_use]
    pub fn now() -> Self {
        Self::default()
    }
}
