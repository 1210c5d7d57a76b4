//! Grids, measurements, and the qualitative results of the shipped experiments.

use std::fs;
use std::path::Path;
use std::process::Command;

use quorate_sim::base::time::{MILLI, Micros, SECOND};
use quorate_sim::base::violation::{Invariant, Violation};
use quorate_sim::report::experiment::{problems, table, write};
use quorate_sim::search::experiment::{Experiment, Results, Run};

fn parse(lines: &str) -> Result<Experiment, String> {
    format!("quorate experiment 2\n{lines}").parse::<Experiment>().map_err(|it| it.to_string())
}

fn run(lines: &str) -> Results {
    let results = parse(&format!("wal-segment-bytes 65536\n{lines}")).unwrap().run(|| {});
    assert!(results.passed(), "{:?}", problems(&results, ""));
    results
}

fn shipped(name: &str, seeds: u64) -> Results {
    let (_, text) = Experiment::SHIPPED.iter().find(|it| it.0 == name).unwrap();
    let results = text.parse::<Experiment>().unwrap().with_seeds(1..seeds + 1).unwrap().run(|| {});
    assert_eq!(problems(&results, ""), [""; 0]);
    results
}

fn runs<'a>(results: &'a Results, values: &[&str]) -> &'a [Run] {
    &results.variants.iter().find(|variant| variant.values == values).unwrap().runs
}

fn median(samples: impl Iterator<Item = Micros>) -> Micros {
    let mut samples: Vec<Micros> = samples.collect();
    samples.sort_unstable();
    samples[samples.len() / 2]
}

#[test]
fn randomness_shorter_timeouts_and_fast_failover_each_shorten_an_election() {
    let results = shipped("figure-16", 30);
    let downtimes = |timeout| runs(&results, &[timeout]).iter().map(|run| run.leaderless);
    assert!(downtimes("150-150ms").all(|time| time == 10 * SECOND));
    let order = ["150-150ms", "150-155ms", "150-300ms", "25-50ms"];
    assert!(order.map(|it| median(downtimes(it))).is_sorted_by(|a, b| a > b));
    // The paper's median is 287 ms.
    assert!((200 * MILLI..400 * MILLI).contains(&median(downtimes("150-155ms"))));
    assert!(downtimes("150-300ms").all(|time| time > 75 * MILLI));
    assert!(downtimes("150-300ms + fast failover").all(|time| time < 150 * MILLI));
}

#[test]
fn only_the_constrained_election_stops_a_cluster_with_both_extensions() {
    for variant in shipped("partial-partitions", 1).variants {
        let values: Vec<&str> = variant.values.iter().map(String::as_str).collect();
        let Run { leaderless, terms, requests, .. } = &variant.runs[0];
        let writes = requests.iter().filter(|request| request.latency.is_some()).count();
        let is_expected = match values[..] {
            ["constrained", ..] | ["quorum-loss", "on", "off"] => {
                *leaderless == 30 * SECOND && writes == 0 && !requests.is_empty()
            }
            ["quorum-loss", "on", "on"] => *leaderless < 5 * SECOND && *terms == 1 && writes > 200,
            ["chained", "on", _] => *leaderless == 0 && *terms == 0 && writes > 200,
            _ => *leaderless > 0 && *terms > 1,
        };
        assert!(is_expected, "{values:?}: {leaderless} us, {terms} terms, {writes} writes");
    }
}

#[test]
fn a_request_takes_one_round_trip_to_the_leader_and_one_to_its_quorum() {
    let results = shipped("regions", 1);
    for (leader, member, to_quorum, to_clients) in [
        ("east", 1, 60, [0, 60, 80]),
        ("west", 3, 60, [60, 0, 140]),
        ("europe", 5, 80, [80, 140, 0]),
    ] {
        for (client, to_client) in ["east", "west", "europe"].into_iter().zip(to_clients) {
            for request in ["range", "put"] {
                let run = &runs(&results, &[leader, client, request])[0];
                assert_eq!((run.leader, run.leaderless, run.terms), (Some(member), 0, 0));
                let took = median(run.requests.iter().map(|it| it.latency.unwrap())) / MILLI;
                let needed = to_quorum + to_client;
                assert!((needed..needed + 5).contains(&took), "{leader} {client}: {took} ms");
            }
        }
    }
}

#[test]
fn only_the_measured_period_is_counted() {
    let results = run("seeds 1..3\nduration 4s\nmeasure-from 3s\nvary $start 2s 2900ms 3500ms\n\
         fault at $start for 300ms pause leader");
    for (start, millis) in [("2s", 0), ("2900ms", 200), ("3500ms", 300)] {
        for run in runs(&results, &[start]) {
            assert_eq!((run.leaderless, run.terms), (millis * MILLI, 0), "{start}");
        }
    }
    // Ten heartbeats to each of two followers, and their responses.
    assert_eq!(runs(&results, &["2s"])[0].messages, 40);
}

#[test]
fn a_leader_that_reaches_no_follower_is_not_counted() {
    let results = run("seeds 1..2\nduration 3500ms\nmeasure-from 3s\n\
         case cause partition: fault at 3s for 1s isolate leader\n\
         case cause loss: fault at 3s for 1s loss leader 1000000\n\
         case cause address: fault at 3s for 1s address-change leader");
    assert!(results.variants.iter().all(|it| it.runs[0].leaderless == 500 * MILLI));

    let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join("leaderless");
    write(&results, &directory).unwrap();
    let plot = fs::read_to_string(directory.join("leaderless-cdf.svg")).unwrap();
    assert_eq!(plot.matches("(1/1 ended leaderless)").count(), 3);
    write(&run("seeds 1..2\nduration 1s"), &directory).unwrap();
    assert!(
        directory.join("variant-1.plan").exists() && !directory.join("variant-3.plan").exists()
    );
}

#[test]
fn a_role_that_leaves_no_link_to_cut_gets_a_warning() {
    let lines = "seeds 1..2\nduration 4s\nvary $n 1 2 3\nfault at 3s for 1s cut drops leader<>$n";
    assert_eq!(problems(&run(lines), "").len(), 1);
}

#[test]
fn the_range_of_timeouts_applies_to_members() {
    let results = run("seeds 1..8\nduration 9s\nvary max-election-timeout 1200ms 9s");
    let first_election = |max| median(runs(&results, &[max]).iter().map(|run| run.leaderless));
    assert!((SECOND..1200 * MILLI).contains(&first_election("1200ms")));
    assert!(first_election("9s") > 2 * SECOND);
}

#[test]
fn invariants_hold_with_learners_and_without_check_quorum() {
    for lines in [
        "check-quorum off\nop client 0 think 2s grant l1 ttl 60\nvary $client 0 1 2\n\
         op client $client think 4s keep-alive l1\nfault at 3s for 7s isolate leader",
        "spare-machines 1\navailability-check transfer\nfault at 3s for 2s members 4 add-learner",
        "members 2\nspare-machines 1\ncatchup-check on\ncompaction-batch 5\n\
         trailing-entries 2\nfault at 3s for 2s members 3 add-learner",
    ] {
        assert_eq!(problems(&run(&format!("seeds 1..4\n{lines}")), ""), [""; 0]);
    }
}

#[test]
fn violations_and_faults_without_effect_are_reported() {
    let mut results = run("seeds 1..4\nduration 3s\nfault at 0s for 1s cut drops leader>follower1");
    results.variants[0].runs[1].violation =
        Some(Violation::new(Invariant::Liveness, "x".to_owned()));
    let report = problems(&results, "out").join("\n");
    for part in ["no such member", "1 of 3 runs failed", "seed 2: VIOLATION", "out/variant-1.plan"]
    {
        assert!(report.contains(part), "{report}");
    }
    assert!(!results.passed() && table(&results).contains(" 0/2 "));
}

#[test]
fn an_error_names_its_line_and_variant() {
    for (lines, reason) in [
        ("vary members 3 8", "with members=8: line 2: expected 1 to 7"),
        ("vary membres 3", "did you mean members?"),
        ("vary members", "expected a name and its values"),
        ("vary members 3 3", "listed twice"),
        ("vary members 3\ncase members x:", "line 3: an earlier line already varies members"),
        ("vary members 3\ncase size big: members 5", "line 2 has already set members"),
        ("vary $size 3\nmembers $sizes", "no line uses $size"),
        ("members $size", "no line varies $size"),
        ("case big members 5", "case AXIS LABEL: LINE"),
        ("seed 4", "seeds 1..101"),
        ("seeds 5..5", "line 2: no seeds"),
        ("seeds 0..18446744073709551615", "too many seeds"),
        ("measure-from 10s", "must be less than duration"),
        ("model leader-crash\nworkload 5", "line 3: the leader-crash model has only"),
        ("model leader-crash\nmax-election-timeout 5ms", "not exceed max-election-timeout"),
    ] {
        let error = parse(lines).expect_err(lines);
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
fn the_binary_runs_the_example_of_the_guide() {
    let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join("experiment");
    fs::create_dir_all(&directory).unwrap();
    fs::remove_dir_all(&directory).and_then(|()| fs::create_dir(&directory)).unwrap();
    let guide = fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/experiments.md"));
    let example =
        guide.unwrap().split("```").find_map(|it| it.strip_prefix("text\n")).unwrap().to_owned();
    let saved = format!("\u{feff}{example}case note \"a\",<b>:\n").replace(' ', "\t");
    fs::write(directory.join("my.experiment"), saved.replace('\n', "\r\n")).unwrap();
    let simulator = |args: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_quorate-sim"));
        let output = command.current_dir(&directory).args(args.split(' ')).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    };
    simulator("experiment my.experiment --seeds 3..5");
    simulator("run --quiet --plan target/experiments/my/variant-4.plan");

    let read = |name: &str| {
        fs::read_to_string(directory.join("target/experiments/my").join(name)).unwrap()
    };
    let runs = read("runs.csv");
    assert!(runs.starts_with("election-timeout,failure,note,seed,leaderless_ms,"), "{runs}");
    assert!(runs.contains("\n500ms,crash,\"\"\"a\"\",<b>\",3,") && runs.lines().count() == 9);
    assert!(read("requests.csv").contains(",put,") && read("summary.csv").contains(",read_ms,"));
    for (plot, boxes) in [("leaderless", 4), ("latency", 8), ("terms", 4), ("messages", 4)] {
        assert_eq!(read(&format!("{plot}.svg")).matches("<circle").count(), boxes, "{plot}");
    }
    assert_eq!(read("leaderless-cdf.svg").matches("&lt;b&gt;").count(), 4);
}

#[test]
fn the_lines_of_experiment_format_1_are_in_plan_format_3() {
    let lines = "vary snapshot-count 1 2\nvalue-cache off\nfault at 1s for 1s duplicate all 10%";
    let old: Experiment = format!("quorate experiment 1\n{lines}").parse().unwrap();
    assert_eq!(old.warnings().len(), 2, "{:?}", old.warnings());
    assert!(format!("quorate experiment 2\n{lines}").parse::<Experiment>().is_err());
}
