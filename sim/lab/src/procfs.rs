//! Reads `/proc/PID/stat`, whose fields proc_pid_stat(5) describes. Only Linux has it.

use std::fs;
use std::time::Duration;

use rustix::param::{clock_ticks_per_second, page_size};
use rustix::process::Pid;

pub(crate) struct Stat {
    pub id: Pid,
    pub parent: Option<Pid>,
    pub group: Option<Pid>,
    /// The user and system time of the process and of its finished children.
    pub cpu: Duration,
    pub resident_bytes: u64,
}

/// Returns the processes whose ID is at least `first`.
pub(crate) fn processes(first: Pid) -> impl Iterator<Item = Stat> {
    fs::read_dir("/proc").into_iter().flatten().flatten().filter_map(move |entry| {
        let id = entry.file_name().to_str()?.parse().ok().filter(|id| *id >= first.as_raw_pid());
        let id = Pid::from_raw(id?)?;
        let stat = fs::read_to_string(entry.path().join("stat")).ok()?;
        let fields = fields(&stat);
        let process = |position: usize| {
            Pid::from_raw(fields.get(position)?.parse().ok().filter(|id| *id > 0)?)
        };
        let ticks: u64 = fields.get(11..15)?.iter().filter_map(|it| it.parse::<u64>().ok()).sum();
        Some(Stat {
            id,
            parent: process(1),
            group: process(2),
            cpu: Duration::from_millis(1000 * ticks / clock_ticks_per_second()),
            resident_bytes: fields.get(21)?.parse::<u64>().ok()? * page_size() as u64,
        })
    })
}

impl Stat {
    /// Whether any of its threads runs, or waits for a CPU or a disk.
    pub(crate) fn is_runnable(&self) -> bool {
        let threads = fs::read_dir(format!("/proc/{}/task", self.id.as_raw_pid()));
        threads.into_iter().flatten().flatten().any(|thread| {
            let stat = fs::read_to_string(thread.path().join("stat")).unwrap_or_default();
            matches!(fields(&stat).first(), Some(&("R" | "D")))
        })
    }
}

/// Returns the fields after the command's name, which may contain spaces.
fn fields(stat: &str) -> Vec<&str> {
    stat.rsplit(')').next().unwrap_or_default().split_whitespace().collect()
}
