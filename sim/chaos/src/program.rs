//! The program under test, in a process group of its own.

use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process_group};
use tokio::time::sleep;

use crate::POLL;
use crate::output::{self, Forwarder};

const GRACE_PERIOD: Duration = Duration::from_secs(2);

/// Dropping this kills the whole group, so that no process reaches the next seed's cluster.
pub(crate) struct Program {
    child: Child,
    output: Vec<Forwarder>,
}

impl Program {
    /// Starts a program, and passes each line of its output to `record`.
    pub(crate) fn start(
        words: &[OsString],
        variables: &[(&str, OsString)],
        record: impl Fn(&str) + Clone + Send + 'static,
    ) -> io::Result<Self> {
        let mut command = Command::new(&words[0]);
        // A process outside the terminal's foreground group is stopped if it reads from it.
        command.args(&words[1..]).envs(variables.iter().cloned()).stdin(Stdio::null());
        let output = output::capture(&mut command, record)?;
        command.process_group(0).spawn().map(|child| Self { child, output }).map_err(|error| {
            let name = words[0].to_string_lossy();
            let advice = if name.contains(' ') { "; pass a shell command to `sh -c`" } else { "" };
            io::Error::other(format!("cannot run {name:?}: {error}{advice}"))
        })
    }

    pub(crate) fn exit_status(&mut self) -> io::Result<Option<ExitStatus>> {
        self.child.try_wait()
    }

    /// Sends SIGTERM to the group, and gives the program a moment to clean up.
    pub(crate) async fn terminate(&mut self) -> io::Result<()> {
        let _ = kill_process_group(Pid::from_child(&self.child), Signal::TERM);
        let deadline = Instant::now() + GRACE_PERIOD;
        while self.exit_status()?.is_none() && Instant::now() < deadline {
            sleep(POLL).await;
        }
        Ok(())
    }

    /// Kills the group, and waits for the rest of its output.
    pub(crate) async fn finish(mut self) {
        let output = std::mem::take(&mut self.output);
        drop(self);
        for forwarder in output {
            forwarder.drain().await;
        }
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        // The group may be empty, and the program may have left it.
        let _ = kill_process_group(Pid::from_child(&self.child), Signal::KILL);
        let _ = self.child.kill().and_then(|()| self.child.wait());
    }
}
