//! Tells a step that hangs from one that only waits for a busy machine.
//!
//! On Linux, the limits count the CPU time of the node's process group, and the time in which none
//! of its threads could run. Elsewhere, only the limit on elapsed time applies.

use std::time::{Duration, Instant};
use std::{fmt, fs};

const SAMPLE_INTERVAL: Duration = Duration::from_millis(200);
const MAX_CPU: Duration = Duration::from_secs(2);
/// The first step includes the start of an interpreter, or a compiler.
const MAX_FIRST_CPU: Duration = Duration::from_secs(20);
const MAX_FIRST_IDLE: Duration = Duration::from_secs(10);
const MAX_IDLE: Duration = Duration::from_secs(3);
const MAX_ELAPSED: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug)]
pub(crate) enum Hang {
    Busy(Duration),
    Idle { has_partial_line: bool },
    Slow,
}

#[derive(Debug)]
pub(crate) struct Watchdog {
    group: u32,
    max_cpu: Duration,
    max_idle: Duration,
    started: Instant,
    sampled: Instant,
    first_cpu: Option<Duration>,
    last_cpu: Duration,
    idle: Duration,
}

/// The state of a process group.
#[derive(Default)]
struct Sample {
    cpu: Duration,
    is_runnable: bool,
}

impl Watchdog {
    pub(crate) fn new(group: u32, is_first_step: bool) -> Self {
        let (max_cpu, max_idle) =
            if is_first_step { (MAX_FIRST_CPU, MAX_FIRST_IDLE) } else { (MAX_CPU, MAX_IDLE) };
        let (last_cpu, idle, now) = (Duration::ZERO, Duration::ZERO, Instant::now());
        Self {
            group,
            max_cpu,
            max_idle,
            started: now,
            sampled: now,
            first_cpu: None,
            last_cpu,
            idle,
        }
    }

    pub(crate) fn check(&mut self, has_partial_line: bool) -> Result<(), Hang> {
        if self.sampled.elapsed() < SAMPLE_INTERVAL {
            return Ok(());
        } else if self.started.elapsed() > MAX_ELAPSED {
            return Err(Hang::Slow);
        }
        self.sampled = Instant::now();
        let Some(Sample { cpu, is_runnable }) = sample(self.group) else { return Ok(()) };
        let is_idle = !is_runnable && cpu == self.last_cpu;
        self.idle = if is_idle { self.idle + SAMPLE_INTERVAL } else { Duration::ZERO };
        self.last_cpu = cpu;
        if cpu.saturating_sub(*self.first_cpu.get_or_insert(cpu)) > self.max_cpu {
            Err(Hang::Busy(self.max_cpu))
        } else if self.idle >= self.max_idle {
            Err(Hang::Idle { has_partial_line })
        } else {
            Ok(())
        }
    }
}

/// Reads `/proc/PID/stat`, whose fields proc_pid_stat(5) describes.
fn sample(group: u32) -> Option<Sample> {
    let mut sample = None;
    for entry in fs::read_dir("/proc").ok()?.flatten() {
        let Ok(stat) = fs::read_to_string(entry.path().join("stat")) else { continue };
        let fields = stat_fields(&stat);
        if fields.get(2).and_then(|id| id.parse().ok()) != Some(group) {
            continue;
        }
        // The user and system time of the process and of its finished children.
        let ticks: u64 = fields.get(11..15)?.iter().filter_map(|it| it.parse::<u64>().ok()).sum();
        let total = sample.get_or_insert_with(Sample::default);
        total.cpu += Duration::from_millis(1000 * ticks / rustix::param::clock_ticks_per_second());
        for thread in fs::read_dir(entry.path().join("task")).into_iter().flatten().flatten() {
            let stat = fs::read_to_string(thread.path().join("stat")).unwrap_or_default();
            total.is_runnable |= matches!(stat_fields(&stat).first(), Some(&("R" | "D")));
        }
    }
    sample
}

/// Returns the fields after the command's name, which may contain spaces.
fn stat_fields(stat: &str) -> Vec<&str> {
    stat.rsplit(')').next().unwrap_or_default().split_whitespace().collect()
}

impl fmt::Display for Hang {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Busy(limit) => write!(f, "used {limit:?} of CPU time in one step; look for an infinite loop"),
            Self::Idle { has_partial_line: true } => {
                f.write_str("is waiting, but its last line has no line feed")
            }
            Self::Idle { has_partial_line: false } => {
                f.write_str("is waiting, but has not written `done`; end each step with that line, and flush stdout")
            }
            Self::Slow => write!(f, "has not finished one step in {MAX_ELAPSED:?}"),
        }
    }
}
