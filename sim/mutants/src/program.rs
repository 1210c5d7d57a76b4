//! Runs a binary under resource limits, because a mutant may loop forever or exhaust memory.
//!
//! The main limit is CPU time, which does not depend on the machine's load.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{sleep, spawn};
use std::time::{Duration, Instant};

use crate::{FatalError, instrument};

/// The address space limit.
const MAX_MEMORY_KIB: u32 = 6 << 20;
/// The wall-clock limit as a multiple of the CPU limit, which allows for a busy machine.
const WALL_TIME_FACTOR: u64 = 40;

/// Whether a binary runs a mutant or records coverage.
#[derive(Clone, Copy)]
pub(crate) enum RunMode<'a> {
    /// Enables this mutant.
    Mutant(usize),
    /// Enables no mutant, and writes the mutants that it reaches to this file.
    Coverage(&'a Path),
}

/// How a process exited.
pub(crate) enum Exit {
    /// It succeeded, with this output.
    Passed(String),
    /// It failed, with this output.
    Failed(String),
    /// It exceeded its time limit.
    TimedOut,
}

/// Runs `program` with limited memory and at most `seconds` of CPU time.
pub(crate) fn run(
    program: &mut Command,
    mode: RunMode<'_>,
    seconds: u64,
) -> Result<Exit, FatalError> {
    let mut command = Command::new("sh");
    let bounded = format!("ulimit -v {MAX_MEMORY_KIB}; exec \"$0\" \"$@\"");
    let limit = seconds * 100;
    command.args(["-c", &bounded]).arg(program.get_program()).args(program.get_args());
    program.get_current_dir().map(|folder| command.current_dir(folder));
    // Golden transcripts are compared, and never written.
    command.env("INSTA_UPDATE", "no").env("CI", "1").env("RUST_BACKTRACE", "0");
    match mode {
        RunMode::Mutant(number) => command.env(instrument::SWITCH, number.to_string()),
        RunMode::Coverage(file) => command.env(instrument::REACHED, file),
    };
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null());
    let failed = |error| FatalError(format!("{program:?}: {error}"));
    let mut child = command.spawn().map_err(failed)?;
    let output = child.stdout.take().expect("it is piped");
    let has_failed = Arc::new(AtomicBool::new(false));
    let failure_flag = Arc::clone(&has_failed);
    let reader = spawn(move || {
        let mut text = String::new();
        // Treat a read error as the end of the output.
        for line in BufReader::new(output).lines().map_while(Result::ok) {
            failure_flag.fetch_or(line.ends_with(" ... FAILED"), Ordering::Relaxed);
            text += &line;
            text.push('\n');
        }
        text
    });
    let start = Instant::now();
    let status = loop {
        if let Some(status) = child.try_wait().map_err(failed)? {
            break status;
        }
        let timed_out =
            cpu_time(child.id()) > limit || start.elapsed().as_secs() > seconds * WALL_TIME_FACTOR;
        // One failed test is enough.
        if timed_out || has_failed.load(Ordering::Relaxed) {
            child.kill().map_err(failed)?;
            let status = child.wait().map_err(failed)?;
            if timed_out {
                return Ok(Exit::TimedOut);
            }
            break status;
        }
        sleep(Duration::from_millis(5));
    };
    let text = reader.join().unwrap_or_default();
    Ok(if status.success() { Exit::Passed(text) } else { Exit::Failed(text) })
}

/// Returns the CPU time that a Linux process has used, in hundredths of a second.
fn cpu_time(process: u32) -> u64 {
    let status = fs::read_to_string(format!("/proc/{process}/stat")).unwrap_or_default();
    // Skip the process name, which is in parentheses and may contain spaces.
    let fields = status.rsplit_once(')').map(|(_, fields)| fields.split_whitespace());
    let times = fields.into_iter().flatten().skip(11).take(2);
    times.filter_map(|time| time.parse::<u64>().ok()).sum()
}
