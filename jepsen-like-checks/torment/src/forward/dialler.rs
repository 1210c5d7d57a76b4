//! Identifies the member that opened a connection, by finding the process that owns its socket.
//!
//! ```text
//! /proc/net/tcp        port 40112 --> inode 81234
//! /proc/<pid>/fd/*     socket:[81234] is open in process 4711, which belongs to group 4700: m2
//! ```
//!
//! This works for any protocol, including TLS. A member is a process group, so it also works for a
//! server started by a wrapper script.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::atomic::{AtomicU32, Ordering};

/// The process group ID of each member, or 0 while it is not running.
#[derive(Debug)]
pub(crate) struct ProcessGroups(Box<[AtomicU32]>);

impl ProcessGroups {
    /// Creates the table with all members stopped.
    pub(crate) fn new(members: usize) -> Self {
        Self((0..members).map(|_| AtomicU32::new(0)).collect())
    }

    /// Records a member's process group, or `None` when it stops.
    pub(crate) fn set(&self, member: usize, group: Option<u32>) {
        self.0[member].store(group.unwrap_or(0), Ordering::SeqCst);
    }

    /// Returns the member that owns the socket with this inode.
    pub(crate) fn owner(&self, inode: &str) -> Option<usize> {
        let socket = format!("socket:[{inode}]");
        let groups = || self.0.iter().map(|group| group.load(Ordering::SeqCst));
        // Nearly always the process that leads the group.
        let group_leader = groups().position(|group| group != 0 && holds(group, &socket));
        group_leader.or_else(|| {
            let holder = processes().into_iter().find(|process| holds(*process, &socket))?;
            let group = group(holder)?;
            groups().position(|member| member == group)
        })
    }
}

/// Returns the inodes of the sockets connected to port `remote`, by local port.
pub(crate) fn sockets_to(remote: u16) -> BTreeMap<u16, String> {
    let port = |field: Option<&&str>| u16::from_str_radix(field?.rsplit_once(':')?.1, 16).ok();
    let tables = ["/proc/net/tcp", "/proc/net/tcp6"].map(|path| fs::read_to_string(path).ok());
    let sockets = tables.iter().flatten().flat_map(|table| {
        table.lines().skip(1).filter_map(|line| {
            let fields: Vec<&str> = line.split_whitespace().collect();
            let ports = (port(fields.get(1))?, port(fields.get(2))?);
            // A socket without an inode has no owner any more.
            let inode = fields.get(9).filter(|inode| **inode != "0")?;
            (ports.1 == remote).then(|| (ports.0, (*inode).to_owned()))
        })
    });
    sockets.collect()
}

fn holds(process: u32, socket: &str) -> bool {
    let Ok(open) = fs::read_dir(format!("/proc/{process}/fd")) else { return false };
    let mut targets = open.flatten().filter_map(|entry| fs::read_link(entry.path()).ok());
    targets.any(|target| target == Path::new(socket))
}

fn processes() -> Vec<u32> {
    let Ok(entries) = fs::read_dir("/proc") else { return Vec::new() };
    entries.flatten().filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect()
}

/// Returns a process's group: the third field after its name, which may contain any character.
fn group(process: u32) -> Option<u32> {
    let stat = fs::read_to_string(format!("/proc/{process}/stat")).ok()?;
    stat.rsplit_once(')')?.1.split_whitespace().nth(2)?.parse().ok()
}
