//! Aimed faults, and the shrinking of a failure.

use std::future::pending;
use std::time::{Duration, Instant};

use madsim::time::sleep;
use quorate_core::api::etcdserverpb::LeaseKeepAliveRequest;
use quorate_sim_app::{Result, Sim, Test};
use tonic::Code;

use crate::SECOND;
use crate::client::{Client, next};

fn only_aimed() -> Test {
    Test::new().seeded_faults(false).aimed_faults(true)
}

/// Checks that a seed fails with `error`, and that the shrunk run has only `fault`.
#[track_caller]
fn assert_finds(
    error: &str,
    fault: &str,
    test: impl AsyncFn(Sim) -> Result + Send + Sync + 'static,
) {
    let failure = only_aimed().try_run(test).expect_err("a seed fails");
    assert!(failure.message.contains(error) && failure.is_reproducible, "{failure}");
    let report = failure.to_string();
    assert!(report.contains("Faults that matter (1 of ") && report.contains(fault), "{report}");
}

#[test]
fn a_write_takes_effect_after_its_timeout_and_after_a_later_read() {
    for (timeout, code) in [(SECOND, Code::Cancelled), (60 * SECOND, Code::Unavailable)] {
        assert_finds("late", "delay Put #1 of c0 past its timeout", async move |sim| {
            let client = Client::new(sim.channel().with_timeout(timeout));
            let has_failed = client.put("a", "", 0).await.is_err_and(|it| it.code() == code);
            if has_failed && client.keys().await.is_ok_and(|keys| keys.is_empty()) {
                sim.heal().await;
                assert!(client.keys().await?.is_empty(), "late");
            }
            Ok(())
        });
    }
}

#[test]
fn a_read_misses_even_a_long_deadline() {
    assert_finds("Timeout expired", "cut off c0 past the deadline of Range #1", async |sim| {
        Client::new(sim.channel().with_timeout(45 * SECOND)).keys().await?;
        Ok(())
    });
}

/// Renews a lease with a key for a few seconds. If it expires, returns the time since the last
/// successful renewal was sent.
async fn hold_lease(sim: &Sim, ttl: i64) -> Result<Option<Duration>> {
    let (client, mut renewed) = (Client::new(sim.channel()), Instant::now());
    client.grant(7, ttl).await?;
    client.put("a", "", 7).await?;
    let mut sent = Instant::now();
    let (requests, mut responses) = client.keep_alive(7).await?;
    for _ in 0..4 {
        if next(&mut responses).await?.ttl <= 0 {
            return Ok(Some(renewed.elapsed()));
        }
        sleep(3 * SECOND).await;
        renewed = std::mem::replace(&mut sent, Instant::now());
        requests.send(LeaseKeepAliveRequest { id: 7 })?;
    }
    Ok(None)
}

#[test]
fn a_lease_expires_under_its_holder_outside_the_time_limit() {
    let failure = only_aimed().time_limit(20 * SECOND).try_run(async |sim| {
        assert!(!matches!(hold_lease(&sim, 100).await, Ok(Some(_))), "expired");
        Ok(())
    });
    let failure = failure.unwrap_err();
    assert!(failure.message.contains("expired") && failure.time > 100 * SECOND, "{failure}");
    assert!(
        failure.to_string().contains("cut off c0 until its lease expires (TTL 100s)"),
        "{failure}"
    );
}

#[test]
fn no_lease_expires_before_its_ttl() {
    Test::new().run(async |sim| {
        if let Ok(Some(unrenewed)) = hold_lease(&sim, 4).await {
            assert!(unrenewed >= 4 * SECOND, "{unrenewed:?}");
        }
        Ok(())
    });
}

#[test]
fn a_test_that_retries_forever_reaches_its_time_limit() {
    let test = only_aimed().time_limit(20 * SECOND).shrink_limit(Duration::ZERO);
    let result = test.try_run(async |sim| {
        loop {
            let _ = Client::new(sim.channel().with_timeout(SECOND)).put("a", "", 0).await;
            sleep(SECOND).await;
        }
    });
    let report = result.unwrap_err().to_string();
    assert!(
        report.contains("has not finished after 20s") && !report.contains("shrunk"),
        "{report}"
    );
}

#[test]
fn no_call_fails_after_healing() {
    Test::new().seeds(0..30).run(async |sim| {
        let _ = madsim::time::timeout(SECOND, hold_lease(&sim, 100)).await;
        sim.heal().await;
        let client = Client::new(sim.channel().with_timeout(SECOND));
        let mut events = client.watch("b", 0).await?;
        for _ in 0..5 {
            client.put("b", "", 0).await?;
            next(&mut events).await?;
        }
        Ok(())
    });
}

#[test]
fn shrinking_changes_only_the_report() {
    let [original, shrunk, stopped] =
        [Duration::ZERO, 600 * SECOND, Duration::from_nanos(1)].map(|limit| {
            let result = Test::new().shrink_limit(limit).try_run(async |sim| {
                sleep(20 * SECOND).await;
                Client::new(sim.channel()).put("some-key", "", 0).await?;
                Ok(())
            });
            let failure = result.unwrap_err();
            let page = std::fs::read_to_string(failure.timeline.as_ref().unwrap()).unwrap();
            (failure.to_string(), (failure.seed, failure.time, failure.message, page))
        });
    assert!(original.1 == shrunk.1 && original.1.3.contains(r#"["Application",false]"#));
    assert!(shrunk.0.contains("(1 of ") && shrunk.0.contains("Put({key: some-key"), "{}", shrunk.0);
    assert!(shrunk.0.lines().count() < original.0.lines().count(), "{}", original.0);
    assert!(stopped.0.contains("shrinking stopped after"), "{}", stopped.0);
}

#[test]
fn shrinking_abandons_a_run_at_its_limit() {
    let put = async |sim: Sim| Ok(Client::new(sim.channel()).put("a", "", 0).await.map(drop)?);
    let seed = only_aimed().shrink_limit(Duration::ZERO).try_run(put).unwrap_err().seed;
    let test = only_aimed().seeds(seed..seed + 1).time_limit(86_400 * SECOND);
    // Without its fault, the test would run for a simulated day.
    let result = test.shrink_limit(SECOND / 10).try_run(async move |sim| {
        put(sim).await?;
        pending().await
    });
    assert!(result.unwrap_err().to_string().contains("shrinking stopped after 100ms"));
}
