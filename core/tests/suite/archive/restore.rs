//! Targets, forks, and missing or corrupted objects.

use bytes::Bytes;
use quorate_core::archive::{Config, Restorer, Target, Warning};
use quorate_core::types::ClusterId;
use quorate_core::wal::Identity;
use quorate_testkit::backup::{full_backup, restore};
use quorate_testkit::store::auth::add_user;
use quorate_testkit::store::harness::configuration;

use super::{Bucket, IDENTITY, Member, config, tiny_objects};

pub(crate) fn forks(bucket: &mut Bucket) -> usize {
    Restorer::new(bucket.catalog(), bucket).forks().unwrap().len()
}

pub(crate) fn needs_choice(bucket: &mut Bucket, target: Target) -> bool {
    bucket.revision(target).is_err_and(|error| error.contains("choose one with --generation"))
}

#[test]
fn a_revision_is_its_last_state_and_a_time_is_exact() {
    let bucket = &mut Bucket { seconds: 10, ..Bucket::default() };
    let mut member = Member::new(bucket, config());
    member.write(bucket, "a");
    member.apply(bucket, [add_user("alice")]);
    member.wait(bucket, 80);
    member.restart(bucket, config()).write(bucket, "b");
    for (target, revision, users) in [
        (Target::Revision(1), 1, 0),
        (Target::Revision(2), 2, 1),
        (Target::Time(14_999), 1, 0),
        (Target::Time(15_000), 2, 0),
        (Target::Time(60_000), 2, 1),
        (Target::Time(900_000), 3, 1),
    ] {
        let store = bucket.restore(target).unwrap().store;
        assert_eq!((store.revision(), store.users().users.len()), (revision, users), "{target:?}");
    }
    for (target, error) in [
        (
            Target::Time(9_999),
            "that time is not in the archive; the first revision within reach is 1",
        ),
        (
            Target::Revision(4),
            "revision 4 is not in the archive; the last revision within reach is 3",
        ),
    ] {
        assert_eq!(bucket.revision(target).unwrap_err(), error);
    }
}

#[test]
fn a_time_between_a_crash_and_the_restart_gets_a_warning() {
    let bucket = &mut Bucket::default();
    let mut member = Member::new(bucket, config());
    member.write(bucket, "ab");
    member.restart(bucket, config()).write(bucket, "c");
    assert_eq!(bucket.restore(Target::Time(9_000)).unwrap().warnings, []);
    assert_eq!(bucket.restore(Target::Time(19_000)).unwrap().warnings, [Warning::AfterEnd(3)]);
}

#[test]
fn another_cluster_is_a_fork_even_without_a_common_revision() {
    let (bucket, elsewhere) = (&mut Bucket::default(), &mut Bucket::default());
    Member::new(bucket, config());
    let mut other = Member::new(elsewhere, config());
    other.write(elsewhere, "xyz");
    other.restart(bucket, Config::new(Identity { cluster: ClusterId(2), ..IDENTITY }, "", ""));
    assert_eq!(forks(bucket), 1);
}

#[test]
fn members_agree_and_replace_any_lost_object_of_each_other() {
    let intact = &mut Bucket::default();
    for keys in ["abc", "abc", "ab"] {
        Member::new(intact, tiny_objects()).write(intact, keys);
    }
    assert_eq!(forks(intact), 0);
    for name in intact.objects.keys() {
        let (mut missing, mut corrupted) = (intact.clone(), intact.clone());
        missing.objects.remove(name);
        corrupted.objects.insert(name.clone(), (Bytes::new(), 0));
        for (target, revision) in [(Target::Latest, 4), (Target::Revision(3), 3)] {
            assert_eq!(missing.revision(target), Ok(revision), "{name}");
            assert_eq!(corrupted.revision(target), Ok(revision), "{name}");
        }
    }
}

#[test]
fn a_lost_object_is_an_error_that_names_a_revision_within_reach() {
    let intact = &mut Bucket::default();
    let mut member = Member::new(intact, config());
    member.write(intact, "a");
    // The gap keeps the first generation from replacing the second one's base.
    member.apply(intact, [configuration(&[7])]);
    member.restart(intact, tiny_objects()).write(intact, "bcd");
    let objects = intact.list(&intact.catalog().generations()[1].id().to_string());
    assert_eq!(objects.len(), 6, "three parts and three segments");
    for (object, reach) in objects.iter().zip([2, 2, 2, 2, 3]) {
        let (mut missing, mut corrupted) = (intact.clone(), intact.clone());
        missing.objects.remove(&object.name);
        corrupted.objects.insert(object.name.clone(), (Bytes::new(), 0));
        for (mut bucket, cause) in [(missing, "is missing"), (corrupted, "is corrupted")] {
            for target in [Target::Latest, Target::Revision(5), Target::Time(36_000)] {
                let error = bucket.revision(target).unwrap_err();
                let remedy = format!("the last revision within reach is {reach}");
                assert!(error.contains(cause) && error.ends_with(&remedy), "{error}");
            }
            assert_eq!(bucket.revision(Target::Revision(reach)), Ok(reach));
        }
    }
}

#[test]
fn a_fork_needs_a_choice_only_after_the_common_history() {
    let bucket = &mut Bucket::default();
    let hashes = ["abc", "axy"].map(|keys| {
        let mut member = Member::new(bucket, config());
        member.write(bucket, keys);
        member.store.full_hash()
    });
    assert_eq!((forks(bucket), bucket.revision(Target::Revision(2))), (1, Ok(2)));
    assert!(needs_choice(bucket, Target::Revision(3)) && needs_choice(bucket, Target::Latest));
    for (generation, hash) in bucket.catalog().generations().iter().zip(hashes) {
        let chosen = bucket.catalog().only(generation.id()).unwrap();
        let restored = Restorer::new(chosen, bucket).restore(Target::Latest).unwrap();
        assert_eq!(restored.store.full_hash(), hash);
    }
    let base = bucket.list(".last").remove(0);
    bucket.objects.remove(&base.name);
    let error = bucket.revision(Target::Revision(3)).unwrap_err();
    assert!(error.contains("is missing") && error.contains("--generation"), "{error}");
}

#[test]
fn a_time_tells_the_histories_before_and_after_a_restore_apart() {
    let bucket = &mut Bucket::default();
    Member::new(bucket, config()).write(bucket, "abc");
    let backup = full_backup(&bucket.restore(Target::Revision(2)).unwrap().store);
    let mut member = Member::start(bucket, config(), restore(backup, None).unwrap(), None);
    member.write(bucket, "x");
    assert!(needs_choice(bucket, Target::Revision(3)) && needs_choice(bucket, Target::Latest));
    assert_eq!(bucket.revision(Target::Time(26_000)), Ok(4));
    assert_eq!(bucket.revision(Target::Time(36_000)), Ok(3));
    member.write(bucket, "yz");
    assert_eq!(bucket.revision(Target::Latest), Ok(5));
}

#[test]
fn a_wiped_cluster_and_the_lost_one_do_not_hide_each_other() {
    let bucket = &mut Bucket::default();
    let mut member = Member::new(bucket, config());
    member.write(bucket, "abc");
    bucket.objects.clear();
    member.restart(bucket, config()).write(bucket, "d");
    Member::new(bucket, config()).write(bucket, "x");
    assert!(needs_choice(bucket, Target::Latest));
    assert_eq!(bucket.revision(Target::Revision(5)), Ok(5));
}

#[test]
fn a_common_revision_without_a_common_entry_needs_a_choice() {
    let (bucket, elsewhere) = (&mut Bucket::default(), &mut Bucket::default());
    Member::new(bucket, config()).write(bucket, "a");
    let mut wiped = Member::new(elsewhere, config());
    wiped.apply(elsewhere, [add_user("alice")]);
    wiped.write(elsewhere, "x");
    wiped.restart(bucket, config());
    assert!(forks(bucket) == 1 && needs_choice(bucket, Target::Revision(2)));
}
