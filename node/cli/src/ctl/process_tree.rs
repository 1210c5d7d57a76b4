//! Finds a process and its descendants, because a shell passes no signal to its children.
//!
//! A process group of its own would be simpler. But the command could then not use the terminal,
//! and would miss the signals that a terminal or a supervisor sends to our group.
//!
//! A descendant whose parent has exited is recognized by a variable in its environment.
//!
//! Without `/proc`, as on macOS, only the process itself is found.

use std::fs;

use rustix::process::{Pid, Signal, getpid, kill_process, test_kill_process};

/// The running processes of a command.
pub(crate) struct ProcessTree {
    /// The command's own process comes first, and its children before theirs.
    pids: Vec<Pid>,
    /// The `NAME=value` that only these processes inherit.
    variable: Vec<u8>,
}

struct Process {
    pid: Pid,
    parent: Option<Pid>,
}

impl ProcessTree {
    /// Finds `root` and its descendants.
    pub(crate) fn of(root: Pid, variable: Vec<u8>) -> Self {
        let mut tree = Self { pids: vec![root], variable };
        tree.refresh();
        tree
    }

    /// Removes the processes that have exited, and adds new ones.
    pub(crate) fn refresh(&mut self) {
        let Some(all) = running_processes() else {
            return self.pids.retain(|pid| test_kill_process(*pid).is_ok());
        };
        self.pids.retain(|pid| all.iter().any(|process| process.pid == *pid));
        self.add_children(&all);
        for process in &all {
            if !self.pids.contains(&process.pid) && has_variable(process.pid, &self.variable) {
                self.pids.push(process.pid);
            }
        }
        self.add_children(&all);
    }

    fn add_children(&mut self, all: &[Process]) {
        let mut next = 0;
        while let Some(parent) = self.pids.get(next).copied() {
            for process in all {
                if process.parent == Some(parent) && !self.pids.contains(&process.pid) {
                    self.pids.push(process.pid);
                }
            }
            next += 1;
        }
    }

    /// Returns whether all had exited at the last refresh.
    pub(crate) fn is_empty(&self) -> bool {
        self.pids.is_empty()
    }

    /// Signals parents first, so that a script does not continue with its next step.
    pub(crate) fn signal(&self, signal: Signal) {
        for pid in &self.pids {
            // It may have exited, or belong to another user.
            let _ = kill_process(*pid, signal);
        }
    }
}

fn running_processes() -> Option<Vec<Process>> {
    // The IDs in the `/proc` of another PID namespace would name other processes.
    if parse_pid(fs::read_link("/proc/self").ok()?.to_str()?)? != getpid() {
        return None;
    }
    let entries = fs::read_dir("/proc").ok()?.flatten();
    let pids = entries.filter_map(|entry| parse_pid(entry.file_name().to_str()?));
    Some(pids.filter_map(running_process).collect())
}

/// Parses `PID (NAME) STATE PARENT ...`, where the name may contain any bytes.
fn running_process(pid: Pid) -> Option<Process> {
    let stat = fs::read(format!("/proc/{}/stat", pid.as_raw_nonzero())).ok()?;
    let stat = String::from_utf8_lossy(&stat);
    let mut fields = stat.rsplit_once(')')?.1.split_whitespace();
    let is_zombie = fields.next()? == "Z";
    let parent = parse_pid(fields.next()?);
    (!is_zombie).then_some(Process { pid, parent })
}

/// Another user's environment is unreadable.
fn has_variable(pid: Pid, variable: &[u8]) -> bool {
    let environment = fs::read(format!("/proc/{}/environ", pid.as_raw_nonzero()));
    environment.is_ok_and(|all| all.split(|byte| *byte == 0).any(|it| it == variable))
}

fn parse_pid(text: &str) -> Option<Pid> {
    Pid::from_raw(text.parse().ok()?)
}
