//! Restores of a time with wrong clocks, the age of an archive, and the duration of retries.

use std::time::Duration;

use quorate_core::archive::{ReadDecision, ReadRetry, Report, Reports, Target};
use quorate_core::store::Store;
use quorate_core::types::Index;
use quorate_testkit::store::harness::{configuration, entry};

use super::history::config_of;
use super::{Bucket, HOUR, IDENTITY, Member, config};

#[test]
fn a_majority_of_the_voters_leaves_out_an_entry() {
    // Each member starts at the given time, and writes revisions 2 and 3 after 5 s and 15 s.
    for (case, starts, revision, warning) in [
        ("one slow clock", &[(1, 100), (2, 100), (3, 95)][..], 2, Some((2, 3))),
        ("one fast clock", &[(1, 100), (2, 95), (3, 95)], 3, Some((2, 3))),
        ("three states", &[(1, 110), (2, 100), (3, 95)], 2, Some((1, 3))),
        ("a second apart", &[(1, 98), (2, 98), (3, 97)], 2, None),
        ("one voter does not archive", &[(1, 100), (3, 95)], 3, Some((2, 3))),
        ("one is not a voter", &[(1, 100), (4, 100), (3, 95)], 3, Some((2, 3))),
        ("one member twice", &[(1, 100), (1, 101), (3, 95)], 3, Some((2, 3))),
        ("later generations", &[(1, 120), (2, 120), (3, 95)], 3, None),
        ("applied again after crashes", &[(1, 95), (2, 95), (1, 111), (2, 111)], 3, None),
    ] {
        let (bucket, mut store) = (&mut Bucket::default(), Store::new());
        store.replay(&entry(1, Some(configuration(&[1, 2, 3]))));
        for &(member, seconds) in starts {
            bucket.seconds = seconds;
            let mut writer = Member::start(bucket, config_of(member), store.clone(), None);
            writer.write(bucket, "ab");
            // A base must not bring back what is left out.
            bucket.seconds -= 5;
            writer.restart(bucket, config_of(member));
        }
        let restored = bucket.restore(Target::Time(112_000)).unwrap();
        let disagreement = restored.disagreement.map(|it| it.revisions);
        assert_eq!((restored.store.revision(), disagreement), (revision, warning), "{case}");
        assert!(restored.mark.unix_ms <= 112_000, "{case}");
    }
}

/// Returns an archive without reports, whose last entry is at 5 s.
fn idle_archive() -> Bucket {
    let mut bucket = Bucket::default();
    Member::new(&mut bucket, config()).write(&mut bucket, "a");
    bucket.objects.retain(|name, _| !Report::is_name(name));
    bucket
}

fn report(hours: u64, written: u64, caught_up: Option<u64>) -> Report {
    Report {
        identity: IDENTITY,
        retention: Duration::from_secs(hours * HOUR),
        index: Index(1),
        written_ms: written * 1000,
        caught_up_ms: caught_up.map(|seconds| seconds * 1000),
    }
}

fn upload(bucket: &mut Bucket, id: u64, report: Report, seconds: u64) {
    bucket.objects.insert(Report::name(id), (report.encode(&Report::name(id)), seconds * 1000));
}

fn age(bucket: &mut Bucket, seconds: u64) -> Option<u64> {
    let catalog = bucket.catalog();
    assert!(catalog.unrecognized().is_empty());
    Reports::read(&catalog, bucket).age(&catalog, seconds * 1000).map(|age| age.as_secs())
}

#[test]
fn the_age_comes_from_the_last_credible_sign_that_the_archive_was_current() {
    assert_eq!(age(&mut idle_archive(), 1000), Some(995));
    let mut vanished = report(1, 900, Some(900));
    vanished.identity.member.0 += 1;
    for (case, report, uploaded, expected) in [
        ("idle", report(1, 900, Some(900)), 900, 100),
        ("lagging", report(1, 900, Some(600)), 900, 400),
        ("never caught up", report(1, 900, None), 900, 995),
        ("fast member", report(1, 9000, Some(8700)), 900, 400),
        ("recent copy", report(1, 300, Some(300)), 1000, 700),
        ("future", report(1, 9000, Some(9000)), 9000, 995),
        ("no generation", vanished, 900, 995),
    ] {
        let bucket = &mut idle_archive();
        upload(bucket, 1, report, uploaded);
        assert_eq!(age(bucket, 1000), Some(expected), "{case}");
    }
}

#[test]
fn the_longest_retention_needs_every_report() {
    let bucket = &mut idle_archive();
    for hours in [1, 720, 48] {
        upload(bucket, hours, report(hours, 0, None), 0);
    }
    let reports = Reports::read(&bucket.catalog(), bucket);
    assert_eq!(reports.longest_retention(), Ok(Some(report(720, 0, None))));
    bucket.objects.get_mut(&Report::name(1)).unwrap().0.clear();
    let reports = Reports::read(&bucket.catalog(), bucket);
    assert_eq!(reports.longest_retention(), Err(&*Report::name(1)));
    assert_eq!(bucket.revision(Target::Latest), Ok(2));
}

/// Fails each attempt after `hang` seconds. Returns the outcome, and when the last attempt began.
fn exhaust(retry: &mut ReadRetry, hang: u64, is_reachable: bool) -> (ReadDecision, u64) {
    let mut started = Duration::ZERO;
    retry.begin();
    loop {
        let now = started + Duration::from_secs(hang);
        match retry.on_failure(started, now, || is_reachable) {
            ReadDecision::Retry(delay) => started = now + delay,
            decision => return (decision, started.as_secs()),
        }
    }
}

#[test]
fn a_restore_outlasts_each_outage_but_waits_for_only_one_failing_object() {
    for (hang, patient, brief) in [(0, 151, 6), (60, 120, 60)] {
        let retry = &mut ReadRetry::default();
        assert_eq!(exhaust(retry, hang, true), (ReadDecision::Skip, patient));
        assert_eq!(exhaust(retry, hang, true), (ReadDecision::Skip, brief));
        assert_eq!(exhaust(retry, hang, false), (ReadDecision::GiveUp, patient));
    }
}

#[test]
fn a_clock_that_is_set_back_during_a_gap_makes_no_fork() {
    let bucket = &mut Bucket { ahead: (100, 0), ..Bucket::default() };
    let mut member = Member::new(bucket, config());
    bucket.is_down = true;
    member.write(bucket, "abc");
    (bucket.is_down, bucket.ahead) = (false, (0, 0));
    member.restart(bucket, config());
    assert_eq!(bucket.revision(Target::Latest), Ok(4));
}

#[test]
fn a_base_that_arrives_after_the_clock_was_set_back_makes_no_fork() {
    let bucket = &mut Bucket { ahead: (100, 0), ..Bucket::default() };
    let mut member = Member::new(bucket, config());
    member.write(bucket, "a");
    let base = bucket.list("/base/").remove(0).name;
    bucket.is_down = true;
    member.write(bucket, "bcd");
    (bucket.is_down, bucket.ahead) = (false, (0, 0));
    member.restart(bucket, config());
    bucket.objects.get_mut(&base).unwrap().1 = (bucket.seconds + 1) * 1000;
    assert_eq!(bucket.revision(Target::Latest), Ok(5));
}

#[test]
fn a_majority_that_restarted_after_the_time_causes_only_a_warning() {
    let (bucket, mut store) = (&mut Bucket::default(), Store::new());
    store.replay(&entry(1, Some(configuration(&[1, 2, 3]))));
    for (member, restarted, warning) in [(3, 10, None), (2, 200, None), (1, 200, Some((1, 2)))] {
        bucket.seconds = 0;
        let first = Member::start(bucket, config_of(member), store.clone(), None);
        bucket.seconds = restarted;
        first.restart(bucket, config_of(member)).write(bucket, "a");
        let restored = bucket.restore(Target::Time(100_000)).unwrap();
        let disagreement = restored.disagreement.map(|it| it.revisions);
        assert_eq!((restored.store.revision(), disagreement), (2, warning));
    }
}
