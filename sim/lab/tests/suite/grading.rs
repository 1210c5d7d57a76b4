//! What a student or an instructor sees: passes, failures, replays, grades and starters.

use std::fs;

use crate::mistakes::Mistake;
use crate::support::{SOLUTION, Student, edit, has_python, source};

#[test]
fn the_solution_passes_each_stage() {
    if has_python() {
        let output = Student::new(SOLUTION).grade("--seeds 1..11");
        output
            .expect(0, &["Stage 1 (elections): passed 10", "Stage 6 (membership changes): passed"]);
        assert!(!output.text.contains("Warning"), "{}", output.text);
    }
}

#[test]
#[ignore = "takes a minute"]
fn the_solution_passes_each_stage_at_length() {
    if has_python() {
        let output = Student::new(SOLUTION).grade("");
        assert_eq!(output.expect(0, &[]).text.matches("passed 100 seeds").count(), 6);
    }
}

#[test]
fn the_budget_is_about_ten_times_the_messages_of_the_solution() {
    if !has_python() {
        return;
    }
    for options in ["--stage 2 --seed 1", "--stage 4 --seed 21", "--stage 5 --seed 41"] {
        let output = Student::new(SOLUTION).grade(options);
        let (_, counts) = output.text.lines().next().unwrap().split_once("passed, with").unwrap();
        let counts = Vec::from_iter(counts.split(' ').filter_map(|word| word.parse::<f64>().ok()));
        assert!((10.0..11.0).contains(&(counts[1] / counts[0])), "{}", output.text);
    }
}

#[test]
fn figure_8_is_shrunk_to_a_lost_entry_and_replays() {
    if !has_python() {
        return;
    }
    let mistake = Mistake::named("figure-8");
    let student = Student::new(&mistake.plant());
    let first = student.grade(&mistake.options());
    let rule = "First, a rule was broken: Safe Commit (§5.4.2, Figure 8)";
    first.expect(1, &[rule, "a committed entry is lost", "Nodes at "]);
    let replay = first.after("Replay:");
    assert!(first.text.trim_end().ends_with(replay) && replay.contains("--keep"), "{replay}");
    let summary = |text: &str| text.split_once("===").unwrap().1.to_owned();
    assert_eq!(summary(&student.shell(replay).expect(1, &[]).text), summary(&first.text));

    student.write("raft.py", SOLUTION);
    student.shell(replay).expect(0, &["passed"]);
}

#[test]
fn a_failure_of_progress_shows_where_it_began_and_keeps_its_symptom() {
    if !has_python() {
        return;
    }
    let mistake = Mistake::named("next-index-never-decreases");
    let student = Student::new(&mistake.plant());
    let symptom = |options: &str| {
        let output = student.grade(&format!("{} {options}", mistake.options()));
        output.expect(1, &["is stuck from here on"]);
        let time = |line: &str| line.split_whitespace().next()?.parse::<u64>().ok();
        let times = Vec::from_iter(output.text.lines().filter_map(time));
        let [.., last_step, timeout] = times[..] else { panic!("{}", output.text) };
        assert!(timeout - last_step > 9000, "{}", output.text);
        let (_, missing) = output.after("Actual:").split_once("but").unwrap();
        missing.replace(char::is_numeric, "")
    };
    assert_eq!(symptom(""), symptom("--no-shrink"));
}

#[test]
fn a_double_vote_shows_the_steps_that_decided_it() {
    if !has_python() {
        return;
    }
    let mistake = Mistake::named("votes-twice");
    let print =
        "print(f'n{self.id} votes in term {self.term}')\n            self.voted_for = sender";
    let student = Student::new(&edit(&mistake.plant(), "self.voted_for = sender", print));
    let output = student.grade(&format!("{} --no-shrink", mistake.options()));
    let term = output.after("Actual:").rsplit(' ').next().unwrap();
    let count = |node| output.text.matches(&format!("| n{node} votes in term {term}\n")).count();
    assert!((1..=5).any(|node| count(node) >= 2), "{}", output.text);
}

#[test]
fn the_solution_has_its_own_copy_of_the_library_of_the_starter() {
    let copy = source("solutions/python/lab.py");
    assert!(!copy.is_symlink());
    assert_eq!(fs::read(copy).unwrap(), fs::read(source("kits/python/lab.py")).unwrap());
}

#[test]
fn stderr_appears_at_its_step_and_in_the_timeline() {
    if !has_python() {
        return;
    }
    let mistake = Mistake::named("votes-twice");
    let print = "print(f'<b>n{self.id} wins at {lab.now}')\n        self.role = \"leader\"";
    let student = Student::new(&edit(&mistake.plant(), "self.role = \"leader\"", print));
    let output = student.grade(&format!("{} --no-shrink", mistake.options()));
    // Both votes are shown, and so are the steps that sent them.
    let count = |kind| output.text.matches(&format!(r#"{{"type":"{kind}","#)).count();
    assert!(count("vote") >= 2 && count("request_vote") >= 2, "{}", output.text);
    let lines = Vec::from_iter(output.expect(1, &["both became the leader"]).text.lines());
    let position = lines.iter().rposition(|line| line.contains("| <b>")).unwrap();
    let step = Vec::from_iter(lines[position - 1].split_whitespace());
    let printed = format!("{} wins at {}", step[1], step[0]);
    assert!(lines[position].ends_with(&printed), "{}", output.text);
    let page = fs::read_to_string(student.path("timeline.html")).unwrap();
    assert!(page.contains(&printed) && page.contains("request_vote"));
    assert!(!page.contains(&format!("<b>{printed}")));

    // A pass removes an outdated page, but no other file.
    let solution = Student::new(SOLUTION);
    for (content, is_kept) in [(page.as_str(), false), ("my notes", true)] {
        fs::write(solution.path("timeline.html"), content).unwrap();
        solution.grade("--stage 1 --seeds 1..3").expect(0, &["passed"]);
        assert_eq!(solution.path("timeline.html").exists(), is_kept);
    }
}

#[test]
fn json_has_a_grade_per_stage() {
    if !has_python() {
        return;
    }
    let student = Student::new(&Mistake::named("followers-never-apply").plant());
    let grade = student.grade_json("--stage 1,2 --seeds 7000..7003", 1);
    let (first, second) = (&grade["stages"][0], &grade["stages"][1]);
    assert_eq!((&first["passed"], &first["seeds_passed"]), (&true.into(), &3.into()));
    assert_eq!((&second["passed"], &second["seeds"]), (&false.into(), &3.into()));
    assert_eq!(second["failures"][0]["seed"], 7000);
    assert_eq!(second["failures"][0]["property"], "Progress");
    assert!(!student.path("timeline.html").exists());
}

#[test]
fn only_the_order_of_destinations_may_be_random() {
    if !has_python() {
        return;
    }
    let random = edit(SOLUTION, "import lab\n", "import lab, random\n");
    let peers = "return [node for node in self.nodes() if node != self.id]";
    let shuffled = "return sorted(set(self.nodes()) - {self.id}, key=lambda _: random.random())";
    let output = Student::new(&edit(&random, peers, shuffled)).grade("--stage 2 --seed 6");
    assert!(!output.expect(0, &[]).text.contains("Warning"), "{}", output.text);

    let timeout = edit(&random, "*ELECTION_TIMEOUT)", "random.randint(*ELECTION_TIMEOUT))");
    let output = Student::new(&timeout).grade("--stage 1 --seeds 1..3");
    output.expect(0, &["Warning: your program is not deterministic"]);
}

#[test]
fn the_starter_runs_but_elects_no_leader_and_is_never_overwritten() {
    if !has_python() {
        return;
    }
    let student = Student::empty();
    let created = student.shell("quorate-lab new python 'my raft'");
    let grade = created.expect(0, &[]).text.lines().last().unwrap();
    student.shell(grade).expect(1, &["there is no leader", "--dir 'my raft'"]);
    student.write("my raft/raft.py", "mine");
    student.shell("quorate-lab new python 'my raft'").expect(2, &["already has a raft.py"]);
    assert_eq!(fs::read_to_string(student.path("my raft/raft.py")).unwrap(), "mine");
}
