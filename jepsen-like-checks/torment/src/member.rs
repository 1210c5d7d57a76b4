//! A member's process, flags, data directory and log file.
//!
//! Each member has its own process group, and is killed when this process exits (`child.rs`).

use std::fs::{self, OpenOptions};
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Child, ExitStatus, Stdio};
use std::sync::Arc;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process_group};
use tokio::time::{Instant, sleep};

use crate::address::Address;
use crate::child;
use crate::forward::ProcessGroups;

/// How long a member may take to exit. A graceful shutdown transfers leadership first.
const EXIT_TIMEOUT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A member, running or not.
#[derive(Debug)]
pub(crate) struct Member {
    index: usize,
    name: String,
    command: Vec<String>,
    flags: Vec<String>,
    data: PathBuf,
    log: PathBuf,
    members: Arc<[Address]>,
    groups: Arc<ProcessGroups>,
    process: Option<Child>,
}

/// A member's command line and paths.
#[derive(Clone, Debug)]
pub(crate) struct Arguments {
    /// The binary, and the flags common to all members.
    pub command: Vec<String>,
    /// The flags specific to this member.
    pub flags: Vec<String>,
    /// The data directory, whose parent belongs only to this member.
    pub data: PathBuf,
    /// The file that receives stdout and stderr.
    pub log: PathBuf,
}

impl Member {
    /// Creates a member without starting it.
    pub(crate) fn new(
        index: usize,
        members: Arc<[Address]>,
        groups: Arc<ProcessGroups>,
        arguments: Arguments,
    ) -> Self {
        let Arguments { command, flags, data, log } = arguments;
        let name = members[index].name().to_owned();
        Self { index, name, command, flags, data, log, members, groups, process: None }
    }

    /// Returns the member's name in flags and reports.
    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// Returns the data directory.
    pub(crate) fn data(&self) -> &Path {
        &self.data
    }

    /// Returns the data directory's parent, which may be a separate file system.
    pub(crate) fn disk(&self) -> &Path {
        self.data.parent().expect("a data directory has a parent")
    }

    /// Returns the client address.
    pub(crate) fn address(&self) -> &Address {
        &self.members[self.index]
    }

    /// Sets the program and common flags for its later starts.
    pub(crate) fn replace_command(&mut self, command: Vec<String>) {
        self.command = command;
    }

    /// Spawns the process, without waiting for it to become ready.
    ///
    /// # Errors
    /// The log file cannot be opened, or the process cannot be spawned.
    pub(crate) fn start(&mut self) -> io::Result<()> {
        assert!(self.process.is_none(), "{} runs already", self.name);
        let log = OpenOptions::new().create(true).append(true).open(&self.log)?;
        let (program, common) = self.command.split_first().expect("a command has a program");
        let mut command = child::command(program);
        command.args(common).args(&self.flags).stdin(Stdio::null());
        command.stdout(log.try_clone()?).stderr(log);
        let process = command.spawn()?;
        self.groups.set(self.index, Some(process.id()));
        self.process = Some(process);
        self.address().next_incarnation();
        Ok(())
    }

    /// Whether the member was started and not stopped since. It may have exited on its own.
    pub(crate) fn is_started(&self) -> bool {
        self.process.is_some()
    }

    /// Returns the exit status, if the process has exited.
    pub(crate) fn exit_status(&mut self) -> Option<ExitStatus> {
        self.process.as_mut()?.try_wait().ok()?
    }

    /// Sends a signal to all of its processes.
    pub(crate) fn signal(&self, signal: Signal) {
        if let Some(process) = &self.process {
            // It may just have exited.
            kill_process_group(Pid::from_child(process), signal).ok();
        }
    }

    /// Sends a terminating signal, and waits for the member to exit.
    ///
    /// # Errors
    /// It had to be killed after the timeout, or died from an unexpected signal.
    pub(crate) async fn stop(&mut self, signal: Signal) -> Result<(), String> {
        self.address().next_incarnation();
        self.signal(signal);
        let deadline = Instant::now() + EXIT_TIMEOUT;
        while self.process.is_some() && self.exit_status().is_none() && Instant::now() < deadline {
            sleep(POLL_INTERVAL).await;
        }
        let (was_started, ended) = (self.process.is_some(), self.exit_status());
        self.kill();
        let is_unexpected =
            |number: &i32| ![Signal::KILL, Signal::TERM].map(Signal::as_raw).contains(number);
        match ended {
            Some(status) if status.signal().as_ref().is_some_and(is_unexpected) => {
                Err(format!("{} crashed ({status})", self.name))
            }
            None if was_started => Err(format!(
                "{} is still running {} s after {signal:?}",
                self.name,
                EXIT_TIMEOUT.as_secs()
            )),
            Some(_) | None => Ok(()),
        }
    }

    /// Kills the process group and reaps the process.
    fn kill(&mut self) {
        self.signal(Signal::KILL);
        if let Some(mut process) = self.process.take() {
            process.wait().ok();
        }
        self.groups.set(self.index, None);
    }

    /// Returns the member's log output, across all restarts.
    pub(crate) fn output(&self) -> String {
        String::from_utf8_lossy(&fs::read(&self.log).unwrap_or_default()).into_owned()
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.kill();
    }
}
