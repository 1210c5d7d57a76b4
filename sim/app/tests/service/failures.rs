//! Reports, timeline pages and replays.

use std::collections::HashSet;
use std::future::pending;
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};
use std::{env, fs};

use madsim::time::sleep;
use quorate_sim_app::{Culprit, Failure, Fault, Member, Test};

use crate::client::Client;
use crate::{SECOND, calm};

/// Checks a failure of the application, and returns its page.
#[track_caller]
fn assert_reports(result: Result<(), Failure>, text: &str) -> String {
    let failure = result.expect_err("a seed fails");
    assert!(failure.to_string().contains(text), "{failure}");
    assert!(failure.culprit == Culprit::Application && failure.is_reproducible, "{failure}");
    fs::read_to_string(failure.timeline.expect("it has a page")).expect("the page exists")
}

#[test]
fn a_panic_in_a_detached_task_fails_the_test() {
    let result = calm().try_run(async |sim| {
        Client::new(sim.channel()).put("some-key", "</script>", 0).await?;
        sim.inject(Fault::CutOff(sim.id()), SECOND);
        madsim::task::spawn(async { panic!("detached") });
        pending().await
    });
    let page = assert_reports(result, concat!("panic at ", file!()));
    for text in ["#1 Put({key: some-key", "#1 ok", "cut off c0", ": detached"] {
        assert!(page.contains(text), "{text}");
    }
}

#[test]
fn an_error_of_any_process_fails_the_test() {
    let result = calm().try_run(async |_| Err("own".into()));
    assert_reports(result, "the test (c0) returned an error: own");
    let result = calm().try_run(async |sim| {
        sim.spawn::<()>("worker", async |_| Err("not joined".into()));
        pending().await
    });
    assert_reports(result, "worker (c1) returned an error: not joined");
    let result = calm().try_run(async |sim| {
        let (sender, receiver) = tokio::sync::oneshot::channel::<()>();
        sim.spawn::<()>("worker", async |_| {
            drop(sender);
            Err("the cause".into())
        });
        receiver.await.expect("a consequence");
        Ok(())
    });
    assert_reports(result, "returned an error: the cause");
}

#[test]
fn a_hang_fails_at_the_time_limit() {
    let result = Test::new().time_limit(5 * SECOND).try_run(async |_| pending().await);
    assert_reports(result, "has not finished after 5s");
    let result = calm().time_limit(SECOND).try_run(async |sim| {
        while Client::new(sim.channel()).put("a", "", 404).await.is_err() {}
        Ok(())
    });
    assert_reports(result, "requested lease not found");
    let result = calm().time_limit(2 * SECOND).try_run(async |sim| {
        sim.inject(Fault::CutOff(sim.id()), 5 * SECOND);
        while Client::new(sim.channel().with_timeout(SECOND)).keys().await.is_err() {}
        Ok(())
    });
    assert_reports(result, "The last call that failed: /etcdserverpb.KV/Range of c0 at ");
}

#[test]
fn a_process_does_not_outlive_a_test_that_passed() {
    calm().seeds(0..10).run(async |sim| {
        let (_sender, receiver) = tokio::sync::oneshot::channel::<()>();
        sim.spawn("worker", async |_| Ok(receiver.await?));
        sleep(SECOND).await;
        Ok(())
    });
}

#[test]
fn a_panic_in_a_destructor_does_not_hide_the_seed_or_the_first_error() {
    struct Guard;
    impl Drop for Guard {
        fn drop(&mut self) {
            panic!("second error");
        }
    }
    if env::var_os("ABORT").is_some() {
        calm().run(async |sim| {
            let guard = Guard;
            sim.spawn("worker", async |_| Ok((guard, pending::<()>().await)));
            sleep(SECOND).await;
            panic!("first error")
        });
    }
    let mut command = Command::new(env::current_exe().unwrap());
    command
        .arg("a_panic_in_a_destructor")
        .env("ABORT", "1")
        .current_dir(env!("CARGO_TARGET_TMPDIR"));
    let report = String::from_utf8(command.output().unwrap().stderr).unwrap();
    for part in ["first error", "second error", "replay: QUORATE_SIM_SEEDS=0"] {
        assert!(report.contains(part), "{report}");
    }
}

#[test]
fn misuse_is_explained() {
    let result = calm().try_run(async |_| Ok(tokio::spawn(async {}).await?));
    assert_reports(result, "Use `madsim::task` and `madsim::time`");
    for (fault, text) in [
        (Fault::Crash(Member::Number(0)), "there is no member 0; expected 1 to 3"),
        (Fault::ClockSkew(Member::All, f64::NAN), "invalid clock rate NaN"),
    ] {
        let result = calm().try_run(async move |sim| {
            sim.inject(fault, SECOND);
            Ok(())
        });
        assert_reports(result, text);
    }
}

#[test]
fn state_that_outlives_a_run_is_noticed() {
    static RUNS: AtomicU32 = AtomicU32::new(0);
    let result = calm().try_run(async |sim| {
        let run = RUNS.fetch_add(1, Ordering::Relaxed).to_string();
        Client::new(sim.channel()).put("a", &run, 0).await?;
        Err("failed".into())
    });
    assert!(result.unwrap_err().to_string().contains("A second run of this seed differed"));
}

#[test]
#[should_panic = "seed 2: the application failed"]
fn every_third_seed_fails() {
    Test::new().run(async |sim| {
        println!("running seed {}", sim.seed());
        for key in (0..20).collect::<HashSet<u8>>() {
            let value = format!("{:?}", std::time::SystemTime::now());
            let _ = Client::new(sim.channel()).put(&key.to_string(), &value, 0).await;
            sleep(SECOND / 10).await;
        }
        assert!(sim.seed() % 3 != 2);
        Ok(())
    });
}

#[test]
fn the_variable_replays_a_seed_exactly_in_another_process() {
    let run = |seeds| {
        let mut command = Command::new(env::current_exe().unwrap());
        command.args(["--exact", "failures::every_third_seed_fails", "--nocapture"]);
        let output =
            command.env("QUORATE_SIM_SEEDS", seeds).env("RUST_BACKTRACE", "1").output().unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    let page = |output: &str| {
        let path = output.lines().find_map(|line| line.strip_prefix("timeline: ")).expect(output);
        fs::read(path).unwrap()
    };
    let sweep = run("3..9");
    assert!(sweep.contains("running seed 3") && sweep.contains("QUORATE_SIM_SEEDS=5 "), "{sweep}");
    assert!(sweep.contains("Executor::run_all_ready"), "no backtrace of the task: {sweep}");
    let (first, replay) = (page(&sweep), run("5"));
    assert!(!replay.contains("running seed 3") && page(&replay) == first, "{replay}");
    assert!(run("9..3").contains("QUORATE_SIM_SEEDS is \"9..3\"; no seeds"));
}
