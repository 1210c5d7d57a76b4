//! Process metrics of members and proxies. Those from `/proc` are omitted on systems without it.
//!
//! The collector of the `prometheus` crate rounds CPU time to whole seconds, and lacks several of
//! etcd's series.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use super::scrape::Scrape;
use crate::platform::procfs::{self, HERTZ, cpu, field, number_behind};
use crate::{logging, version};

/// The number of allocations, if the binary's allocator counts them.
pub static ALLOCATIONS: AtomicU64 = AtomicU64::new(0);

/// A snapshot of the process's resource usage.
#[derive(Debug, Default)]
pub struct Process {
    /// User and system CPU time of all threads.
    pub cpu: Duration,
    /// Resident memory in bytes.
    pub resident: u64,
    /// Virtual memory in bytes.
    pub virtual_memory: u64,
    /// The virtual memory limit. `None` means unlimited.
    pub max_virtual_memory: Option<u64>,
    /// Open files.
    pub open_files: u64,
    /// Limit of open files.
    pub max_files: u64,
    /// The start time, in seconds since the Unix epoch.
    pub start_seconds: u64,
    /// Bytes that the network namespace of the process has received and sent.
    pub network: [u64; 2],
}

impl Process {
    /// Reads the current values.
    pub fn read() -> Self {
        let stat = procfs::read("self/stat").unwrap_or_default();
        let status = procfs::read("self/status").unwrap_or_default();
        let limits = procfs::read("self/limits").unwrap_or_default();
        Self {
            cpu: cpu(&stat).unwrap_or_default(),
            resident: labelled(&status, "VmRSS:") * 1024,
            virtual_memory: labelled(&status, "VmSize:") * 1024,
            open_files: procfs::open_files().unwrap_or(0),
            max_files: labelled(&limits, "Max open files"),
            max_virtual_memory: number_behind(&limits, "Max address space"),
            network: network(),
            start_seconds: boot_time() + field(&stat, 22).unwrap_or(0) / HERTZ,
        }
    }

    /// Adds the metrics to a scrape.
    pub fn export(&self, scrape: &mut Scrape) {
        let help = "Always 1; the label is the Quorate release.";
        scrape.gauges("quorate_build_info", help, ["version"], [([version::OWN.to_owned()], 1)]);
        let help = "Log lines that were dropped because an output was blocked or failed.";
        scrape.counter("quorate_log_lines_dropped_total", help, logging::outputs::dropped_lines());
        if !procfs::EXISTS {
            return;
        }
        let cpu = self.cpu.as_secs_f64();
        scrape.counter("process_cpu_seconds_total", "Process CPU time in seconds.", cpu);
        scrape.gauge(
            "process_resident_memory_bytes",
            "Resident memory size in bytes.",
            self.resident,
        );
        scrape.gauge(
            "process_virtual_memory_bytes",
            "Virtual memory size in bytes.",
            self.virtual_memory,
        );
        let max = self.max_virtual_memory.map_or(-1, |max| i64::try_from(max).unwrap_or(-1));
        let help = "Virtual memory limit in bytes; -1 means unlimited.";
        scrape.gauge("process_virtual_memory_max_bytes", help, max);
        scrape.gauge("process_open_fds", "Number of open file descriptors.", self.open_files);
        scrape.gauge("process_max_fds", "Maximum number of file descriptors.", self.max_files);
        scrape.gauge("os_fd_used", "Number of open file descriptors.", self.open_files);
        scrape.gauge("os_fd_limit", "Maximum number of file descriptors.", self.max_files);
        if let count @ 1.. = ALLOCATIONS.load(Ordering::Relaxed) {
            scrape.counter("quorate_process_allocations_total", "Heap allocations.", count);
        }
        let help = "Process start time in seconds since the Unix epoch.";
        scrape.gauge("process_start_time_seconds", help, self.start_seconds);
        let [received, sent] = self.network;
        let help = "Bytes received by the network namespace of the process.";
        scrape.counter("process_network_receive_bytes_total", help, received);
        let help = "Bytes sent by the network namespace of the process.";
        scrape.counter("process_network_transmit_bytes_total", help, sent);
    }
}

/// Returns the number of minor page faults, or `None` without `/proc`.
pub fn page_faults() -> Option<u64> {
    field(&procfs::read("self/stat").ok()?, 10)
}

fn labelled(text: &str, label: &str) -> u64 {
    number_behind(text, label).unwrap_or(0)
}

/// Reads `InOctets` and `OutOctets` from `netstat`, where rows of names and values alternate.
fn network() -> [u64; 2] {
    let table = procfs::read("self/net/netstat").unwrap_or_default();
    let mut rows = table.lines().filter_map(|line| line.strip_prefix("IpExt:"));
    let (names, values) = (rows.next().unwrap_or_default(), rows.next().unwrap_or_default());
    ["InOctets", "OutOctets"].map(|name| {
        let mut pairs = names.split_whitespace().zip(values.split_whitespace());
        pairs.find_map(|(head, value)| (head == name).then_some(value)?.parse().ok()).unwrap_or(0)
    })
}

fn boot_time() -> u64 {
    labelled(&procfs::read("stat").unwrap_or_default(), "btime")
}
