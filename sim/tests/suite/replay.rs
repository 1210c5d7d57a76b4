//! A replay shows the steps of the simulation that failed, and the location of a failed assertion.

use std::process::Command;
use std::sync::mpsc;

use quorate_sim::base::violation::Invariant;
use quorate_sim::plan::Plan;
use quorate_sim::run::small_worlds::{SmallWorld, WorldFailure};
use quorate_sim::run::{Engine, Narrator, simulate};
use quorate_testkit::narration::NEW_RUN;
use quorate_testkit::worlds::{ALL, World};
use quorate_timeline::Event;

const FAILING_LINE: u32 = line!() + 3;
#[inline(never)]
fn fail() {
    panic!("1 < 2");
}

fn message() -> String {
    format!("{}:{FAILING_LINE}: 1 < 2", file!())
}

/// Injects a failed assertion into a running simulation.
fn failing_reader(mut lines: i32) -> Narrator {
    Box::new(move |_| {
        lines -= 1;
        if lines == 0 {
            fail();
        }
    })
}

fn steps(world: SmallWorld, seed: u64) -> Vec<String> {
    let (sender, steps) = mpsc::channel();
    world.run(seed, Some(Box::new(move |step| sender.send(step.to_owned()).unwrap()))).unwrap();
    steps.try_iter().collect()
}

#[test]
fn every_small_world_narrates_its_steps_deterministically() {
    for world in SmallWorld::all() {
        let (name, first) = (world.name(), steps(world, 1));
        assert!(first.len() >= 10, "{name}: {first:?}");
        assert!(first.iter().all(|step| !step.contains('\n')), "{name}");
        assert!(first == steps(world, 1), "{name}");
    }
}

#[test]
fn a_failure_has_only_the_steps_of_the_run_that_failed() {
    let model = |name, run| SmallWorld::Model(World { name, run, guarantee: "it passes" });
    let passing = model("retries", quorate_testkit::retries::world);
    let failing = model("broken", |seed| {
        quorate_testkit::retries::world(seed);
        fail();
    });
    assert!(WorldFailure::find([passing], 1).is_none());

    let failure = WorldFailure::find([SmallWorld::Model(ALL[0]), failing, passing], 1).unwrap();
    assert_eq!(failure.violation.what, format!("broken: it passes\n  violated: {}", message()));
    assert!(steps(passing, 1).ends_with(&failure.steps));
    assert_eq!(failure.steps.iter().rposition(|step| step.starts_with(NEW_RUN)), Some(0));

    let page = failure.page("make sim SEED=1");
    assert!(page.contains("1 &lt; 2") && page.contains(&failure.steps.join("\n")), "{page}");
}

#[test]
fn a_failed_assertion_in_the_cluster_has_its_location_and_backtrace() {
    for engine in Engine::ALL {
        let mut reader = failing_reader(100);
        let reader = Box::new(move |event: Event| reader(&event.text));
        let found = simulate(Plan::draw(3), engine, None, Some(reader)).verdict.unwrap_err();
        assert_eq!((found.invariant, found.what), (Invariant::Assertion, message()));
        let frames = found.backtrace.frames();
        assert!(frames.iter().any(|frame| frame.function.ends_with("replay::fail")), "{frames:?}");
    }
}

#[test]
fn a_failed_startup_plan_has_its_location_and_its_own_shrink_command() {
    let last = i32::try_from(steps(SmallWorld::Startup, 1).len()).unwrap();
    let what = SmallWorld::Startup.run(1, Some(failing_reader(last))).unwrap_err().what;
    assert!(what.contains(&message()) && what.ends_with("shrink: make startup SEED=1"), "{what}");
}

#[test]
fn the_command_line_runs_a_world_by_name() {
    let args = ["run", "--seed", "1", "--world", ALL[0].name];
    let output = Command::new(env!("CARGO_BIN_EXE_quorate-sim")).args(args).output().unwrap();
    let expected = steps(SmallWorld::Model(ALL[0]), 1).join("\n") + "\nverdict: everything held\n";
    assert!(output.status.success());
    assert_eq!(String::from_utf8(output.stdout).unwrap(), expected);
}
