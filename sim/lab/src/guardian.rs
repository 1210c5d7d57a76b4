//! Makes sure that no node outlives the lab, and that none remains a zombie.
//!
//! Each node leads a process group. A shell waits for the end of a pipe from the lab, and then kills
//! the groups that it was last told of. That works even if the lab is killed.

use std::collections::BTreeSet;
use std::io::{self, Write as _};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};
use std::sync::{Mutex, PoisonError};

use rustix::process::{
    Pid, Signal, WaitOptions, getpid, kill_process, kill_process_group, waitpgid, waitpid,
};

use crate::procfs;

const SCRIPT: &str = r#"while read -r line; do groups=$line; done
[ -z "$groups" ] || kill -s KILL -- $groups"#;

#[derive(Debug)]
pub(crate) struct Guardian {
    shell: Mutex<Shell>,
    /// The children that are no nodes, such as the `tee` of a redirection.
    unrelated: Vec<Pid>,
}

#[derive(Debug)]
struct Shell {
    process: Child,
    groups: BTreeSet<i32>,
}

impl Guardian {
    pub(crate) fn start() -> io::Result<Self> {
        // The children of a killed node then become the lab's, as they do if it is process 1.
        #[cfg(target_os = "linux")]
        rustix::process::set_child_subreaper(Some(getpid()))?;
        let mut command = Command::new("/bin/sh");
        command.args(["-c", SCRIPT]).env_clear().process_group(0);
        let process =
            command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
        let shell = Mutex::new(Shell { process, groups: BTreeSet::new() });
        Ok(Self { shell, unrelated: children().collect() })
    }

    pub(crate) fn watch(&self, node: &Child) {
        self.update(|groups| groups.insert(Pid::from_child(node).as_raw_pid()));
    }

    /// Kills a node and the rest of its group, and waits for them.
    pub(crate) fn kill(&self, node: &mut Child) {
        let group = Pid::from_child(node);
        // These fail only if the processes have already gone.
        let _ = kill_process_group(group, Signal::KILL);
        self.update(|groups| groups.remove(&group.as_raw_pid()));
        let _ = node.kill();
        let _ = node.wait();
        while waitpgid(group, WaitOptions::empty()).is_ok() {}
    }

    fn update(&self, change: impl FnOnce(&mut BTreeSet<i32>) -> bool) {
        let mut shell = self.shell.lock().unwrap_or_else(PoisonError::into_inner);
        change(&mut shell.groups);
        let line = String::from_iter(shell.groups.iter().map(|group| format!("-{group} "))) + "\n";
        if let Some(stdin) = &mut shell.process.stdin {
            // Without the shell, the lab still kills its nodes itself.
            let _ = stdin.write_all(line.as_bytes());
        }
    }
}

/// Kills the processes that have left their node's group.
impl Drop for Guardian {
    fn drop(&mut self) {
        while let Some(stray) = children().find(|child| !self.unrelated.contains(child)) {
            if kill_process(stray, Signal::KILL).is_err()
                || waitpid(Some(stray), WaitOptions::empty()).is_err()
            {
                self.unrelated.push(stray);
            }
        }
        let shell = self.shell.get_mut().unwrap_or_else(PoisonError::into_inner);
        let _ = shell.process.wait();
    }
}

fn children() -> impl Iterator<Item = Pid> {
    procfs::processes(Pid::INIT)
        .filter(|process| process.parent == Some(getpid()))
        .map(|process| process.id)
}
