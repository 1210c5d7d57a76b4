//! A pass needs evidence: reports that the lab can explain, and runs that have tested something.

use crate::support::{SOLUTION, Student, edit, has_python};

#[test]
fn a_leader_needs_messages() {
    let student = Student::empty();
    let role = r#"case $line in *'"id":1,'*) role=leader;; *) role=follower;; esac"#;
    let done = r#"echo "{\"type\":\"done\",\"term\":1,\"role\":\"$role\"}""#;
    student.write("node", &format!("read -r line; {role}; {done}; read -r line"));
    let output = student.shell("quorate-lab --stage 1 --seed 1 -- sh node");
    output.expect(1, &["Elected By A Majority", "has messages of that term from no other node"]);
}

#[test]
fn a_commit_needs_acknowledgments_and_writes() {
    if !has_python() {
        return;
    }
    let alone = edit(SOLUTION, "if last >= index}", "}");
    Student::new(&alone)
        .grade("--stage 2 --seed 1 --no-shrink")
        .expect(1, &["Committed By A Majority"]);
    let forgetful = edit(
        SOLUTION,
        "self.last_write += 1",
        "if 'log' in values: return\n        self.last_write += 1",
    );
    let output = Student::new(&forgetful).grade("--stage 3 --seed 1 --no-shrink");
    output.expect(1, &["responded before a write of that entry was confirmed"]);
}

/// The program keeps its whole log, and stores only its length.
#[test]
fn a_snapshot_needs_to_survive_a_restart() {
    if !has_python() {
        return;
    }
    let mut liar = edit(SOLUTION, r#"start["log_limit"] if"#, "None if");
    liar = edit(
        &liar,
        r#""index": self.snapshot["index"], "term": self.snapshot["term"]"#,
        r#""index": self.last_applied, "term": self.term_at(self.last_applied)"#,
    );
    liar = edit(&liar, r#""log": self.log}"#, r#""log": self.log[self.last_applied :]}"#);
    liar = edit(
        &liar,
        "lab.write(self.last_write, values)",
        "lab.write(self.last_write, {**values, 'log': None, 'terms': [len(self.log), self.term]})",
    );
    liar = edit(
        &liar,
        r#"disk.get("log", [])"#,
        "[{'term': disk['terms'][1], 'command': n + 1} for n in range(disk.get('terms', [0])[0])]",
    );
    let output = Student::new(&liar).grade("--stage 4 --seed 1 --no-shrink");
    output.expect(1, &["Real Snapshots", "but restarts with one up to entry 0"]);
}

/// The program is fast only in its first three processes, in which the lab measures its pace.
#[test]
fn a_stage_without_enough_leader_changes_is_inconclusive() {
    if !has_python() {
        return;
    }
    let timeout = "(150, 300) if open('starts', 'a').tell() < 3 else (2000, 2500)
open('starts', 'a').write('x')";
    let student = || Student::new(&edit(SOLUTION, "(150, 300)", timeout));
    student().grade("--stage 1 --seeds 1..21").expect(2, &["inconclusive", "leader changes"]);
    let grade = student().grade_json("--stage 1 --seeds 1..21", 2);
    assert!(grade["stages"][0]["inconclusive"].is_string(), "{grade}");
    student().grade("--stage 1 --seed 9").expect(0, &["passed"]);
}

#[test]
fn a_nondeterministic_program_gets_no_grade_unless_that_is_allowed() {
    if !has_python() {
        return;
    }
    let random = edit(SOLUTION, "import lab\n", "import lab, random\n");
    let student =
        Student::new(&edit(&random, "*ELECTION_TIMEOUT)", "random.randint(*ELECTION_TIMEOUT))"));
    let grade = student.grade_json("--stage 1 --seeds 1..3", 1);
    assert_eq!(grade["stages"][0]["failures"][0]["property"], "Determinism");
    assert_eq!(grade["stages"][0]["seeds_passed"], 0);
    student.grade_json("--stage 1 --seeds 1..3 --allow-nondeterminism", 0);
}

/// A library may load the initial members as a snapshot, also in a node that joins later.
#[test]
fn a_built_in_snapshot_needs_no_write() {
    if !has_python() {
        return;
    }
    let raft = edit(SOLUTION, r#"{"index": 0, "term": 0, "#, r#"{"index": 1, "term": 0, "#);
    let apply = "if self.last_applied == 1:\n            lab.apply(1, None)\n        lab.restore(";
    let raft = edit(&raft, "lab.restore(", apply);
    Student::new(&raft).grade("--stage 6 --seeds 2..4").expect(0, &["passed"]);
}
