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

use crate::{Failed, weave};

/// The address space limit.
const MEMORY: u32 = 6 << 20;
/// The wall-clock limit as a multiple of the CPU limit, which allows for a busy machine.
const CROWD: u64 = 40;

/// Whether a binary runs a mutant or records coverage.
#[derive(Clone, Copy)]
pub enum With<'a> {
    /// Enables this mutant.
    Mutant(usize),
    /// Enables no mutant, and writes the mutants that it reaches to this file.
    Reached(&'a Path),
}

/// How a process exited.
pub enum End {
    /// It succeeded, with this output.
    Passed(String),
    /// It failed, with this output.
    Failed(String),
    /// It exceeded its time limit.
    Endless,
}

/// Runs `program` with limited memory and at most `seconds` of CPU time.
pub fn run(program: &mut Command, with: With<'_>, seconds: u64) -> Result<End, Failed> {
    let mut command = Command::new("sh");
    let bounded = format!("ulimit -v {MEMORY}; exec \"$0\" \"$@\"");
    let limit = seconds * 100;
    command.args(["-c", &bounded]).arg(program.get_program()).args(program.get_args());
    program.get_current_dir().map(|folder| command.current_dir(folder));
    // Golden transcripts are compared, and never written.
    command.env("INSTA_UPDATE", "no").env("CI", "1").env("RUST_BACKTRACE", "0");
    match with {
        With::Mutant(number) => command.env(weave::SWITCH, number.to_string()),
        With::Reached(file) => command.env(weave::REACHED, file),
    };
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null());
    let failed = |why| Failed(format!("{program:?}: {why}"));
    let mut child = command.spawn().map_err(failed)?;
    let output = child.stdout.take().expect("it is piped");
    let has_failed = Arc::new(AtomicBool::new(false));
    let noted = Arc::clone(&has_failed);
    let reader = spawn(move || {
        let mut told = String::new();
        // Treat a read error as the end of the output.
        for line in BufReader::new(output).lines().map_while(Result::ok) {
            noted.fetch_or(line.ends_with(" ... FAILED"), Ordering::Relaxed);
            told += &line;
            told.push('\n');
        }
        told
    });
    let start = Instant::now();
    let status = loop {
        if let Some(status) = child.try_wait().map_err(failed)? {
            break status;
        }
        let is_endless =
            processor_time(child.id()) > limit || start.elapsed().as_secs() > seconds * CROWD;
        // One failed test is enough.
        if is_endless || has_failed.load(Ordering::Relaxed) {
            child.kill().map_err(failed)?;
            let status = child.wait().map_err(failed)?;
            if is_endless {
                return Ok(End::Endless);
            }
            break status;
        }
        sleep(Duration::from_millis(5));
    };
    let told = reader.join().unwrap_or_default();
    Ok(if status.success() { End::Passed(told) } else { End::Failed(told) })
}

/// Returns the CPU time that a Linux process has used, in hundredths of a second.
fn processor_time(process: u32) -> u64 {
    let status = fs::read_to_string(format!("/proc/{process}/stat")).unwrap_or_default();
    // Skip the process name, which is in parentheses and may contain spaces.
    let fields = status.rsplit_once(')').map(|(_, fields)| fields.split_whitespace());
    let times = fields.into_iter().flatten().skip(11).take(2);
    times.filter_map(|time| time.parse::<u64>().ok()).sum()
}
