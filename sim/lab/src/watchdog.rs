//! Limits the time and the memory of a node.
//!
//! It tells a step that hangs from one that only waits for a busy machine. On Linux, the limits of a
//! step count the CPU time of the node's process group, and the time in which none of its threads
//! could run. Elsewhere, only the limits on elapsed time apply.

use std::fmt;
use std::time::{Duration, Instant};

use rustix::process::Pid;

use crate::procfs;

/// How often a slow step is sampled.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(200);
/// How often a process with fast steps is sampled, for its memory.
const MEMORY_INTERVAL: Duration = Duration::from_millis(500);
/// It is also sampled before these steps, so that a short run gets the same verdict each time.
const SAMPLED_STEPS: [u64; 3] = [2, 32, 256];
const MAX_CPU: Duration = Duration::from_secs(2);
/// The first step includes the start of an interpreter, or a compiler.
const MAX_FIRST_CPU: Duration = Duration::from_secs(20);
const MAX_FIRST_IDLE: Duration = Duration::from_secs(10);
const MAX_IDLE: Duration = Duration::from_secs(3);
const MAX_ELAPSED: Duration = Duration::from_secs(60);

/// The limits that an instructor can change.
#[derive(Clone, Copy, Debug, clap::Args)]
#[command(next_help_heading = "Limits")]
pub(crate) struct Limits {
    /// The elapsed time of one run
    #[arg(long, value_name = "SECONDS", default_value_t = Self::DEFAULT.time_limit, value_parser = 1..)]
    pub time_limit: i64,
    /// The resident memory of one node, on Linux
    #[arg(long, value_name = "MIB", default_value_t = Self::DEFAULT.memory_limit, value_parser = 1..)]
    pub memory_limit: i64,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Exceeded {
    StepCpu(Duration),
    StepIdle { has_partial_line: bool },
    StepTime,
    RunTime(Limits),
    Memory(Limits),
}

#[derive(Debug)]
pub(crate) struct Watchdog {
    group: Pid,
    limits: Limits,
    run_started: Instant,
    sampled: Instant,
    steps: u64,
    step: StepUsage,
}

#[derive(Debug)]
struct StepUsage {
    started: Instant,
    first_cpu: Option<Duration>,
    last_cpu: Duration,
    idle: Duration,
}

/// The state of a process group.
#[derive(Default)]
struct Sample {
    cpu: Duration,
    resident_bytes: u64,
    is_runnable: bool,
}

impl Limits {
    const DEFAULT: Self = Self { time_limit: 300, memory_limit: 2048 };

    /// Returns the flags of those that differ from their defaults.
    pub(crate) fn flags(self) -> Vec<String> {
        let mut flags = Vec::new();
        if self.time_limit != Self::DEFAULT.time_limit {
            flags.push(format!("--time-limit {}", self.time_limit));
        }
        if self.memory_limit != Self::DEFAULT.memory_limit {
            flags.push(format!("--memory-limit {}", self.memory_limit));
        }
        flags
    }
}

impl StepUsage {
    fn new(started: Instant) -> Self {
        Self { started, first_cpu: None, last_cpu: Duration::ZERO, idle: Duration::ZERO }
    }
}

impl Watchdog {
    pub(crate) fn new(group: Pid, limits: Limits, run_started: Instant) -> Self {
        let now = Instant::now();
        Self { group, limits, run_started, sampled: now, steps: 0, step: StepUsage::new(now) }
    }

    pub(crate) fn begin_step(&mut self) -> Result<(), Exceeded> {
        let now = Instant::now();
        self.steps += 1;
        self.step = StepUsage::new(now);
        if (now - self.run_started).as_secs() >= self.limits.time_limit.unsigned_abs() {
            return Err(Exceeded::RunTime(self.limits));
        }
        if now - self.sampled >= MEMORY_INTERVAL {
            self.sample(Pid::INIT)?;
        } else if SAMPLED_STEPS.contains(&self.steps) {
            // This is cheaper, and misses a child only if process IDs have just wrapped around.
            self.sample(self.group)?;
        }
        Ok(())
    }

    /// Checks a step that has not finished yet.
    pub(crate) fn check(&mut self, has_partial_line: bool) -> Result<(), Exceeded> {
        if self.sampled.max(self.step.started).elapsed() < SAMPLE_INTERVAL {
            return Ok(());
        } else if self.step.started.elapsed() > MAX_ELAPSED {
            return Err(Exceeded::StepTime);
        }
        let Some(Sample { cpu, is_runnable, .. }) = self.sample(Pid::INIT)? else { return Ok(()) };
        let (max_cpu, max_idle) =
            if self.steps == 1 { (MAX_FIRST_CPU, MAX_FIRST_IDLE) } else { (MAX_CPU, MAX_IDLE) };
        let step = &mut self.step;
        let is_idle = !is_runnable && cpu == step.last_cpu;
        step.idle = if is_idle { step.idle + SAMPLE_INTERVAL } else { Duration::ZERO };
        step.last_cpu = cpu;
        if cpu.saturating_sub(*step.first_cpu.get_or_insert(cpu)) > max_cpu {
            Err(Exceeded::StepCpu(max_cpu))
        } else if step.idle >= max_idle {
            Err(Exceeded::StepIdle { has_partial_line })
        } else {
            Ok(())
        }
    }

    /// Checks the memory. Returns `None` if the system does not show the group.
    fn sample(&mut self, first: Pid) -> Result<Option<Sample>, Exceeded> {
        self.sampled = Instant::now();
        let mut sample = None;
        for process in procfs::processes(first).filter(|it| it.group == Some(self.group)) {
            let total = sample.get_or_insert_with(Sample::default);
            total.cpu += process.cpu;
            total.resident_bytes += process.resident_bytes;
            total.is_runnable |= process.is_runnable();
            if total.resident_bytes >> 20 > self.limits.memory_limit.unsigned_abs() {
                return Err(Exceeded::Memory(self.limits));
            }
        }
        Ok(sample)
    }
}

impl fmt::Display for Exceeded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::StepCpu(limit) => write!(f, "used {limit:?} of CPU time in one step; look for an infinite loop"),
            Self::StepIdle { has_partial_line: true } => {
                f.write_str("is waiting, but its last line has no line feed")
            }
            Self::StepIdle { has_partial_line: false } => {
                f.write_str("is waiting, but has not written `done`; end each step with that line, and flush stdout")
            }
            Self::StepTime => write!(f, "has not finished one step in {MAX_ELAPSED:?}"),
            Self::RunTime(limits) => {
                write!(f, "and the other nodes have not finished one run in {} s (--time-limit)", limits.time_limit)
            }
            Self::Memory(limits) => {
                write!(f, "uses more than {} MiB of memory (--memory-limit)", limits.memory_limit)
            }
        }
    }
}
