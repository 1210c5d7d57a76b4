//! `quorate-sim coverage`: the workload that `sim/coverage.sh` measures with cargo-llvm-cov.
//!
//! It uses one thread, because threads would contend for the coverage counters. The script starts
//! one process per CPU.

use std::env;
use std::num::NonZeroUsize;
use std::ops::Range;

use clap::Args;
use indicatif::ProgressBar;
use quorate_sim::plan::Plan;
use quorate_sim::run::Engine;
use quorate_sim::run::simulate_cluster;
use quorate_sim::search::sweep::Sweep;
use quorate_timeline::Event;

use crate::{CliError, CliResult, progress};

/// One in this many seeds is also replayed, to cover the code that formats events.
const REPLAY_EVERY: u64 = 100;

#[derive(Args)]
pub(crate) struct CoverageArgs {
    /// A seed, or a range such as 1..1000 (the end is exclusive).
    #[arg(long, value_parser = quorate_seeds::parse_seeds, default_value = "1..1001")]
    seeds: Range<u64>,
    /// Index of this process among --workers, starting at 0.
    #[arg(long, hide = true, default_value_t = 0)]
    worker: usize,
    /// Number of processes that share the seeds.
    #[arg(long, hide = true, default_value = "1")]
    workers: NonZeroUsize,
}

pub(crate) fn coverage(args: &CoverageArgs) -> CliResult {
    if env::var_os("LLVM_PROFILE_FILE").is_none() {
        return Err(CliError("this command runs under cargo-llvm-cov; use make coverage".into()));
    }
    let Range { start, end } = args.seeds;
    let bar = match args.worker {
        0 => progress(end - start, "seeds"),
        _ => ProgressBar::hidden(),
    };
    let mut passed = true;
    for seed in (start..end).skip(args.worker).step_by(args.workers.get()) {
        let mut sweep = Sweep::new(seed..seed + 1, Engine::Raw);
        sweep.threads = 1;
        let tally = sweep.run(|| {});
        tally.failures.iter().for_each(|failure| say!("{failure}"));
        passed &= tally.failures.is_empty();
        if (seed - start).is_multiple_of(REPLAY_EVERY) && !replay_matches(seed) {
            say!("seed {seed}: printing the events changes the hash of the run");
            passed = false;
        }
        bar.set_position(seed - start);
    }
    bar.finish_and_clear();
    Ok(passed)
}

fn replay_matches(seed: u64) -> bool {
    let reader =
        |event: Event| assert!(!event.text.contains('\n'), "{event} is more than one line");
    let hash = |reader| simulate_cluster(Plan::draw(seed), Engine::Raw, None, reader).hash;
    hash(Some(Box::new(reader))) == hash(None)
}
