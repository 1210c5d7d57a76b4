//! A plan produces the same run every time, within a process and across processes.

use std::process::Command;

use quorate_sim::plan::Plan;
use quorate_sim::report::recorder::Recorder;
use quorate_sim::run::engine::NO_MADSIM;
use quorate_sim::run::{Engine, simulate};
use quorate_sim::search::sweep::Sweep;

/// Returns the order-independent hash of a range of seeds.
fn hash(engine: Engine, seeds: std::ops::Range<u64>, threads: usize) -> u64 {
    assert!(engine.is_built(), "{NO_MADSIM}");
    let mut sweep = Sweep::new(seeds, engine);
    sweep.threads = threads;
    sweep.run(|| {}).hash
}

#[test]
fn runs_are_deterministic_within_a_process() {
    compare_thread_counts(6);
}

#[test]
#[ignore = "long: run `make test-long`"]
fn runs_are_deterministic_within_a_process_at_length() {
    compare_thread_counts(21);
}

fn compare_thread_counts(end: u64) {
    for engine in Engine::ALL {
        assert_eq!(hash(engine, 1..end, 1), hash(engine, 1..end, 3), "{engine}");
        assert_ne!(hash(engine, 1..2, 1), hash(engine, 2..3, 1), "{engine}: seeds differ");
    }
}

#[test]
fn runs_are_deterministic_across_processes() {
    compare_processes(6);
}

#[test]
#[ignore = "long: run `make test-long`"]
fn runs_are_deterministic_across_processes_at_length() {
    compare_processes(21);
}

fn compare_processes(end: u64) {
    let binary = env!("CARGO_BIN_EXE_quorate-sim");
    let output = Command::new(binary).args(["hash", "--seeds", &format!("1..{end}")]).output();
    let output = String::from_utf8(output.unwrap().stdout).unwrap();
    for engine in Engine::ALL {
        let line = format!("{engine} 1..{end} {:016x}", hash(engine, 1..end, 2));
        assert!(output.contains(&line), "here {line}, there:\n{output}");
    }
}

#[test]
fn recording_a_trace_does_not_change_the_run() {
    for engine in Engine::ALL {
        let silent = simulate(Plan::draw(3), engine, None, None);
        // The recorder that the HTML report uses.
        let recorder = Recorder::default();
        let read = simulate(Plan::draw(3), engine, None, Some(recorder.reader()));
        assert_eq!((silent.hash, silent.length), (read.hash, read.length), "{engine}");
    }
}

#[test]
fn a_sweep_of_the_largest_seed_ends_with_any_number_of_threads() {
    let last = u64::MAX - 1..u64::MAX;
    assert_eq!(hash(Engine::Raw, last.clone(), 1), hash(Engine::Raw, last, 3));
}
