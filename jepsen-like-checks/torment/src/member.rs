//! One member: its flags, its directory, its log, and its process while it runs.
//!
//! It is a process group of its own, which dies with this program (`child.rs`).
//!
//! Not here: the links between members (`forward.rs`), damage to its directory (`faults/`).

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
use crate::forward::Groups;

/// How long a process that was told to end may take. Stopping hands the lead over first.
const ENDING: Duration = Duration::from_secs(15);
/// How often it is looked at meanwhile.
const LOOK: Duration = Duration::from_millis(5);

/// A member, running or not.
#[derive(Debug)]
pub struct Member {
    place: usize,
    name: String,
    command: Vec<String>,
    flags: Vec<String>,
    data: PathBuf,
    log: PathBuf,
    members: Arc<[Address]>,
    groups: Arc<Groups>,
    process: Option<Child>,
}

/// What a member is told on its command line.
#[derive(Clone, Debug)]
pub struct Arguments {
    /// The program, and flags for all members.
    pub command: Vec<String>,
    /// Flags for this one.
    pub flags: Vec<String>,
    /// Its data directory, in one that is all its own.
    pub data: PathBuf,
    /// Where everything goes that it says.
    pub log: PathBuf,
}

impl Member {
    /// A member that was never started.
    pub fn new(
        place: usize,
        members: Arc<[Address]>,
        groups: Arc<Groups>,
        arguments: Arguments,
    ) -> Self {
        let Arguments { command, flags, data, log } = arguments;
        let name = members[place].name().to_owned();
        Self { place, name, command, flags, data, log, members, groups, process: None }
    }

    /// Its name in flags and reports.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Its data directory.
    pub fn data(&self) -> &Path {
        &self.data
    }

    /// The directory around it, which may be a disk of its own.
    pub fn disk(&self) -> &Path {
        self.data.parent().expect("a data directory lies in another one")
    }

    /// Where clients reach it.
    pub fn address(&self) -> &Address {
        &self.members[self.place]
    }

    /// Sets the program and common flags for its later starts.
    pub fn replace_command(&mut self, command: Vec<String>) {
        self.command = command;
    }

    /// Starts its process, which may take a while to answer.
    ///
    /// # Errors
    /// The system refuses.
    pub fn start(&mut self) -> io::Result<()> {
        assert!(self.process.is_none(), "{} runs already", self.name);
        let log = OpenOptions::new().create(true).append(true).open(&self.log)?;
        let (program, common) = self.command.split_first().expect("a command has a program");
        let mut command = child::command(program);
        command.args(common).args(&self.flags).stdin(Stdio::null());
        command.stdout(log.try_clone()?).stderr(log);
        let process = command.spawn()?;
        self.groups.set(self.place, Some(process.id()));
        self.process = Some(process);
        self.address().turn();
        Ok(())
    }

    /// Whether it was started and not stopped since. It may have ended by itself.
    pub fn is_started(&self) -> bool {
        self.process.is_some()
    }

    /// How it ended, if it did so by itself.
    pub fn ended(&mut self) -> Option<ExitStatus> {
        self.process.as_mut()?.try_wait().ok()?
    }

    /// Sends a signal to all of its processes.
    pub fn signal(&self, signal: Signal) {
        if let Some(process) = &self.process {
            // It may have ended this moment.
            kill_process_group(Pid::from_child(process), signal).ok();
        }
    }

    /// Sends a signal that ends it, and waits for that.
    ///
    /// # Errors
    /// It goes on, and is killed then; or it has died of a signal that nobody sent.
    pub async fn stop(&mut self, signal: Signal) -> Result<(), String> {
        self.address().turn();
        self.signal(signal);
        let end = Instant::now() + ENDING;
        while self.process.is_some() && self.ended().is_none() && Instant::now() < end {
            sleep(LOOK).await;
        }
        let (runs, ended) = (self.process.is_some(), self.ended());
        self.kill();
        let is_foreign =
            |died: &i32| ![Signal::KILL, Signal::TERM].map(Signal::as_raw).contains(died);
        match ended {
            Some(status) if status.signal().as_ref().is_some_and(is_foreign) => {
                Err(format!("{} crashed ({status})", self.name))
            }
            None if runs => Err(format!(
                "{} is still running {} s after {signal:?}",
                self.name,
                ENDING.as_secs()
            )),
            Some(_) | None => Ok(()),
        }
    }

    /// Ends whatever is left of it, at once.
    fn kill(&mut self) {
        self.signal(Signal::KILL);
        if let Some(mut process) = self.process.take() {
            process.wait().ok();
        }
        self.groups.set(self.place, None);
    }

    /// Everything that it has said, in all its lives.
    pub fn said(&self) -> String {
        String::from_utf8_lossy(&fs::read(&self.log).unwrap_or_default()).into_owned()
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.kill();
    }
}
