//! Benchmarks the guided checker on a generated history, by default a million operations from 100
//! clients.
//!
//! `cargo run --release -p quorate-checks --example speed [OPERATIONS] [CLIENTS] [UNKNOWN] [SEED]`
//!
//! UNKNOWN is the number of indeterminate operations per thousand. One workload has only puts,
//! deletes and reads; the other adds transactions, leases and compactions. Large histories are
//! partly checked on two threads, so both elapsed and CPU time are reported. Peak memory includes
//! the generated history (`/proc/self`, Linux only).

use std::time::Instant;

use quorate_checks::linearizable::guided::Passes;
use quorate_checks::linearizable::{Budget, guided};

#[path = "../tests/checks/generate.rs"]
mod generate;

use generate::Shape;

fn main() {
    let mut arguments = std::env::args().skip(1).map(|argument| argument.parse::<u64>().ok());
    let mut number = |default| arguments.next().flatten().unwrap_or(default);
    let plain = Shape {
        operations: number(1_000_000),
        clients: number(100),
        unknown: number(2),
        keys: 1_000,
        writes: 500,
        deletes: 100,
        ranges: 10,
        serializable: 100,
        rejected: 5,
        values: u64::MAX,
        pause: 50,
        ..Shape::default()
    };
    let seed = number(1);
    let mixed = Shape {
        txns: 150,
        leases: 50,
        expiries: 5,
        recorded_expiries: 1000,
        compactions: 1,
        ..plain
    };
    for (name, shape) in [("plain", plain), ("mixed", mixed)] {
        measure(name, shape, seed);
    }
}

fn measure(name: &str, shape: Shape, seed: u64) {
    let history = generate::history(shape, seed);
    println!("{name}, seed {seed}: {shape:?}");
    println!("history generated; peak memory: {} MiB", peak_memory_mib().unwrap_or(0));
    for _ in 0..3 {
        let (start, before) = (Instant::now(), cpu_seconds());
        let verdict = guided::check(
            &history,
            Budget::default(),
            Passes::for_size(history.operations().len()),
        );
        let seconds = start.elapsed().as_secs_f64();
        let busy = cpu_seconds().zip(before).map_or(seconds, |(after, before)| after - before);
        let speed = history.operations().len() as f64 / seconds;
        println!("{seconds:.3} s elapsed, {busy:.3} s CPU, {speed:.0} operations/s: {verdict}");
    }
    println!("peak memory: {} MiB", peak_memory_mib().unwrap_or(0));
}

/// Returns the CPU time of all threads, including exited ones, in seconds. Linux reports
/// hundredths.
fn cpu_seconds() -> Option<f64> {
    let stat = std::fs::read_to_string("/proc/self/stat").ok()?;
    // The command name may contain any character, so count the fields after it.
    let (_, numbers) = stat.rsplit_once(')')?;
    let mut numbers = numbers.split_whitespace().skip(11);
    let user: u64 = numbers.next()?.parse().ok()?;
    let system: u64 = numbers.next()?.parse().ok()?;
    Some((user + system) as f64 / 100.0)
}

/// Returns the peak resident memory of this process, in MiB.
fn peak_memory_mib() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find(|line| line.starts_with("VmHWM:"))?;
    let kib: u64 = line.split_whitespace().nth(1)?.parse().ok()?;
    Some(kib / 1024)
}
