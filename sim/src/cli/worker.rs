//! Runs plans in a child process, so that one that loops, keeps allocating or aborts ends only that.
//!
//! The child's standard input is a socket, which carries a line of JSON in each direction for each
//! run. Its output is discarded, because the code under test may print.

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::{env, process};

use quorate_sim::base::bug::Bug;
use quorate_sim::base::usage::Usage;
use quorate_sim::base::violation::{Invariant, Violation};
use quorate_sim::base::watchdog;
use quorate_sim::plan::Plan;
use quorate_sim::plan::text::Parsed;
use quorate_sim::report::recorder::Recorder;
use quorate_sim::run::{Engine, simulate_cluster};
use quorate_sim::search::shrink::{Runner, Supervision, Trial};
use serde::{Deserialize, Serialize};

use crate::{CliError, CliResult};

#[derive(Serialize, Deserialize)]
struct Job {
    plan: String,
    bug: Option<String>,
    supervision: Supervision,
}

/// Starts a child when it needs one.
#[derive(Default)]
pub(crate) struct Worker(Option<Process>);

struct Process {
    child: Child,
    socket: BufReader<UnixStream>,
}

impl Worker {
    /// Returns the engine on which a plan's cluster fails, with that run. `selected`, or else the
    /// plan, may limit the choice to one engine.
    pub(crate) fn find_failure(
        &mut self,
        plan: &Plan,
        selected: Option<Engine>,
        planted: Option<Bug>,
    ) -> Option<(Engine, Trial)> {
        let mut plan = plan.clone();
        let selected = selected.or(plan.settings.engine);
        for engine in Engine::ALL {
            if selected.map_or(engine.is_built(), |selected| selected == engine) {
                plan.settings.engine = Some(engine);
                let trial = self.run(&plan, planted, Supervision::FIRST);
                if trial.violation.is_some() {
                    return Some((engine, trial));
                }
            }
        }
        None
    }

    fn try_run(&mut self, job: &Job) -> io::Result<Trial> {
        let mut process = self.0.take().map_or_else(Process::start, Ok)?;
        send(process.socket.get_ref(), job)?;
        let mut line = String::new();
        if process.socket.read_line(&mut line).unwrap_or(0) == 0 {
            let what = format!("the process was aborted ({})", process.child.wait()?);
            return Ok(Trial::stopped(Violation::new(Invariant::Termination, what), &[]));
        }
        let trial: Trial = serde_json::from_str(&line)?;
        // After its watchdog has stopped a run, the child exits.
        if trial.violation.as_ref().is_none_or(|it| it.invariant != Invariant::Termination) {
            self.0 = Some(process);
        }
        Ok(trial)
    }
}

impl Runner for Worker {
    fn run(&mut self, plan: &Plan, planted: Option<Bug>, supervision: Supervision) -> Trial {
        let (plan, bug) = (plan.to_string(), planted.map(|bug| bug.name().to_owned()));
        self.try_run(&Job { plan, bug, supervision }).unwrap_or_else(|error| {
            eprintln!("error: cannot run a plan in a child process: {error}");
            process::exit(2)
        })
    }
}

impl Process {
    fn start() -> io::Result<Self> {
        let (ours, theirs) = UnixStream::pair()?;
        // On Linux, the link leads to the same program even if a build has replaced its file.
        let program = Some(env::current_exe()?).filter(|program| program.exists());
        let program = program.unwrap_or_else(|| "/proc/self/exe".into());
        let mut command = Command::new(program);
        command.arg("worker").stdin(OwnedFd::from(theirs));
        // In its own group, it does not receive the terminal's Ctrl-C, and finishes its run.
        let child = command.stdout(Stdio::null()).stderr(Stdio::null()).process_group(0).spawn()?;
        Ok(Self { child, socket: BufReader::new(ours) })
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn send(mut socket: &UnixStream, message: &impl Serialize) -> io::Result<()> {
    socket.write_all((serde_json::to_string(message)? + "\n").as_bytes())
}

/// `quorate-sim worker`: runs plans until the parent closes the socket.
pub(crate) fn serve() -> CliResult {
    let serve = || -> Result<(), Box<dyn std::error::Error>> {
        let socket = Arc::new(UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?));
        for line in BufReader::new(&*socket).lines() {
            let Job { plan, bug, supervision } = serde_json::from_str(&line?)?;
            let planted = bug.map(|name| name.parse()).transpose()?;
            let trial = run(Parsed::lenient(&plan)?.plan, planted, supervision, &socket);
            send(&socket, &trial)?;
        }
        Ok(())
    };
    serve().map(|()| true).map_err(|error| CliError(error.to_string()))
}

fn run(
    plan: Plan,
    planted: Option<Bug>,
    supervision: Supervision,
    socket: &Arc<UnixStream>,
) -> Trial {
    let (recorder, socket, start) = (Recorder::default(), Arc::clone(socket), Usage::now());
    let reader = supervision.keeps_events.then(|| recorder.reader());
    let guard = watchdog::watch(supervision.limits, move |violation| {
        let _ = send(&socket, &Trial::stopped(violation, &recorder.take().events));
        String::new()
    });
    let engine = plan.engine();
    let mut trial = Trial::from(simulate_cluster(plan, engine, planted, reader));
    drop(guard);
    trial.cpu_time = Usage::now().cpu_time - start.cpu_time;
    trial
}
