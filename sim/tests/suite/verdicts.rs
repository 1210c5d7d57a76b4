//! A command passes only with evidence, and rejects input beyond its limits at once.

use std::fs;

use crate::summaries::{file, simulator};

const SMALL: &str = "wal-segment-bytes 65536\nduration 2s\n";

/// Returns the exit code and all output of the command that takes this text.
fn run(name: &str, text: &str) -> (i32, String) {
    let (code, output, errors) = crate::effects::run(name, text);
    (code, output + &errors)
}

#[test]
fn an_incomplete_model_check_has_no_verdict() {
    let (code, _, errors) = simulator(&["exhaust", "--lying-disks", "--states", "100"]);
    assert!(code == 2 && errors.contains("no verdict: 1 of 1 searches stopped"), "{errors}");
    let (code, output, _) = simulator(&["exhaust", "--timeouts", "0", "--crashes", "0"]);
    assert!(code == 0 && output.contains("not checked: leases"), "{output}");
}

#[test]
fn a_plan_whose_faults_all_had_no_effect_has_no_verdict() {
    let idle = format!("{SMALL}fault at 1ms for 1ms crash leader\n");
    for (lines, expected) in
        [(idle.clone(), 2), (idle + "fault at 1s for 1ms crash 1", 0), (SMALL.to_owned(), 0)]
    {
        let plan = format!("quorate plan 4\n{lines}");
        let (code, text) = run("idle.plan", &plan);
        assert_eq!((code, text.contains("everything held")), (expected, expected == 0), "{text}");
        let path = file("idle.plan", plan.as_bytes());
        assert_eq!(simulator(&["sweep", "--seeds", "1..3", "--plan", &path]).0, expected);
        let experiment = format!("quorate experiment 2\nseeds 1..3\n{lines}");
        assert_eq!(run("idle.experiment", &experiment).0, expected);
    }
}

#[test]
fn a_verdict_names_what_it_left_unchecked() {
    let (code, text) = run("short.plan", &format!("quorate plan 4\n{SMALL}recovery-check off"));
    assert!(code == 0 && text.contains("not checked: liveness"), "{text}");
    assert!(!run("whole.plan", &format!("quorate plan 4\n{SMALL}")).1.contains("not checked"));
}

#[test]
fn input_beyond_a_limit_gets_a_short_error() {
    let nested = |n| format!("op client 0 {}put k1{}", "txn then ".repeat(n), " end".repeat(n));
    let wide = format!("repeat 10000 op client 0 txn then {}put k1 end", "put k1 ; ".repeat(99));
    let substituted = format!("vary $a {}\nmembers {}", "1".repeat(200), "$a".repeat(50_000));
    for (header, lines, error) in [
        ("plan 4", nested(20_000), "line 2: transactions can be nested at most 64 deep"),
        ("plan 3", nested(20_000), "line 2: transactions can be nested at most 64 deep"),
        ("plan 4", "#".repeat(9 << 20), "exceeds the limit of 8 MiB"),
        ("plan 4", wide, "line 2: the repeated operations exceed"),
        ("plan 4", "fault at 1s for 1s crash 1\n".repeat(10_001), "at most 10000 faults"),
        ("plan 4", "op client 0 put k1\n".repeat(50_001), "at most 50000 operations"),
        ("plan 4", "members \x1b[31m".to_owned(), "line 2: remove the control character"),
        ("startup plan 1", "restart 1\n".repeat(10_001), "at most 10000 lines"),
        ("experiment 2", substituted, "line 3: a variant exceeds the limit"),
        ("experiment 2", format!("vary members {}", "1".repeat(999)), "at most 200 characters"),
        ("experiment 2", "case a \x1b[31m: members 3".to_owned(), "the control character"),
    ] {
        let (code, text) = run("large", &format!("quorate {header}\n{lines}"));
        assert!(code == 2 && text.contains(error), "{error}: {text:.999}");
        assert!(text.len() < 999 && !text.contains('\x1b'), "{text:.999}");
    }
    let (code, text) = run("deep.plan", &format!("quorate plan 4\n{SMALL}{}", nested(40)));
    assert_eq!(code, 0, "{text}");
}

#[test]
fn labels_stay_text_in_a_spreadsheet_and_numbers_stay_numbers() {
    let labels = ["+2 members", "=1+1", "@SUM(A1)", "-1ms", "a;=1", "-5%", "-3"];
    let cases = labels.map(|label| format!("case size {label}: members 1\n")).concat();
    let (code, text) = run("labels", &format!("quorate experiment 2\nseeds 1\n{SMALL}{cases}"));
    assert_eq!(code, 0, "{text}");
    let csv = fs::read_to_string(format!("{}/labels.out/runs.csv", env!("CARGO_TARGET_TMPDIR")));
    let csv = csv.unwrap();
    let cells = Vec::from_iter(csv.lines().skip(1).map(|line| line.split_once(',').unwrap().0));
    assert_eq!(cells, ["'+2 members", "'=1+1", "'@SUM(A1)", "'-1ms", "\"a;=1\"", "-5%", "-3"]);
}
