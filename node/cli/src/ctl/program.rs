//! Runs and terminates child processes, and describes their failures as Go does.

use std::ffi::OsStr;
use std::io::{self, ErrorKind};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::ExitStatusExt;
use std::process::{Child, Command, ExitStatus};
use std::time::{Duration, Instant};

use quorate_common::go;
use rustix::io::retry_on_intr;
use rustix::process::{Pid, Signal, WaitOptions, wait};
use tokio::task::{JoinError, JoinHandle, spawn_blocking};

use super::process_tree::ProcessTree;

/// The time from SIGTERM to SIGKILL.
const GRACE_PERIOD: Duration = Duration::from_secs(10);
/// How often the processes of a terminated command are listed.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The failure of a child process.
#[derive(PartialEq, Eq, Debug)]
pub(crate) struct Failed {
    /// The exit code, or 255 after a signal. `None` if the process did not start.
    pub code: Option<u8>,
    /// The message, in Go's wording.
    pub reason: String,
}

/// A child process that can be terminated with all its descendants. There can be only one at a time,
/// because it waits for every child of this process.
pub(crate) struct Running {
    tree: ProcessTree,
    status: JoinHandle<io::Result<ExitStatus>>,
}

/// Runs a command to completion, without blocking the runtime.
pub(crate) async fn run(command: Command) -> Result<(), Failed> {
    let mut child = spawn(command)?;
    result_of(spawn_blocking(move || child.wait()).await)
}

impl Running {
    /// Starts a command.
    pub(crate) fn start(command: Command) -> Result<Self, Failed> {
        let mut tree = ProcessTree::new();
        let pid = Pid::from_child(&spawn(command)?);
        tree.add(pid);
        Ok(Self { tree, status: spawn_blocking(move || reap_until(pid)) })
    }

    /// Waits until the process exits. This is cancel safe.
    pub(crate) async fn wait(&mut self) -> Result<(), Failed> {
        result_of((&mut self.status).await)
    }

    /// Sends SIGTERM to the process and its descendants, and waits for them. Those that outlast the
    /// grace period get SIGKILL.
    pub(crate) async fn terminate(self) {
        if self.status.is_finished() {
            return;
        }
        let mut tree = self.tree;
        tree.refresh();
        tree.signal(Signal::TERM);
        let start = Instant::now();
        while !tree.is_empty() {
            if start.elapsed() >= GRACE_PERIOD {
                return tree.signal(Signal::KILL);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
            tree.refresh();
        }
    }
}

fn spawn(mut command: Command) -> Result<Child, Failed> {
    let child = command.spawn();
    child.map_err(|error| Failed { code: None, reason: not_started(command.get_program(), &error) })
}

/// Waits for the child `pid`. Adopted processes that exit meanwhile would otherwise stay as zombies.
fn reap_until(pid: Pid) -> io::Result<ExitStatus> {
    loop {
        if let Some((exited, status)) = retry_on_intr(|| wait(WaitOptions::empty()))?
            && exited == pid
        {
            return Ok(ExitStatus::from_raw(status.as_raw()));
        }
    }
}

fn result_of(waited: Result<io::Result<ExitStatus>, JoinError>) -> Result<(), Failed> {
    let reason = match waited {
        Ok(Ok(status)) if status.success() => return Ok(()),
        Ok(Ok(status)) => return Err(exit_failure(status)),
        Ok(Err(reason)) => reason.to_string(),
        Err(reason) => reason.to_string(),
    };
    Err(Failed { code: None, reason })
}

fn exit_failure(status: ExitStatus) -> Failed {
    if let Some(code) = status.code() {
        // The system keeps the lowest byte only.
        return Failed { code: u8::try_from(code).ok(), reason: format!("exit status {code}") };
    }
    let signal = status.signal().unwrap_or_default();
    let name = signal_name(signal).map_or_else(|| format!("signal {signal}"), str::to_owned);
    let core = if status.core_dumped() { " (core dumped)" } else { "" };
    Failed { code: Some(u8::MAX), reason: format!("signal: {name}{core}") }
}

/// Returns Go's name for a fatal signal whose number is the same on every Unix.
fn signal_name(signal: i32) -> Option<&'static str> {
    Some(match signal {
        1 => "hangup",
        2 => "interrupt",
        3 => "quit",
        4 => "illegal instruction",
        6 => "aborted",
        8 => "floating point exception",
        9 => "killed",
        11 => "segmentation fault",
        13 => "broken pipe",
        14 => "alarm clock",
        15 => "terminated",
        _ => return None,
    })
}

fn not_started(name: &OsStr, reason: &io::Error) -> String {
    let is_path = name.as_bytes().contains(&b'/');
    match reason.kind() {
        ErrorKind::NotFound if !is_path => {
            format!("exec: {}: executable file not found in $PATH", go::quote(name.as_bytes()))
        }
        kind => {
            let text = match kind {
                ErrorKind::NotFound => "no such file or directory".to_owned(),
                ErrorKind::PermissionDenied => "permission denied".to_owned(),
                _ => reason.to_string(),
            };
            format!("fork/exec {}: {text}", name.to_string_lossy())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn failures_are_worded_as_in_go() {
        let table = [
            ("exit 7", Some(7), "exit status 7"),
            ("kill -TERM $$", Some(255), "signal: terminated"),
        ];
        for (script, code, reason) in table {
            let mut command = Command::new("sh");
            command.args(["-c", script]);
            let failed = Failed { code, reason: reason.to_owned() };
            assert_eq!(run(command).await, Err(failed), "{script}");
        }
        let failed = run(Command::new("/no/such")).await.unwrap_err();
        assert_eq!(failed.reason, "fork/exec /no/such: no such file or directory");
    }
}
