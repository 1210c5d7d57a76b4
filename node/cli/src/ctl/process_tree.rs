//! Finds a process and its descendants, because a shell passes no signal to its children.
//!
//! A process group of its own would be simpler. But the command could then not use the terminal,
//! and would miss the signals that a terminal or a supervisor sends to our group.
//!
//! Without `/proc`, as on macOS, only the process itself is found.

use std::fs;

use rustix::process::{Pid, Signal, getpid, kill_process, test_kill_process};

/// The running processes of a command.
pub(crate) struct ProcessTree {
    /// Each after its parent.
    pids: Vec<Pid>,
    /// The descendants that this process had before the command, as after `job & exec ...`.
    unrelated: Vec<Pid>,
}

struct Process {
    pid: Pid,
    parent: Option<Pid>,
}

impl ProcessTree {
    /// Call it before the command starts. This process then adopts the descendants whose parents
    /// exit, and must wait for them.
    pub(crate) fn new() -> Self {
        // If this fails, they go to init, and are not found.
        #[cfg(target_os = "linux")]
        let _ = rustix::process::set_child_subreaper(Some(getpid()));
        let mut earlier = Self { pids: Vec::new(), unrelated: Vec::new() };
        earlier.refresh();
        Self { pids: Vec::new(), unrelated: earlier.pids }
    }

    /// Adds the command's own process.
    pub(crate) fn add(&mut self, pid: Pid) {
        self.pids.push(pid);
    }

    /// Removes the processes that have exited, and adds new ones.
    pub(crate) fn refresh(&mut self) {
        let Some(all) = running_processes() else {
            return self.pids.retain(|pid| test_kill_process(*pid).is_ok());
        };
        self.pids.retain(|pid| all.iter().any(|process| process.pid == *pid));
        self.add_children(getpid(), &all);
        let mut next = 0;
        while let Some(parent) = self.pids.get(next).copied() {
            self.add_children(parent, &all);
            next += 1;
        }
    }

    fn add_children(&mut self, parent: Pid, all: &[Process]) {
        for Process { pid, .. } in all.iter().filter(|process| process.parent == Some(parent)) {
            if !self.pids.contains(pid) && !self.unrelated.contains(pid) {
                self.pids.push(*pid);
            }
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

fn parse_pid(text: &str) -> Option<Pid> {
    Pid::from_raw(text.parse().ok()?)
}
