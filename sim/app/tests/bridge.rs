//! Unmodified tokio code. These tests need `--cfg tokio_unstable`.

use std::collections::BTreeSet;
use std::future::pending;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use etcd_client::Client;
use quorate_sim_app::{Channel, Fault, Member, Result, Sim, Test};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, interval, sleep};

const SECOND: Duration = Duration::from_secs(1);

fn calm() -> Test {
    Test::new().on_tokio().seeds(0..3).seeded_faults(false)
}

/// Runs tasks that always have calls in progress, and whose keys depend on tokio's randomness.
async fn busy(channel: Channel) -> Result {
    let (client, mut tasks) = (Client::from_channel(channel.into(), None).await?, JoinSet::new());
    for mut client in vec![client; 5] {
        tasks.spawn(async move {
            loop {
                let key = tokio::select! { () = async {} => "a", () = async {} => "b" };
                let _watch = client.watch(key, None).await;
                let _ = tokio::time::timeout(SECOND, client.lock(key, None)).await;
                sleep(SECOND / 10).await;
            }
        });
    }
    Ok(tasks.join_next().await.ok_or("no task")??)
}

#[test]
fn a_replay_is_exact_even_if_a_process_is_killed() {
    for seed in 0..18 {
        let test = Test::new().on_tokio().shrink_limit(Duration::ZERO);
        let result = test.seeds(seed..seed + 1).try_run(async |sim| {
            let [first, _second] = ["first", "second"].map(|name| sim.spawn(name, busy));
            sleep(2 * SECOND).await;
            first.kill();
            sleep(SECOND).await;
            Err("the end".into())
        });
        let failure = result.unwrap_err();
        assert!(failure.message.ends_with("the end") && failure.is_reproducible, "{failure}");
    }
}

#[test]
fn the_seed_decides_a_select() {
    let seen = Arc::new(Mutex::new(BTreeSet::new()));
    let choices = Arc::clone(&seen);
    calm().seeds(0..10).run(async move |_| {
        let choice = tokio::select! { () = async {} => 1, () = async {} => 2 };
        choices.lock().unwrap().insert(choice);
        Ok(())
    });
    assert_eq!(seen.lock().unwrap().len(), 2);
}

#[test]
fn tasks_are_paused_and_killed_with_their_process() {
    struct SpawnsOnDrop;
    impl Drop for SpawnsOnDrop {
        fn drop(&mut self) {
            tokio::spawn(async {});
        }
    }
    calm().run(async |sim| {
        let (sender, mut ticks) = mpsc::unbounded_channel();
        let worker = sim.spawn("worker", async |_| {
            let _guard = SpawnsOnDrop;
            let task = tokio::spawn(async move {
                let (_guard, mut timer) = (SpawnsOnDrop, interval(SECOND));
                loop {
                    timer.tick().await;
                    sender.send((Instant::now(), std::time::Instant::now())).unwrap();
                }
            });
            Ok(task.await.is_ok())
        });
        let before = ticks.recv().await.unwrap();
        sim.inject(Fault::Pause(worker.id()), 10 * SECOND);
        let after = ticks.recv().await.unwrap();
        assert_eq!(
            [after.0 - before.0, after.1 - before.1].map(|it| it.as_secs_f64().round()),
            [10.0; 2]
        );
        worker.kill();
        while ticks.recv().await.is_some() {}
        Ok(())
    });
}

#[test]
fn a_url_has_the_faults_of_its_channel() {
    calm().run(async |sim| {
        let url = sim.channel().url()?;
        let mut client = Client::connect([&url], None).await?;
        assert_eq!(client.member_list().await?.members()[2].client_urls(), [url]);
        let mut events = client.watch("other", None).await?;
        assert!(events.message().await?.unwrap().created());
        sim.inject(Fault::LoseResponses(sim.id()), SECOND);
        assert!(client.put("key", "value", None).await.is_err());
        assert!(events.message().await.is_err(), "the whole connection is closed");
        sim.heal().await;
        sim.inject(Fault::CutOff(sim.id()), 5 * SECOND);
        let start = Instant::now();
        assert_eq!(client.get("key", None).await?.count(), 1);
        assert_eq!(start.elapsed().as_secs(), 5);
        Ok(())
    });
}

#[test]
fn retries_on_a_url_take_simulated_time() {
    calm().run(async |sim| {
        let mut client = Client::connect([sim.channel().url()?], None).await?;
        for fault in [Fault::Disconnect(sim.id()), Fault::Crash(Member::All)] {
            sim.inject(fault, SECOND / 10);
            let mut failures = 0;
            while client.put("key", "value", None).await.is_err() {
                failures += 1;
                assert!(failures < 100, "{fault:?} does not end");
            }
            assert!(failures > 0);
        }
        Ok(())
    });
}

#[test]
fn no_timer_is_early() {
    calm().run(async |_| {
        let timers = (0..4).map(|task| async move {
            for span in (1..40).map(|count| Duration::from_micros(count * 700 + task * 250)) {
                let start = std::time::Instant::now();
                sleep(span).await;
                let expected = span..span + Duration::from_millis(7);
                assert!(expected.contains(&start.elapsed()), "{span:?} took {:?}", start.elapsed());
            }
        });
        JoinSet::from_iter(timers).join_all().await;
        Ok(())
    });
}

#[test]
fn an_acknowledged_put_survives_faults() {
    Test::new().on_tokio().seeds(0..20).run(async |sim| {
        let mut client = Client::connect([sim.channel().url()?], None).await?;
        while client.put("key", "value", None).await.is_err() {}
        sim.heal().await;
        assert_eq!(client.get("key", None).await?.count(), 1);
        Ok(())
    });
}

#[track_caller]
fn assert_reports(text: &str, test: impl AsyncFn(Sim) -> Result + Send + Sync + 'static) {
    let report = calm().try_run(test).expect_err("the test fails").to_string();
    assert!(report.contains(text), "{report}");
}

#[test]
fn a_panic_in_a_detached_task_fails_the_test() {
    assert_reports(&format!("panic at {}:{}: detached", file!(), line!() + 1), async |_| {
        tokio::spawn(async { panic!("detached") });
        pending().await
    });
}

#[test]
fn a_panic_beside_an_open_connection_is_reported_before_its_consequences() {
    assert_reports(&format!("panic at {}:{}: first", file!(), line!() + 3), async |sim| {
        let mut client = Client::connect([sim.channel().url()?], None).await?;
        let _events = client.watch("key", None).await?;
        tokio::spawn(async { panic!("first") }).await.expect("second");
        Ok(())
    });
}

#[test]
fn a_running_task_may_catch_a_panic() {
    calm().run(async |_| {
        let task = tokio::spawn(async {
            assert!(std::panic::catch_unwind(|| panic!("caught")).is_err());
            sleep(SECOND).await;
        });
        Ok(task.await?)
    });
}

#[test]
fn threads_and_host_names_are_explained() {
    assert_reports("Threads cannot be simulated", async |_| {
        std::thread::spawn(|| ());
        Ok(())
    });
    assert_reports("`spawn_blocking` cannot be", async |_| {
        Ok(tokio::task::spawn_blocking(|| ()).await?)
    });
    assert_reports("the lookup of a host name", async |sim| {
        let url = sim.channel().url()?.replace("127.0.0.1", "localhost");
        Client::connect([url], None).await?.get("key", None).await?;
        Ok(())
    });
    let result = Test::new().try_run(async |sim| Ok(sim.channel().url().map(drop)?));
    assert!(result.unwrap_err().message.contains("needs `Test::on_tokio`"));
}
