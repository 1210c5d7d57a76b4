//! Runs any etcd application against the simulated cluster. The guide is `docs/chaos.md`.
//!
//! The cluster has its own thread. This one only supervises, so that the timeout and Ctrl-C work
//! under any load.

mod args;
mod output;
mod program;
mod trial;

use std::fs;
use std::io::{self, Write as _};
use std::net::{Ipv4Addr, TcpListener};
use std::process;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use clap::Parser as _;
use quorate_sim_app::live::{Doubt, LiveCluster, Verdict};
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use crate::args::{Args, PORT_STEP};
use crate::trial::Trial;

const POLL: Duration = Duration::from_millis(20);

/// The exit code, once a signal has arrived.
static INTERRUPTED: OnceLock<i32> = OnceLock::new();

/// Prints a line, and returns an error instead of panicking if the output is closed.
macro_rules! say {
    ($($argument:tt)*) => { writeln!(io::stdout(), $($argument)*)? };
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let args = Args::parse();
    let work =
        async { if args.command.is_empty() { serve(&args).await } else { test(&args).await } };
    // The first signal ends the seed with a report, and a second one exits at once.
    let signals = async {
        let code = wait_for_signal().await?;
        INTERRUPTED.get_or_init(|| code);
        wait_for_signal().await
    };
    let code = tokio::select! {
        biased;
        code = signals => code,
        passed = work => passed.map(|passed| INTERRUPTED.get().copied().unwrap_or((!passed).into())),
    };
    // Returning would wait for a history check in progress.
    process::exit(code.unwrap_or_else(|error| {
        let _ = writeln!(io::stderr(), "error: {error}");
        2
    }))
}

/// Waits for a signal, and returns the shell's exit code for it.
async fn wait_for_signal() -> io::Result<i32> {
    tokio::select! {
        code = wait_for(SignalKind::interrupt()) => code,
        code = wait_for(SignalKind::terminate()) => code,
        code = wait_for(SignalKind::hangup()), if !ignores_hangup() => code,
        code = wait_for(SignalKind::quit()) => code,
    }
}

/// Whether this process runs under `nohup`. Only Linux tells without unsafe code.
fn ignores_hangup() -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    mask.is_some_and(|mask| u128::from_str_radix(mask.trim(), 16).is_ok_and(|mask| mask & 1 == 1))
}

async fn wait_for(kind: SignalKind) -> io::Result<i32> {
    signal(kind)?.recv().await;
    Ok(128 + kind.as_raw_value())
}

/// How a run has ended.
enum Ending {
    Passed,
    Failed,
    Doubtful(Doubt),
}

/// Runs the program until a seed fails. Returns whether it has passed, or an error if the runs
/// allow no verdict.
async fn test(args: &Args) -> io::Result<bool> {
    let runs = args.seeds().flat_map(|seed| (1..=args.runs()).map(move |run| (seed, run)));
    let (mut passed, mut doubts) = (0, Vec::new());
    for (seed, run) in runs.take_while(|_| INTERRUPTED.get().is_none()) {
        match test_seed(args, seed, run).await? {
            Ending::Passed => passed += 1,
            Ending::Doubtful(doubt) => doubts.push(doubt),
            Ending::Failed => {
                say!("repeat: {}", args.repeat_command(seed));
                say!(
                    "A seed repeats its choices, but not the program's timing, so it may pass next time."
                );
                return Ok(false);
            }
        }
    }
    if doubts.is_empty() || INTERRUPTED.get().is_some() {
        return Ok(true);
    }
    // A short program may miss the faults of some seeds by chance.
    let is_decisive =
        |doubt: &&Doubt| passed == 0 || matches!(doubt, Doubt::Unseen | Doubt::Undecided);
    if let Some(doubt) = doubts.iter().find(is_decisive) {
        return Err(io::Error::other(format!("no verdict: {doubt}")));
    }
    say!("{passed} of {} runs passed; the others tested nothing", passed + doubts.len());
    Ok(true)
}

async fn test_seed(args: &Args, seed: u64, run: u32) -> io::Result<Ending> {
    let (mut cluster, started) = (start_cluster(args, seed)?, Instant::now());
    let error = Trial::new(args, seed, &mut cluster)?.run().await?;
    let (seconds, command) = (started.elapsed().as_secs_f64(), args.repeat_command(seed));
    let allowed = args.allow.clone();
    let Verdict { calls, faults, warnings, failure, doubt, is_checked, page, .. } =
        spawn_blocking(move || cluster.stop(error, &allowed, &command)).await?;
    let which =
        if args.runs() > 1 { format!("run {run} of {}: ", args.runs()) } else { String::new() };
    if let Some(explanation) = &failure {
        say!("seed {seed}: {which}{}", explanation.trim_end());
    }
    for warning in warnings {
        say!("seed {seed}: warning: {warning}");
    }
    if let Some(page) = page {
        write_timeline(args, seed, run, &page)?;
    }
    let facts = format!("in {seconds:.1} s (calls: {calls}, faults: {faults})");
    let mut unchecked = Vec::new();
    match doubt {
        Some(Doubt::NoFault) if args.fault_time().is_zero() => {
            unchecked.push("faults, because of --fault-seconds 0");
        }
        Some(doubt) => {
            say!("seed {seed}: {which}no verdict {facts}: {doubt}");
            return Ok(Ending::Doubtful(doubt));
        }
        None if failure.is_some() => return Ok(Ending::Failed),
        None => {}
    }
    say!("seed {seed}: {which}passed {facts}");
    if !is_checked {
        unchecked.push("Quorate's own invariants, because the run was too long or too large");
    }
    if !unchecked.is_empty() {
        say!("seed {seed}: not checked: {}", unchecked.join("; "));
    }
    Ok(Ending::Passed)
}

/// Serves one cluster, until it fails or a signal arrives.
async fn serve(args: &Args) -> io::Result<bool> {
    let seed = args.seeds().start;
    let mut cluster = start_cluster(args, seed)?;
    cluster.begin_program(args.fault_time(), args.warm_up());
    say!("export ETCD_ENDPOINTS={0} ETCDCTL_ENDPOINTS={0}", cluster.urls().join(","));
    say!("Serving seed {seed} until Ctrl-C. Faults (c0 is all connections):");
    let mut has_faults = true;
    while !cluster.has_failed() {
        if INTERRUPTED.get().is_some() {
            return Ok(true);
        }
        for fault in cluster.take_faults() {
            say!("{fault}");
        }
        if has_faults && cluster.have_faults_ended() {
            say!("The faults have ended.");
            has_faults = false;
        }
        sleep(POLL).await;
    }
    let verdict = spawn_blocking(|| cluster.stop(None, &[], "")).await?;
    say!("seed {seed}: {}", verdict.failure.unwrap_or_default().trim_end());
    Ok(false)
}

fn start_cluster(args: &Args, seed: u64) -> io::Result<LiveCluster> {
    let listen = |member: u16| {
        let port = args.base_port.map_or(0, |base| base + member * PORT_STEP);
        TcpListener::bind((Ipv4Addr::LOCALHOST, port)).map_err(|error| {
            io::Error::other(format!("cannot listen on 127.0.0.1:{port}: {error}"))
        })
    };
    let listeners = [listen(0)?, listen(1)?, listen(2)?];
    LiveCluster::new(seed, listeners, args.command.is_empty())
}

/// Writes a new file, because a failure may not repeat.
fn write_timeline(args: &Args, seed: u64, run: u32, page: &str) -> io::Result<()> {
    let suffix = if run > 1 { format!("-{run}") } else { String::new() };
    let path = args.out.join(format!("chaos-{seed}-{}{suffix}.html", process::id()));
    match fs::create_dir_all(&args.out).and_then(|()| fs::write(&path, page)) {
        Ok(()) => say!("timeline: {}", path.display()),
        Err(error) => say!("no timeline: cannot write {}: {error}", path.display()),
    }
    Ok(())
}
