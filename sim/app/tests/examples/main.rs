//! Three applications, each with a common mistake that the seeded faults expose, and its fix.
//!
//! The applications take their timers from this module, so that
//! `node/tests/members/etcd_client_crate_examples.rs` can run the same code against real members.

mod counter;
mod lock;
mod registry;
mod smallest;

use std::time::Duration;

use etcd_client::Client;
use madsim::time;
use quorate_sim_app::{Channel, Result, Sim, Test};

use self::registry::Registry;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Version {
    Broken,
    Fixed,
}

async fn connect(channel: Channel) -> Result<Client> {
    Ok(Client::from_channel(channel.with_timeout(Duration::from_secs(5)).into(), None).await?)
}

async fn invoices_are_unique(sim: Sim, ttl: u16, version: Version) -> Result {
    let [first, second] = ["first", "second"].map(|name| {
        sim.spawn(name, async move |channel| {
            Ok(lock::next_invoice(&mut connect(channel).await?, ttl, version).await)
        })
    });
    assert_ne!(first.join().await, second.join().await, "an invoice was issued twice");
    Ok(())
}

#[test]
#[should_panic = "an invoice was issued twice"]
fn lock_broken() {
    Test::new().seeds(0..100).run(|sim| invoices_are_unique(sim, 30, Version::Broken));
}

#[test]
fn lock_fixed() {
    Test::new().seeds(0..1000).run(|sim| invoices_are_unique(sim, 2, Version::Fixed));
}

#[test]
fn lock_fixed_with_long_ttls() {
    Test::new().seeds(0..50).run(|sim| invoices_are_unique(sim, 30, Version::Fixed));
    Test::new().seeds(0..10).run(|sim| invoices_are_unique(sim, 300, Version::Fixed));
}

async fn increments_count_once(sim: Sim, version: Version) -> Result {
    let workers = ["first", "second", "third"].map(|name| {
        sim.spawn(name, async move |channel| {
            counter::increment(&mut connect(channel).await?, name, version).await;
            Ok(())
        })
    });
    for worker in workers {
        worker.join().await;
    }
    sim.heal().await;
    let (count, _) = counter::read(&mut connect(sim.channel()).await?).await?;
    assert_eq!(count, 3, "the counter is wrong");
    Ok(())
}

#[test]
#[should_panic = "the counter is wrong"]
fn counter_broken() {
    Test::new().seeds(0..100).run(|sim| increments_count_once(sim, Version::Broken));
}

#[test]
fn counter_fixed() {
    Test::new().seeds(0..1000).run(|sim| increments_count_once(sim, Version::Fixed));
}

async fn registry_converges(sim: Sim, version: Version) -> Result {
    let follower = sim.spawn("registry", async move |channel| {
        let mut registry = Registry::default();
        registry.wait_for(&mut connect(channel).await?, "services/last", version).await;
        Ok(registry.services)
    });
    let mut client = connect(sim.channel()).await?;
    for number in 0..8 {
        // The registry must follow, whether or not these take effect.
        let _ = client.put(format!("services/{}", number + 4), "", None).await;
        let _ = client.delete(format!("services/{number}"), None).await;
        time::sleep(Duration::from_millis(250)).await;
    }
    sim.heal().await;
    client.put("services/last", "", None).await?;
    let mut actual = Registry::default();
    actual.list(&mut client).await?;
    assert_eq!(follower.join().await, actual.services, "the registry is stale");
    Ok(())
}

#[test]
#[should_panic = "the registry is stale"]
fn registry_broken() {
    Test::new().seeds(0..100).run(|sim| registry_converges(sim, Version::Broken));
}

#[test]
fn registry_fixed() {
    Test::new().seeds(0..1000).run(|sim| registry_converges(sim, Version::Fixed));
}

/// Returns the seeds below 100 that fail, all of them with `error`.
fn failing_seeds(
    test: Test,
    error: &str,
    run: impl AsyncFn(Sim) -> Result + Copy + Send + Sync + 'static,
) -> impl Iterator<Item = u64> {
    (0..100).filter(move |seed| {
        let result = test.clone().seeds(*seed..seed + 1).shrink_limit(Duration::ZERO).try_run(run);
        result.inspect_err(|failure| assert!(failure.message.contains(error), "{failure}")).is_err()
    })
}

#[test]
fn aimed_faults_expose_each_mistake_in_a_fifth_of_the_seeds() {
    for ttl in [2, 30, 300] {
        let lock = move |sim| invoices_are_unique(sim, ttl, Version::Broken);
        assert_eq!(failing_seeds(Test::new(), "twice", lock).take(20).count(), 20, "TTL {ttl}");
    }
    let counter = |sim| increments_count_once(sim, Version::Broken);
    assert_eq!(failing_seeds(Test::new(), "wrong", counter).take(20).count(), 20);
    let registry = |sim| registry_converges(sim, Version::Broken);
    assert_eq!(failing_seeds(Test::new(), "stale", registry).take(20).count(), 20);
}
