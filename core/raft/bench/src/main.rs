//! Measures the CPU time per committed entry of `quorate-raft` and raft-rs. The library's README has
//! the method and the results.
//!
//! Arguments: the entries per measurement, and optionally one library and one batch size to profile.

mod quorate;
mod raft_rs;

use std::process::ExitCode;

use rustix::time::{ClockId, clock_gettime};

const NODES: u64 = 3;
const BATCHES: [u64; 3] = [1, 64, 4096];
const ROUNDS: usize = 9;
const DEFAULT_ENTRIES: u64 = 1 << 19;
/// Each node compacts its log whenever it has applied this many further entries.
const COMPACTION_INTERVAL: u64 = 10_000;

/// Three nodes, of which the first leads.
trait Cluster {
    fn start() -> Self;

    fn propose(&mut self, command: Vec<u8>);

    /// Stores, delivers and applies until every node is idle.
    fn settle(&mut self);

    fn machines(&self) -> impl Iterator<Item = &Machine>;
}

/// A state machine that reads each command.
#[derive(Default)]
struct Machine {
    sum: u64,
    compacted: u64,
}

impl Machine {
    fn apply(&mut self, command: &[u8]) {
        self.sum += command.first_chunk().map_or(0, |number| u64::from_le_bytes(*number));
    }

    /// Returns whether the log should now be compacted through `applied`.
    fn begins_compaction(&mut self, applied: u64) -> bool {
        let is_due = applied >= self.compacted + COMPACTION_INTERVAL;
        if is_due {
            self.compacted = applied;
        }
        is_due
    }
}

fn cpu_nanoseconds() -> f64 {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    time.tv_sec as f64 * 1e9 + time.tv_nsec as f64
}

/// Returns the nanoseconds per entry.
fn measure<C: Cluster>(batch: u64, entries: u64) -> f64 {
    let mut cluster = C::start();
    let start = cpu_nanoseconds();
    for number in 1..=entries {
        cluster.propose(u128::from(number).to_le_bytes().to_vec());
        if number % batch == 0 || number == entries {
            cluster.settle();
        }
    }
    let elapsed = cpu_nanoseconds() - start;
    for machine in cluster.machines() {
        assert_eq!(machine.sum, entries * (entries + 1) / 2, "a node has not applied every entry");
    }
    elapsed / entries as f64
}

fn median(mut values: [f64; ROUNDS]) -> f64 {
    values.sort_by(f64::total_cmp);
    values[ROUNDS / 2]
}

fn compare(entries: u64) {
    println!("| Batch | quorate-raft | raft-rs | Ratio |\n|---:|---:|---:|---:|");
    for batch in BATCHES.into_iter().filter(|batch| *batch <= entries) {
        let pair = |()| {
            (measure::<quorate::Nodes>(batch, entries), measure::<raft_rs::Nodes>(batch, entries))
        };
        let pairs = [(); ROUNDS].map(pair);
        let ours = median(pairs.map(|(ours, _)| ours));
        let theirs = median(pairs.map(|(_, theirs)| theirs));
        let ratio = median(pairs.map(|(ours, theirs)| ours / theirs));
        println!("| {batch} | {ours:.0} ns | {theirs:.0} ns | {ratio:.2} |");
    }
}

fn run(arguments: &[&str]) -> Option<()> {
    let count = |text: &str| text.parse().ok().filter(|count| (1..=1 << 30).contains(count));
    match *arguments {
        [] => compare(DEFAULT_ENTRIES),
        [entries] => compare(count(entries)?),
        [entries, "quorate-raft", batch] => {
            println!("{:.0} ns", measure::<quorate::Nodes>(count(batch)?, count(entries)?));
        }
        [entries, "raft-rs", batch] => {
            println!("{:.0} ns", measure::<raft_rs::Nodes>(count(batch)?, count(entries)?));
        }
        _ => return None,
    }
    Some(())
}

fn main() -> ExitCode {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    if run(&Vec::from_iter(arguments.iter().map(String::as_str))).is_none() {
        eprintln!(
            "usage: raft-bench [ENTRIES [quorate-raft|raft-rs BATCH]], with 1 to 2^30 of each"
        );
        return ExitCode::from(2);
    }
    ExitCode::SUCCESS
}
