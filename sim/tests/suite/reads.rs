//! Slow readers, loads, read errors and suspended entries, and how a replay shows them.

use std::sync::mpsc;

use quorate_sim::base::counters::{Counter, Counters};
use quorate_sim::base::keyed_rng::KeyedRng;
use quorate_sim::plan::{Limit, Plan};
use quorate_sim::run::{Engine, simulate};
use quorate_timeline::Event;

/// One member without a cache, whose client overwrites, reads and compacts three keys.
fn plan(settings: &str) -> Plan {
    plan_with_values(settings, 90)
}

fn plan_with_values(settings: &str, bytes: usize) -> Plan {
    let round = [
        "txn then put k1 size 90 ; put k2 size 90 ; put k3 size 90 end",
        "compact back 0",
        "range k1..",
        "put k1 size 90 prev",
    ];
    let ops = (1..=120).zip(round.iter().cycle());
    let ops: Vec<_> = ops.map(|(n, op)| format!("op {n} client 0 think 30ms {op}")).collect();
    let text = format!(
        "quorate plan 4; members 1; duration 5s; value-cache-bytes 0; eager-response-bytes 0; \
         apply-step-keys 2; backend-batch-interval 5ms; {settings};"
    );
    let ops = ops.join("\n").replace("size 90", &format!("size {bytes}"));
    (text.replace(';', "\n") + &ops).parse().unwrap()
}

fn run(plan: Plan) -> Counters {
    let settings = plan.settings.clone();
    let outcome = simulate(plan, Engine::Raw, None, None);
    assert_eq!(outcome.verdict, Ok(()), "{settings:?}");
    outcome.counters
}

#[test]
fn a_replay_names_the_keys_and_entries_of_evictions_loads_and_steps() {
    let (sender, lines) = mpsc::channel();
    let reader = Box::new(move |event: Event| sender.send(event.to_string()).unwrap());
    let traced = simulate(plan("seed 1"), Engine::Raw, None, Some(reader));
    assert_eq!(traced.hash, simulate(plan("seed 1"), Engine::Raw, None, None).hash);
    let lines: Vec<String> = lines.try_iter().collect();
    for expected in [
        "n1 suspends entry 4 at its step limit, after change 2 (k02)",
        "n1 finishes entry 4",
        "n1 evicts k01 (revision 2), k02 (revision 2), k03 (revision 2)",
        "n1 loads k01 (revision 2), k02 (revision 2), k03 (revision 2) for request #3 of c0",
        "n1 loads k01 (revision 2) for request #4 of c0",
    ] {
        assert!(
            lines.iter().any(|line| line.ends_with(expected)),
            "{expected}: {:#?}",
            &lines[..150]
        );
    }
}

#[test]
fn compaction_fails_a_slow_reader_only_after_its_pin_expires() {
    let sweep = |timeout: &str| {
        let mut counters = Counters::default();
        for seed in 1..=4 {
            let settings =
                format!("seed {seed}; slow-read-every 1; response-pin-timeout {timeout}");
            counters.merge(&run(plan(&settings)));
        }
        counters
    };
    let pinned = sweep("60s");
    assert!(pinned.get(Counter::ResponsesAcrossCompactions) > 0);
    assert!(pinned.get(Counter::ResponsesAbandoned) > 0);
    assert_eq!(pinned.get(Counter::ResponsesCompacted), 0);
    let expired = sweep("10ms");
    assert!(expired.get(Counter::ResponsesCompacted) > 0);
}

#[test]
fn compaction_retains_the_values_of_slow_readers_and_watchers() {
    let watcher = "op 901 client 1 think 0s watch s0 k1.. prev; \
                   op 902 client 1 think 1s pace s0 400ms";
    for client in ["slow-read-every 1", watcher] {
        let counters = run(plan(client));
        assert!(counters.get(Counter::BytesRetained) > 0, "{client}");
        assert_eq!(counters.get(Counter::ResponsesCompacted), 0);
        assert_eq!(counters.get(Counter::WatchesResumed), 0);
    }
}

#[test]
fn large_responses_wait_for_memory_and_stalled_ones_lose_it_only_after_the_timeout() {
    let run_with = |timeout| {
        let settings = format!("slow-read-every 1; response-pin-timeout {timeout}");
        run(plan_with_values(&settings, 900))
    };
    let (long, short) = (run_with("60s"), run_with("600ms"));
    assert!(long.get(Counter::ResponsesDelayed) > 0);
    assert_eq!(long.get(Counter::ResponsesCanceled), 0);
    assert!(short.get(Counter::ResponsesCanceled) > 0);
}

#[test]
fn the_first_member_to_apply_an_entry_omits_values_too() {
    assert_eq!(run(plan("seed 1")).get(Counter::ValuesOmitted), 30, "one for each put with prev");
}

#[test]
fn a_slow_watcher_gets_compacted_previous_values_until_its_pin_expires() {
    let run_with = |timeout| {
        let watcher = "op 901 client 1 think 0s watch s0 k1.. prev; \
                       op 902 client 1 think 1s pace s0 400ms";
        run(plan(&format!("response-pin-timeout {timeout}; {watcher}")))
    };
    let (pinned, expired) = (run_with("60s"), run_with("100ms"));
    assert!(pinned.get(Counter::EventsAcrossCompactions) > 0);
    assert_eq!(pinned.get(Counter::WatchesResumed), 0);
    assert!(expired.get(Counter::ResponsesUnpinned) > 0);
    assert!(expired.get(Counter::WatchesResumed) > 0);
}

#[test]
fn a_member_exits_on_read_errors_and_recovers() {
    let counters = run(plan("read-error-every 5; load-threads 1"));
    assert!(counters.get(Counter::CorruptedReads) > 0);
    assert!(counters.get(Counter::ReadErrorExits) > 0);
    assert_eq!(counters.get(Counter::Restarts), counters.get(Counter::ReadErrorExits));
}

#[test]
fn the_settings_of_reads_work_in_any_combination() {
    for seed in 1..=16 {
        let mut plan = plan(&format!("seed {seed}"));
        let on = |name| KeyedRng::new(seed, name).below(2) == 0;
        let limit = |name| if on(name) { Limit::Random } else { Limit::Fixed(1 << 32) };
        let it = &mut plan.settings;
        it.members = if on("members") { 3 } else { 1 };
        (it.value_cache_bytes, it.apply_step_keys) = (limit("cache"), limit("steps"));
        (it.eager_response_bytes, it.inline_value_bytes) = (limit("eager"), limit("events"));
        it.slow_loads = on("slow");
        it.backups = on("backups");
        it.load_threads = if on("threads") { 1 } else { 64 };
        it.slow_read_every = on("readers").into();
        it.read_error_every = 20 * u64::from(on("errors"));
        it.apply_step_delay = 5000 * u64::from(on("delay"));
        it.recent_changes = if on("recent") { 2 } else { 10_000 };
        run(plan);
    }
}
