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
#[cfg(target_os = "linux")]
fn no_node_outlives_the_lab() {
    for signal in ["HUP", "TERM", "KILL"] {
        let student = Student::empty();
        student.write("node", "echo $$ >pid; while :; do :; done");
        let script = format!(
            "quorate-lab --stage 1 --seed 1 -- 'exec sh node' & until [ -s pid ]; do sleep 0.1; done
             kill -{signal} $!; wait
             for attempt in $(seq 300); do grep -qs ') R ' /proc/$(cat pid)/stat || exit 0; sleep 0.1; done
             kill -KILL $(cat pid); exit 1"
        );
        student.shell(&script).expect(0, &[]);
    }
}

#[test]
fn bad_arguments() {
    for (arguments, error) in [
        ("-- ./missing", "cannot run ./missing"),
        ("--dir missing -- true", "missing is not a directory"),
        ("--stage 7 -- true", "the stages are 1 to 6"),
        ("--seeds 5..5 -- true", "no seeds: a range excludes its end"),
        ("--stage 1 --keep n3 -- true", "its one seed"),
        ("--stage 1 --seed 1 --keep n3,f99 -- true", "no such fault"),
        ("--stage 1 --seed 1 --keep x -- true", "from the replay command"),
    ] {
        Student::empty().shell(&format!("quorate-lab {arguments}")).expect(2, &[error]);
    }
}
