//! The lab as a process: its signals, its descriptors, and what it leaves behind.

#![cfg(target_os = "linux")]

use crate::support::Student;

const IDLE_NODE: &str = r#"while read -r line; do echo '{"type":"done"}'; done"#;
/// Exits with 0 once the process in the file `pid` has gone, or is a zombie.
const AWAIT_END: &str = "for attempt in $(seq 300); do
      grep -qs ') [RS] ' /proc/$(cat pid)/stat || exit 0; sleep 0.1
    done
    kill -KILL $(cat pid); exit 1";

/// The node is the child of a shell, which is the child of the lab.
#[test]
fn no_node_outlives_the_lab() {
    for signal in ["HUP", "TERM", "KILL"] {
        let student = Student::empty();
        student.write("node", "read -r line; echo $$ >pid; while :; do :; done");
        let script = format!(
            "quorate-lab --stage 1 --seed 1 -- 'sh node; true' & until [ -s pid ]; do sleep 0.1; done
             kill -{signal} $!; wait; {AWAIT_END}"
        );
        student.shell(&script).expect(0, &[]);
    }
}

#[test]
fn a_process_that_leaves_the_group_of_its_node_is_killed_too() {
    let student = Student::empty();
    let daemon = "setsid sh -c 'echo $$ >pid; exec sleep 600' <&- >&- 2>&- &";
    let once = format!("[ -e pid ] || {{ {daemon} until [ -s pid ]; do sleep 0.1; done; }}");
    student.write("node", &format!("{once}; {IDLE_NODE}"));
    student
        .shell(&format!("quorate-lab --json --stage 1 --seed 1 -- sh node; {AWAIT_END}"))
        .expect(0, &[]);
}

/// The lab adopts the children of killed nodes, as the first process of a container does.
#[test]
fn killed_nodes_leave_no_zombies() {
    let student = Student::empty();
    student
        .write("node", &format!(r#"grep -s ") Z $1 " /proc/[0-9]*/stat >>zombies; {IDLE_NODE}"#));
    student.json("--stage 1 --seeds 1..4 --jobs 1 -- 'sh node $PPID; true'", 1);
    assert_eq!(std::fs::read_to_string(student.path("zombies")).unwrap(), "");
}

#[test]
fn a_hangup_under_nohup_is_ignored() {
    let student = Student::empty();
    student.write(
        "node",
        &format!(": >started; until [ -e resume ]; do sleep 0.1; done; {IDLE_NODE}"),
    );
    let script = "nohup quorate-lab --json --stage 1 --seed 1 -- sh node &
        until [ -e started ]; do sleep 0.1; done; kill -HUP $!; : >resume; wait $!";
    student.shell(script).expect(1, &["there is no leader"]);
}

#[test]
fn many_jobs_share_few_descriptors() {
    let student = Student::empty();
    student.write("node", IDLE_NODE);
    for limit in ["-Sn 64", "-n 64"] {
        let lab = "quorate-lab --json --stage 1 --seeds 1..33 --jobs 32 -- sh node";
        student.shell(&format!("ulimit {limit}; {lab}")).expect(1, &[r#""error":null"#]);
    }
}
