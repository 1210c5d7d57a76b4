//! What a client sees of each fault.

use std::time::{Duration, Instant};

use madsim::time::{sleep, timeout};
use quorate_core::api::etcdserverpb::RangeRequest;
use quorate_sim_app::{Fault, Member, Test};
use tonic::Code;

use crate::client::{Client, assert_fails, everything, next};
use crate::{SECOND, calm};

#[test]
fn a_crash_or_a_disconnect_breaks_streams_and_refuses_calls() {
    calm().run(async |sim| {
        let client = Client::new(sim.channel());
        client.put("a", "", 0).await?;
        for fault in [Fault::Crash(Member::All), Fault::Disconnect(sim.id())] {
            let mut watch = client.watch("a", 0).await?;
            sim.inject(fault, Duration::MAX);
            assert_fails(watch.message().await, Code::Unknown, "h2 protocol error");
            assert_fails(client.put("b", "", 0).await, Code::Unavailable, "tcp connect error");
            sim.heal().await;
            assert_eq!(client.keys().await?, ["a"]);
        }
        Ok(())
    });
}

#[test]
fn a_crash_outlasts_a_shorter_one() {
    calm().seeds(u64::MAX - 2..u64::MAX).run(async |sim| {
        sim.inject(Fault::Crash(Member::Number(1)), 10 * SECOND);
        sim.inject(Fault::Crash(Member::All), SECOND);
        let client = Client::new(sim.channel().with_member(1));
        sleep(9 * SECOND).await;
        assert_fails(client.keys().await, Code::Unavailable, "tcp connect error");
        sleep(5 * SECOND).await;
        assert!(client.keys().await?.is_empty());
        Ok(())
    });
}

#[test]
fn a_partitioned_leader_is_replaced_and_serves_only_stale_reads() {
    calm().run(async |sim| {
        let at_leader = || Client::new(sim.channel().with_member(sim.leader().unwrap()));
        let old = at_leader();
        sim.inject(Fault::Partition(Member::Leader), 60 * SECOND);
        assert_fails(old.put("a", "", 0).await, Code::Unavailable, "request timed out");
        at_leader().put("b", "", 0).await?;
        assert_eq!(old.range(RangeRequest { serializable: true, ..everything() }).await?.count, 0);
        Ok(())
    });
}

#[test]
fn a_fast_clock_expires_a_lease_early() {
    calm().run(async |sim| {
        let client = Client::new(sim.channel());
        client.grant(1, 10).await?;
        client.put("a", "", 1).await?;
        sim.inject(Fault::ClockSkew(Member::Leader, 4.0), 60 * SECOND);
        sim.inject(Fault::ClockSkew(Member::All, 2.0), SECOND / 100);
        sleep(4 * SECOND).await;
        assert!(client.keys().await?.is_empty());
        Ok(())
    });
}

#[test]
fn a_compaction_cancels_a_watch_of_older_revisions() {
    calm().run(async |sim| {
        let client = Client::new(sim.channel());
        client.put("a", "1", 0).await?;
        client.put("a", "2", 0).await?;
        sim.compact().await;
        assert_eq!(next(&mut client.watch("a", 2).await?).await?.compact_revision, 3);
        Ok(())
    });
}

#[test]
fn a_write_takes_effect_although_its_response_is_lost() {
    calm().run(async |sim| {
        let client = Client::new(sim.channel());
        sim.inject(Fault::LoseResponses(sim.id()), SECOND);
        assert_fails(client.put("a", "", 0).await, Code::Unknown, "transport error");
        assert_fails(client.put("b", "", 404).await, Code::Unknown, "transport error");
        sleep(SECOND).await;
        assert_eq!(client.keys().await?, ["a"]);
        Ok(())
    });
}

#[test]
fn a_write_of_a_client_that_is_cut_off_arrives_after_its_timeout() {
    calm().run(async |sim| {
        let client = Client::new(sim.channel());
        sim.inject(Fault::CutOff(sim.id()), 2 * SECOND);
        assert!(timeout(SECOND, client.put("a", "", 0)).await.is_err());
        let other = sim.spawn("other", async |channel| Ok(Client::new(channel).keys().await?));
        assert!(other.join().await.is_empty());
        sleep(2 * SECOND).await;
        assert_eq!(client.keys().await?, ["a"]);
        Ok(())
    });
}

#[test]
fn overlapping_pauses_suspend_all_tasks_of_a_process() {
    calm().run(async |sim| {
        let started = Instant::now();
        let process = sim.spawn("sleeper", async move |_| {
            let task = madsim::task::spawn(async move {
                sleep(2 * SECOND).await;
                started.elapsed()
            });
            Ok(task.await?)
        });
        sleep(SECOND).await;
        sim.inject(Fault::Pause(process.id()), 4 * SECOND);
        sim.inject(Fault::Pause(process.id()), 2 * SECOND);
        assert_eq!(process.join().await.as_secs(), 5);
        Ok(())
    });
}

#[test]
fn seeded_faults_do_not_starve_an_application() {
    Test::new().aimed_faults(false).seeds(0..5).time_limit(120 * SECOND).run(async |sim| {
        let (client, mut failed_at) = (Client::new(sim.channel()), Instant::now());
        while failed_at.elapsed() < 30 * SECOND {
            if client.put("a", "", 0).await.is_err() {
                failed_at = Instant::now();
            }
            sleep(SECOND / 2).await;
        }
        Ok(())
    });
}
