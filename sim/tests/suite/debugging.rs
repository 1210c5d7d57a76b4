//! The way from a failing run to its cause, on the command line.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;
use std::{env, fs, thread};

use quorate_sim::plan::Plan;
use quorate_sim::report::summary::MAX_LINES;
use quorate_sim::run::{Engine, simulate_cluster};

use crate::summaries::UNFENCED;

const SIMULATOR: &str = env!("CARGO_BIN_EXE_quorate-sim");

/// A simulator, and an empty directory in which it runs.
struct Session {
    program: String,
    directory: PathBuf,
}

impl Session {
    fn new(name: &str) -> Self {
        let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join("debugging").join(name);
        let _ = fs::remove_dir_all(&directory);
        fs::create_dir_all(&directory).unwrap();
        Self { program: SIMULATOR.to_owned(), directory }
    }

    fn planted(name: &str) -> Self {
        let program = fs::canonicalize(env::var("PLANTED_SIMULATOR").unwrap()).unwrap();
        Self { program: program.display().to_string(), ..Self::new(name) }
    }

    fn with_plan(self, plan: &str) -> Self {
        fs::write(self.directory.join("my.plan"), plan).unwrap();
        self
    }

    fn command(&self, args: &str) -> Command {
        let mut command = Command::new(&self.program);
        command.current_dir(&self.directory).env_remove("RUST_BACKTRACE").args(args.split(' '));
        command
    }

    /// Checks the exit code, and that the output has these parts in order. Returns the output.
    #[track_caller]
    fn expect(&self, args: &str, code: i32, parts: &[&str]) -> String {
        let output = self.command(args).output().unwrap();
        let text = String::from_utf8([output.stderr, output.stdout].concat()).unwrap();
        assert_eq!(output.status.code(), Some(code), "{args}:\n{text}");
        assert_in_order(&text, parts);
        if let Some((_, summary)) = text.split_once("=== Failure summary") {
            assert!(summary.lines().count() <= MAX_LINES, "{summary}");
        }
        text
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.directory.join(file)).unwrap_or_default()
    }
}

#[track_caller]
fn assert_in_order(text: &str, parts: &[&str]) {
    let mut rest = text;
    for part in parts {
        rest = rest.split_once(part).unwrap_or_else(|| panic!("no {part:?} in order:\n{text}")).1;
    }
}

fn tour_plan(name: &str) -> String {
    fs::read_to_string(format!("../docs/tour/plans/{name}.plan")).unwrap()
}

/// Whether a lock holder is paused at the wrong time depends on the seed and on the engine.
fn plan_that_fails_only_on_madsim() -> String {
    let fails =
        |plan: &Plan, engine| simulate_cluster(plan.clone(), engine, None, None).verdict.is_err();
    for seed in 1..500 {
        let mut plan = Plan::draw(seed);
        (plan.settings.lock_clients, plan.settings.unfenced_writes) = (2, true);
        let is_valid = plan.to_string().parse::<Plan>().is_ok();
        if is_valid && fails(&plan, Engine::Madsim) && !fails(&plan, Engine::Raw) {
            return plan.to_string();
        }
    }
    panic!("the engines agree on every seed");
}

#[test]
fn a_failure_on_madsim_alone_is_shown_and_shrunk_without_naming_the_engine() {
    let session = Session::new("madsim").with_plan(&plan_that_fails_only_on_madsim());
    session.expect("run --quiet --plan my.plan", 1, &["engine: madsim", "Guarantee: fencing"]);
    session.expect("run --quiet --plan my.plan --engine raw", 0, &["engine: raw"]);
    session.expect("shrink --plan my.plan --engine raw", 2, &["passes on the raw engine"]);

    let (plan, page) = ("plan: target/shrink/my.plan", "page: target/shrink/my.html");
    let next = "make sim PLAN=target/shrink/my.plan AT=";
    session.expect("shrink --plan my.plan --runs 30", 0, &[plan, page, "History of", next]);
    assert!(session.read("target/shrink/my.plan").contains("\nengine madsim\n"));
    assert!(session.read("target/shrink/my.html").contains(r#""invariant":"fencing""#));
    session.expect("run --quiet --plan target/shrink/my.plan", 1, &["engine: madsim"]);
}

#[test]
fn a_plan_names_its_engine_for_a_run_and_a_sweep() {
    let session = Session::new("engine").with_plan(&(tour_plan("one-put") + "engine madsim\n"));
    session.expect("run --quiet --plan my.plan", 0, &["engine: madsim"]);
    session.expect("run --quiet --plan my.plan --engine raw", 0, &["engine: raw"]);
    let hash = |flag: &str| {
        let text = session.expect(&format!("sweep --plan my.plan --seeds 1..3{flag}"), 0, &[]);
        text.rsplit_once("hash: ").unwrap().1.to_owned()
    };
    assert_eq!(hash(""), hash(" --engine madsim"));
    assert_ne!(hash(""), hash(" --engine raw"));
}

#[test]
fn an_interrupted_shrink_saves_its_best_plan_and_explains_it() {
    let original = fs::read_to_string(UNFENCED).unwrap() + "workload 300\n";
    let session = Session::new("interrupted").with_plan(&original);
    let mut command = session.command("shrink --plan my.plan --out small.plan --seconds 600");
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    // The handler is installed before the first plan is saved.
    while session.read("small.plan").is_empty() {
        assert_eq!(child.try_wait().unwrap(), None, "no plan was saved");
        thread::sleep(Duration::from_millis(1));
    }
    // SAFETY: The child has not been waited for, so the ID is still its own.
    assert_eq!(unsafe { libc::kill(child.id().cast_signed(), libc::SIGINT) }, 0);
    let output = child.wait_with_output().unwrap();
    let text = String::from_utf8([output.stderr, output.stdout].concat()).unwrap();
    assert_in_order(&text, &["interrupted", "plan: small.plan", "page: small.html", "History of"]);
    session.expect("run --quiet --plan small.plan", 1, &["Guarantee: fencing"]);
}

/// Returns the number of the first event that contains a text.
fn number_of(session: &Session, text: &str) -> u64 {
    let trace = session.expect("run --plan my.plan", 0, &[text]);
    let line = trace.lines().find(|line| line.contains(text)).unwrap();
    line.split_whitespace().next().unwrap().parse().unwrap()
}

#[test]
fn the_state_at_an_event_has_raft_the_store_leases_watchers_and_requests() {
    let session = Session::new("at");
    let lease =
        ["n1: running", "leader in term 2", "voters n1, n2, n3", "n2: match", "revision 1,"];
    for (plan, event, parts) in [
        ("lease", "sets the deadline", [&lease[..], &["1: TTL", "s left", "n3: running"]].concat()),
        ("watch", "tells s1 events", vec!["Causes of event", "k01: created", "s1 watch=0 on"]),
        (
            "one-put",
            "appends 3@2",
            vec!["last 3@2, durable 2, commit 2", "#1 waits as request", "a quorum"],
        ),
        ("one-put", "n1 start 1", vec!["n1: starting", "its startup"]),
    ] {
        fs::write(session.directory.join("my.plan"), tour_plan(plan)).unwrap();
        let number = number_of(&session, event);
        let text = session.expect(&format!("run --plan my.plan --at {number}"), 0, &parts);
        assert!(text.lines().any(|line| line.starts_with('>') && line.contains(event)), "{text}");
    }
    session.expect("run --plan my.plan --at 999999", 2, &["there is no event 999999"]);
}

#[test]
#[ignore = "needs gdb, as in .ci/run"]
fn gdb_stops_just_before_the_step_of_an_event() {
    let config = fs::read_to_string("../.cargo/gdb.toml").unwrap();
    let runner: Vec<String> =
        serde_json::from_str(config.split_once("runner = ").unwrap().1).unwrap();
    for engine in Engine::ALL {
        let session =
            Session::new("gdb").with_plan(&format!("{}engine {engine}\n", tour_plan("one-put")));
        let number = number_of(&session, "appends 3@2").to_string();
        let (last, options) = runner[1..].split_last().unwrap();
        let mut gdb = Command::new(&runner[0]);
        gdb.current_dir(&session.directory).args(["--batch", "--nx"]).args(options);
        gdb.args(["-ex", "backtrace", "-ex", "continue", last, SIMULATOR]);
        let output = gdb.args(["run", "--plan", "my.plan", "--at", &number]).output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        let stop = "in quorate_breakpoint";
        assert_in_order(
            &text,
            &["routes #1", stop, "World::turn", "propose", "appends 3@2", "n1: running"],
        );
        assert!(!text[..text.find(stop).unwrap()].contains("appends 3@2"), "{text}");
    }
}

#[test]
#[ignore = "needs PLANTED_SIMULATOR, as in .ci/run"]
fn a_planted_loop_is_stopped_located_and_shrunk() {
    let plan = "quorate plan 4\nwal-segment-bytes 65536\nclients 2\nworkload 30\n";
    for bug in ["loops-forever", "allocates-forever"] {
        let session = Session::planted(bug).with_plan(plan);
        let parts = [
            "Guarantee: termination",
            "Input:     n",
            "Backtrace: ",
            "quorate_core::",
            "History of",
        ];
        session.expect(
            &format!("shrink --plan my.plan --bug {bug} --runs 40 --seconds 600"),
            0,
            &parts,
        );
        let shrunk: Plan = session.read("target/shrink/my.plan").parse().unwrap();
        assert!(shrunk.ops.len() <= 10, "{shrunk}");
    }
}

#[test]
#[ignore = "needs PLANTED_SIMULATOR, as in .ci/run"]
fn a_planted_candidate_that_loops_does_not_end_the_shrink() {
    // Without the put, the delete loops.
    let plan = tour_plan("one-put") + "op client 0 delete k1\n";
    let session = Session::planted("candidate").with_plan(&plan);
    let parts = ["Guarantee: assertion", "Input:     n", "delete k01", "Backtrace: quorate_core::"];
    session.expect(
        "shrink --plan my.plan --bug asserts-or-loops --runs 20 --seconds 600",
        0,
        &parts,
    );
    let mut command = session.command("run --quiet --plan my.plan --bug asserts-or-loops");
    let output = command.env("RUST_BACKTRACE", "1").output().unwrap();
    assert_in_order(
        &String::from_utf8(output.stdout).unwrap(),
        &["backtrace:", "panic", "quorate_core::"],
    );
}

#[test]
#[ignore = "needs PLANTED_SIMULATOR, as in .ci/run"]
fn a_planted_stall_shows_what_the_member_waits_for() {
    let session = Session::planted("stall").with_plan(&tour_plan("one-put"));
    let parts = ["do not converge", "History of", "tracks n", "n1 waits for a quorum to commit"];
    session.expect("run --quiet --plan my.plan --bug never-commits", 1, &parts);
}
