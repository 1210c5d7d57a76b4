//! Parsing, printing and validation of plans.

use quorate_sim::base::counters::Counter;
use quorate_sim::plan::Plan;
use quorate_sim::plan::Trigger;
use quorate_sim::plan::text::Parsed;
use quorate_sim::report::recorder::Recorder;
use quorate_sim::run::{Engine, simulate};

fn parse(format: u32, lines: &str) -> Result<Parsed, String> {
    Parsed::new(&format!("quorate plan {format}\n{lines}")).map_err(|error| error.to_string())
}

#[test]
fn generated_plans_read_back() {
    for seed in 0..1000 {
        let plan = Plan::draw(seed);
        let parsed =
            Parsed::new(&plan.to_string()).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
        assert_eq!((&parsed.plan, parsed.warnings), (&plan, Vec::new()), "seed {seed}");
    }
}

#[test]
fn a_plan_prints_only_what_differs_from_the_defaults() {
    let plan = parse(4, "members 3\nfast-failover on\nvalue-cache-bytes 300").unwrap().plan;
    assert_eq!(plan.to_string(), "quorate plan 4\nvalue-cache-bytes 300\n");
}

#[test]
fn five_lines_make_a_useful_plan() {
    let lines = "members 5\nworkload 200\nfault at 2s for 3s isolate leader with 1\n\
                 fault when leader commits nth 50 for 500ms power-loss it";
    let outcome = simulate(parse(4, lines).unwrap().plan, Engine::Raw, None, None);
    assert_eq!(outcome.verdict, Ok(()));
    for (counter, min) in
        [(Counter::Elections, 3), (Counter::Responses, 100), (Counter::WatchEvents, 20)]
    {
        assert!(outcome.counters.get(counter) >= min, "{}", outcome.counters);
    }
}

#[test]
fn omitted_settings_work_in_every_format() {
    let ops = "op client 0 think 3s watch s1 k0..\nop client 0 put k1\nop client 0 compact back 0";
    for format in 1..=4 {
        let outcome = simulate(parse(format, ops).unwrap().plan, Engine::Raw, None, None);
        assert_eq!(outcome.verdict, Ok(()), "format {format}");
        assert!(outcome.counters.get(Counter::Compactions) > 0);
    }
}

#[test]
fn an_invalid_line_is_an_error_and_was_a_warning_in_format_2() {
    for (lines, reason) in [
        ("fault at 1s for 1s crash 0", "member 0 does not exist"),
        ("fault at 1s for 1s cut drops 1>4", "member 4 does not exist"),
        ("fault when 7 votes for 1s crash it", "member 7 does not exist"),
        ("fault when 1 votes nth 0 for 1s crash it", "counts from 1"),
        ("fault at 1s for 1s crash it", "needs a \"when\" trigger"),
        ("fault at 11s for 1s crash 1", "after the plan's duration"),
        ("fault at 1s for 1s isolate 1 with 2", "no member is left"),
        ("fault at 1s for 1s loss all 1000001", "a rate is"),
        ("fault at 1s for 1s drift 1 -1000001", "stops the clock"),
        ("fault at 1s for 1s wipe all", "only a minority"),
        ("fault 1 at 1s for 1s crash 1\nfault 1 at 2s for 1s crash 2", "has this number"),
        ("op client 0 think 6s leases\nop client 0 think 6s leases", "cannot start before 12s"),
        ("op client 0 keep l1 every 1s times 101", "1 to 100 times"),
        ("op client 0 log-in", "needs auth on"),
        ("members 3\nmembers 5", "line 2 has already set members"),
    ] {
        let error = parse(4, lines).expect_err(lines);
        let line = format!("line {}: ", lines.lines().count() + 1);
        assert!(error.starts_with(&line) && error.contains(reason), "{error}");
        assert_eq!(parse(3, lines).unwrap_err(), error);
        assert!(parse(2, lines).unwrap().warnings.contains(&error), "{error}");
    }
    for (new, old) in [
        ("heartbeat-interval 15ms", "heartbeat 15ms"),
        ("election-timeout 100ms", "election 100ms"),
        ("client-timeout 0s", "patience 0s"),
        ("watch-progress-interval 105ms", "progress 105ms"),
        ("expiry-check-ttl 12", "lease-checkpoint 300s\nlong-lease 12"),
        ("catchup-check on", "discard 1000\nrace 1"),
        ("backups 2", "backups 2"),
        ("unfenced-writes on", "unfenced 1"),
    ] {
        assert!(parse(4, new).expect_err(new).ends_with(new));
        let (warnings, line) = (parse(2, old).unwrap().warnings, old.lines().last().unwrap());
        assert!(warnings.iter().any(|warning| warning.ends_with(line)), "{old}");
    }
}

#[test]
fn an_error_names_its_cause() {
    for (format, lines, reason) in [
        (5, "", "reads formats 1 to 4"),
        (4, "membres 3", "did you mean members?"),
        (4, "patience 1s", "is now \"client-timeout\""),
        (4, "heartbeat-interval 1s", "by default, election-timeout 1s: must be at least"),
        (4, "members 0", "expected 1 to 7"),
        (4, "fault 9 at 1s for 1s flood 1", "unknown fault flood"),
        (4, "op 9 client 31 think 1s put k1 size 3", "the clients are 0 to 2"),
        (4, "fault 9 at soon for 1s crash 1", "\"soon\" is not a duration"),
        (4, "fault 9 at 1s for 1s crash 1 2", "unexpected \"2\""),
    ] {
        let error = parse(format, lines).expect_err(reason);
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
fn a_line_without_a_number_gets_one_that_is_free() {
    let plan = parse(4, "op client 0 leases\nop 1 client 0 leases\nworkload 1").unwrap().plan;
    assert_eq!(plan.ops.iter().map(|op| op.number).collect::<Vec<_>>(), [2, 1, 3]);
}

#[test]
fn comments_and_blank_lines_are_ignored() {
    let plan = Plan::draw(1);
    let text = plan.to_string().replace('\n', "\t # why\r\n\r\n");
    assert_eq!(text.parse::<Plan>(), Ok(plan));
}

#[test]
fn removing_the_last_fault_leaves_earlier_events_unchanged() {
    remove_last_faults(8);
}

#[test]
#[ignore = "long: run `make test-long`"]
fn removing_the_last_fault_leaves_earlier_events_unchanged_at_length() {
    remove_last_faults(40);
}

fn remove_last_faults(end: u64) {
    for seed in 1..end {
        let plan = Plan::draw(seed);
        let time = |when| if let Trigger::At(time) = when { Some(time) } else { None };
        let times = plan.faults.iter().filter_map(|fault| Some((time(fault.when)?, fault.id)));
        let Some((at, last)) = times.max() else { continue };
        let mut shorter = plan.clone();
        shorter.faults.retain(|fault| fault.id != last);
        assert_eq!(lines(plan, at), lines(shorter, at), "seed {seed} without fault {last}");
    }
}

/// Returns the trace lines before the given time.
fn lines(plan: Plan, before: u64) -> Vec<String> {
    let recorder = Recorder::default();
    let _ = simulate(plan, Engine::Raw, None, Some(recorder.reader()));
    let events = recorder.take().events;
    events.iter().take_while(|event| event.time < before).map(ToString::to_string).collect()
}

#[test]
fn every_form_of_every_request_reads_back() {
    let forms = "put k1 size 8
        put k1 ignore-value lease l-3 prev
        put k1 size 0 ignore-lease
        delete k1..k4 prev
        range k0.. serializable limit 3 keys-only mark 1
        txn end
        txn if version k1 = 0 and value k1..k4 != seen-1 then put k1 size 8 ; delete k2 else range k0.. end
        txn then txn if mod k1 < seen+2 else put k3 size 1 end ; range k1 tombstone 0 end
        compact ahead 2 physical
        grant own ttl 2
        revoke l-7
        keep-alive own
        keep l1 every 300ms times 8
        time-to-live l1 keys
        leases
        watch s1 k0.. from back 2 id 7 no-put prev fragment progress
        watch s0 k3
        cancel 17
        progress s1
        pace s1 20ms
        close s1
        move-leader 2";
    let head = Plan::default().to_string();
    for (number, form) in forms.lines().map(str::trim).enumerate() {
        let text = format!("{head}op {number} client 0 think 1ms {form}\n");
        let plan = text.parse::<Plan>().unwrap_or_else(|error| panic!("{error}"));
        assert_eq!(plan.to_string(), text);
    }
}

#[test]
fn simple_plans_pass_and_do_what_they_say() {
    for (lines, counter) in [
        ("fault at 3s for 1s members leader remove", Counter::MembersRemoved),
        ("fault at 3s for 1s members 2 add", Counter::Responses),
        ("fault when anyone compacts for 1s crash it", Counter::Crashes),
        ("op client 0 think 2s watch s2 k0..\nop client 0 pace s2 60s", Counter::WatchEvents),
        (
            "catchup-check on\ncompaction-batch 100\ntrailing-entries 100",
            Counter::CatchUpsUnderLoad,
        ),
        ("expiry-check-ttl 12\nlease-checkpoint-interval 1s", Counter::LeasesExpired),
    ] {
        let plan = parse(4, &format!("workload 80\n{lines}")).unwrap().plan;
        let outcome = simulate(plan, Engine::Raw, None, None);
        assert_eq!(outcome.verdict, Ok(()), "{lines}");
        assert!(outcome.counters.get(counter) > 0, "{lines}");
    }
}
