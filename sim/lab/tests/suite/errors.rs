//! A program that misbehaves gets an error with the cause, and with the input that led to it.

use crate::support::{Output, Student};

/// Runs a node that starts properly, and then does this when its timer expires.
fn on_timer(action: &str) -> Output {
    let student = Student::empty();
    let start = r#"echo '{"type":"timer","name":"boom","min":7}'; echo '{"type":"done"}'"#;
    student.write("node", &format!("read -r line; {start}; read -r line; {action}"));
    let output = student.shell("quorate-lab --stage 1 --seed 1 --no-shrink -- sh node");
    output.expect(1, &[r#"Its input: {"type":"timer","now":7,"name":"boom"}"#]);
    output
}

#[test]
fn a_crash() {
    on_timer("echo 'KeyError: 3' >&2; exit 4").expect(1, &["exit status: 4", "| KeyError: 3"]);
}

#[test]
fn an_invalid_line() {
    on_timer("echo hello; read -r line").expect(1, &["The line:  hello", "print to stderr"]);
}

#[test]
fn a_flood() {
    on_timer("yes ''").expect(1, &["more than 4 MiB to stdout"]);
    on_timer("yes >&2").expect(1, &["more than 4 MiB to stderr"]);
}

#[test]
#[cfg(target_os = "linux")]
fn an_infinite_loop() {
    on_timer("while :; do :; done").expect(1, &["look for an infinite loop"]);
}

#[test]
#[cfg(target_os = "linux")]
fn a_step_that_is_never_finished() {
    on_timer("read -r line").expect(1, &["has not written `done`"]);
}

#[test]
fn bad_arguments() {
    for (arguments, error) in [
        ("-- ./missing", "cannot run ./missing"),
        ("--dir missing -- true", "missing is not a directory"),
        ("--time-limit 0 -- true", "0 is not in 1.."),
        ("--stage 7 -- true", "the stages are 1 to 6"),
        ("--seeds 5..5 -- true", "no seeds: a range excludes its end"),
        ("--stage 1 --keep n3 -- true", "its one seed"),
        ("--stage 1 --seed 1 --keep n3,f99 -- true", "no such fault"),
        ("--stage 1 --seed 1 --keep x -- true", "from the replay command"),
    ] {
        Student::empty().shell(&format!("quorate-lab {arguments}")).expect(2, &[error]);
    }
}

#[test]
fn the_json_has_the_stderr_of_a_failure_and_exists_without_a_program() {
    let student = Student::empty();
    let crash = student.json("--stage 1 --seeds 1..3 -- 'echo SyntaxError >&2; exit 1'", 1);
    assert_eq!(crash["stages"][0]["failures"][1]["stderr"], "n1: SyntaxError\n");
    for arguments in ["-- ./missing", "--dir missing -- true"] {
        let grade = student.json(&format!("{arguments} 2>/dev/null"), 2);
        assert!(grade["passed"] == false && grade["error"].as_str().unwrap().contains("missing"));
    }
}

/// Each step is within its limits, and the node sends nothing.
#[test]
fn a_run_that_would_fill_the_memory_of_the_lab() {
    let student = Student::empty();
    let timer = r#"echo '{"type":"timer","name":"tick","min":1}'"#;
    let done = r#"printf '{"type":"done","log":[{"term":%d,"command":"%03000000d"}]}\n' $step 0"#;
    student.write(
        "node",
        &format!("while read -r line; do step=$((step + 1)); {timer}; {done}; done"),
    );
    let grade = student.json("--stage 1 --seed 1 -- sh node", 1);
    assert_eq!(grade["stages"][0]["failures"][0]["property"], "Resource Limits", "{grade}");
}

#[test]
fn a_run_that_takes_too_long() {
    let student = Student::empty();
    let step = r#"sleep 0.1; echo '{"type":"timer","name":"a","min":1}'; echo '{"type":"done"}'"#;
    student.write("node", &format!("while read -r line; do {step}; done"));
    let output = student.shell("quorate-lab --stage 1 --seed 1 --time-limit 1 -- sh node");
    output.expect(1, &["have not finished one run in 1 s", "quorate-lab --time-limit 1 "]);
}

#[test]
#[cfg(target_os = "linux")]
fn a_node_that_uses_too_much_memory() {
    let student = Student::empty();
    let step = r#"echo '{"type":"timer","name":"a","min":5000}'; echo '{"type":"done"}'"#;
    student.write(
        "node",
        &format!("text=$(printf %030000000d 0); while read -r line; do {step}; done"),
    );
    let output = student.shell("quorate-lab --stage 1 --seed 1 --memory-limit 20 -- sh node");
    output.expect(1, &["uses more than 20 MiB of memory"]);
}
