//! `quorate-sim speed`: measures simulated seconds per CPU second on a fixed plan.
//!
//! ```text
//!   3 members, 20 calls per second; every 4 seconds a crash, a partition or message loss
//!     --sequential runs on one thread--> simulated seconds per CPU second
//! ```
//! Generated plans would be a poor benchmark, because they change with each new kind of fault.

use std::fmt::Write as _;

use clap::Args;
use quorate_sim::base::time::SECOND;
use quorate_sim::base::usage::Usage;
use quorate_sim::plan::Plan;
use quorate_sim::run::{Engine, simulate};

use crate::{CliError, CliResult, check_build};

/// Timings and sizes typical of three machines on a local network.
const SETTINGS: &str = "
members 3
latency 500us
jitter 500us
scheduling-delay 50us
disk-write-latency 50us
fsync-latency 500us
wal-segment-bytes 65536
compaction-batch 1000
trailing-entries 1000
snapshot-chunk-bytes 100000
backend-batch-interval 100ms
backend-sync-interval 1s
watch-queue-bytes 100000
watch-response-bytes 100000
watch-fragment-bytes 100000
watchers-per-step 1000
watch-progress-interval 10s
small-request-queues on
background-requests on";
/// The requests that the clients send, in rotation.
const REQUESTS: [&str; 5] =
    ["put k1 size 24", "range k1", "put k2 size 100", "range k0..k5", "delete k2"];
/// The faults to inject, in rotation.
const FAULTS: [&str; 3] = ["crash leader", "isolate 2 with 0 both drops", "loss all 100000"];
const CLIENTS: u64 = 4;
/// The number of calls per client. With `THINK_TIME_MS`, it determines the duration of the run.
const CALLS: u64 = 300;
const THINK_TIME_MS: u64 = 200;

/// How long to measure.
#[derive(Args)]
pub(crate) struct SpeedArgs {
    /// Simulation engine: raw (an event queue, faster) or madsim (async tasks).
    #[arg(long, default_value_t = Engine::Raw)]
    engine: Engine,
    /// Duration of the measurement, in CPU seconds.
    #[arg(long, default_value_t = 5)]
    seconds: u64,
}

/// Runs the benchmark plan with successive seeds, and prints the simulation speed.
pub(crate) fn speed(args: &SpeedArgs) -> CliResult {
    check_build(args.engine, None)?;
    let mut plan = benchmark_plan();
    let start = Usage::now().cpu_time;
    let (mut simulated, mut seed) = (0, 0);
    let used = loop {
        seed += 1;
        plan.settings.seed = seed;
        let outcome = simulate(plan.clone(), args.engine, None, None);
        if let Err(violation) = outcome.verdict {
            return Err(CliError(format!(
                "the benchmark plan fails with seed {seed}: {violation}"
            )));
        }
        simulated += outcome.simulated;
        let used = Usage::now().cpu_time.saturating_sub(start);
        if used.as_secs() >= args.seconds {
            break used.as_secs_f64();
        }
    };
    let simulated = simulated as f64 / SECOND as f64;
    say!("{seed} runs, {:.0} simulated seconds per CPU second", simulated / used);
    Ok(true)
}

fn benchmark_plan() -> Plan {
    let seconds = CALLS * THINK_TIME_MS / 1000;
    let mut text = format!("quorate plan 4\nseed 1{SETTINGS}\n");
    let _ = writeln!(text, "clients {CLIENTS}\nduration {seconds}s"); // Cannot fail, as below.
    let mut line = |text_of_line: String| {
        let _ = writeln!(text, "{text_of_line}");
    };
    for (number, at) in (4..seconds).step_by(4).enumerate() {
        line(format!("fault {} at {at}s for 1s {}", number + 1, FAULTS[number % FAULTS.len()]));
    }
    for number in 1..=CALLS * CLIENTS {
        let (client, request) = (number % CLIENTS, REQUESTS[number as usize % REQUESTS.len()]);
        line(format!("op {number} client {client} think {THINK_TIME_MS}ms {request}"));
    }
    text.parse().expect("the benchmark plan is valid")
}
