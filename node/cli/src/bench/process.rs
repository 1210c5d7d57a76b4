//! Reads the resource usage of processes from `/proc`.

use std::time::Duration;

use quorate_common::platform::procfs::{self, cpu, number_behind};

/// The combined CPU time and memory of a set of processes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Usage {
    /// User and system time since they started.
    pub cpu: Duration,
    /// Resident memory, in KiB.
    pub rss: u64,
    /// Peak resident memory, in KiB.
    pub peak: u64,
}

impl Usage {
    /// Sums the usage of these processes.
    pub(crate) fn of(pids: &[u32]) -> Result<Self, String> {
        let mut sum = Self::default();
        for pid in pids {
            let read_error = |error| format!("--pid {pid}: cannot read /proc/{pid}: {error}");
            let stat = procfs::read(&format!("{pid}/stat")).map_err(read_error)?;
            let status = procfs::read(&format!("{pid}/status")).map_err(read_error)?;
            let cpu =
                cpu(&stat).ok_or_else(|| format!("--pid {pid}: cannot parse the stat file"))?;
            sum.cpu += cpu;
            // A zombie process has no memory lines.
            sum.rss += number_behind(&status, "VmRSS:").unwrap_or(0);
            sum.peak += number_behind(&status, "VmHWM:").unwrap_or(0);
        }
        Ok(sum)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
    fn reads_the_memory_usage_of_this_process() {
        let usage = Usage::of(&[std::process::id()]).unwrap();
        assert!(usage.rss > 0 && usage.peak >= usage.rss, "{usage:?}");
    }

    #[test]
    fn an_unknown_process_is_an_error_that_names_it() {
        let error = Usage::of(&[u32::MAX]).unwrap_err();
        assert!(error.contains("4294967295"), "{error}");
    }
}
