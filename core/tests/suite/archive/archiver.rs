//! Outages, the quota, shutdown, retention and pruning, with the server's timeouts.

use std::time::Duration;

use quorate_core::api::etcdserverpb::CompactionRequest;
use quorate_core::api::wire::command::Action;
use quorate_core::archive::{Config, Notice, Target};
use quorate_core::store::Left;
use quorate_testkit::store::harness::put;

use super::{Bucket, HOUR, IDENTITY, Member, config, tiny_objects};

#[test]
fn an_idle_member_uploads_nothing_after_its_base() {
    let bucket = &mut Bucket::default();
    let mut member = Member::new(bucket, config());
    let before = bucket.list("");
    member.wait(bucket, 3 * HOUR);
    assert_eq!((before.len(), bucket.list("")), (1, before));
    assert_eq!(member.archiver.status(bucket.now()).unarchived_age, Duration::ZERO);
}

#[test]
fn a_stalled_base_is_abandoned_after_a_minute_if_the_earlier_generation_continues() {
    let (bucket, mut config) = (&mut Bucket::default(), tiny_objects());
    config.retention = Duration::from_secs(600);
    let mut member = Member::new(bucket, config);
    member.write(bucket, "a");
    bucket.is_down = true;
    while member.store.readers() == 0 {
        assert!(bucket.seconds < HOUR, "no second generation has begun");
        member.wait(bucket, 1);
    }
    member.wait(bucket, 59);
    assert_eq!(member.store.readers(), 1);
    member.wait(bucket, 1);
    assert_eq!(member.store.readers(), 0);
    member.wait(bucket, HOUR);
    assert_eq!(member.archiver.status(bucket.now()).generations, 2);
}

#[test]
fn a_first_base_waits_out_an_outage() {
    let bucket = &mut Bucket { is_down: true, ..Bucket::default() };
    let mut member = Member::new(bucket, tiny_objects());
    member.wait(bucket, HOUR);
    let status = member.archiver.status(bucket.now());
    assert_eq!((status.generations, status.unarchived_age.as_secs()), (1, HOUR));
    assert!(status.failures < HOUR / 3, "{status:?}");
    bucket.is_down = false;
    member.wait(bucket, 5);
    assert_eq!(bucket.revisions(), [(1, 1)]);
}

#[test]
fn a_base_releases_compacted_history_before_the_quota() {
    let (bucket, mut config) = (&mut Bucket { is_down: true, ..Bucket::default() }, tiny_objects());
    config.quota = Some(10_000);
    let mut member = Member::new(bucket, config);
    let mut pinned = 0;
    for revision in 2..40 {
        let compact = Action::Compact(CompactionRequest { revision, physical: false });
        member.apply(bucket, [Action::Put(put("key", &"x".repeat(500))), compact]);
        assert!(member.store.size_in_use() < 10_000);
        pinned += u32::from(member.store.remove_compacted(100).left == Left::Pinned);
    }
    bucket.is_down = false;
    member.wait(bucket, 5);
    assert!(pinned > 10 && matches!(member.notices[1], Notice::NearQuota(_)));
    assert_eq!(bucket.revisions(), [(39, 39)]);
}

#[test]
fn a_nearly_full_store_completes_its_base_if_it_hardly_grows() {
    let (bucket, mut config) = (&mut Bucket::default(), tiny_objects());
    config.quota = Some(100_000);
    let mut member = Member::new(bucket, config);
    member.apply(bucket, [Action::Put(put("large", &"x".repeat(90_000)))]);
    bucket.is_down = true;
    let mut member = member.restart(bucket, config);
    member.write(bucket, "aa");
    member.apply(bucket, [Action::Compact(CompactionRequest { revision: 4, physical: false })]);
    assert!(member.store.remove_compacted(100).left == Left::Pinned);
    bucket.is_down = false;
    member.wait(bucket, 10);
    assert_eq!(bucket.revisions().last(), Some(&(2, 4)));
}

#[test]
fn an_overflow_keeps_what_was_buffered_and_leaves_a_gap() {
    let (bucket, mut config) = (&mut Bucket::default(), config());
    config.buffer_bytes = 500;
    let mut member = Member::new(bucket, config);
    bucket.is_down = true;
    member.write(bucket, "abcdefgh");
    assert_eq!(member.archiver.status(bucket.now()).unarchived_age.as_secs(), 75);
    bucket.is_down = false;
    member.write(bucket, "i");
    assert_eq!(bucket.revisions(), [(1, 4), (9, 10)]);
    let gaps = bucket.catalog().gaps();
    assert!(gaps.iter().map(|(before, after)| (before.revision, after.revision)).eq([(4, 9)]));
    for target in [Target::Revision(6), Target::Time(50_000)] {
        let error = bucket.revision(target).unwrap_err();
        assert!(
            error.ends_with("the last revision within reach is 4, and the next is 9"),
            "{error}"
        );
    }
}

#[test]
fn a_shutdown_flushes_at_once_or_gives_up() {
    for (is_down, revision) in [(false, 2), (true, 1)] {
        let bucket = &mut Bucket::default();
        let mut member = Member::new(bucket, config());
        member.apply(bucket, [Action::Put(put("key", "value"))]);
        bucket.is_down = is_down;
        member.archiver.shut_down(bucket.now());
        member.poll(bucket);
        assert_eq!(member.archiver.is_finished(bucket.now()), !is_down);
        assert_eq!(bucket.revision(Target::Latest), Ok(revision));
        member.wait(bucket, 5);
        assert!(member.archiver.is_finished(bucket.now()));
    }
}

#[test]
fn an_emptied_destination_gets_a_new_base() {
    let bucket = &mut Bucket::default();
    let mut member = Member::new(bucket, config());
    bucket.objects.clear();
    member.write(bucket, "a");
    member.wait(bucket, 60);
    assert_eq!(bucket.revision(Target::Latest), Ok(2));
}

#[test]
fn any_lost_or_truncated_object_starts_a_new_generation() {
    for (position, is_removed) in (0..5).flat_map(|at| [(at, true), (at, false)]) {
        let bucket = &mut Bucket::default();
        let mut member = Member::new(bucket, tiny_objects());
        member.write(bucket, "abc");
        let name = bucket.list("").remove(position).name;
        let (content, modified) = bucket.objects.remove(&name).unwrap();
        bucket.objects.insert(name.replace('.', ".bak."), (content.clone(), modified));
        bucket.objects.extend((!is_removed).then(|| (name, (content.slice(1..), modified))));
        member.write(bucket, "defg");
        assert!(matches!(member.notices[2], Notice::Lost(_)), "{position}");
        assert_eq!(bucket.revision(Target::Revision(8)), Ok(8));
    }
}

#[test]
fn a_truncated_base_expires_nothing() {
    let bucket = &mut Bucket::default();
    let mut member = restarted(bucket, config());
    member.wait(bucket, HOUR / 2);
    corrupt_second_base(bucket);
    member.wait(bucket, HOUR - 60);
    assert_eq!(bucket.revision(Target::Revision(2)), Ok(2));
    member.wait(bucket, HOUR);
    assert_eq!(bucket.revisions(), [(3, 3)]);
}

fn corrupt_second_base(bucket: &mut Bucket) {
    let id = bucket.catalog().generations()[1].id();
    let name = bucket.list(&format!("{id}/base")).remove(0).name;
    bucket.objects.get_mut(&name).unwrap().0.clear();
}

/// Leaves a closed generation with revisions 1 to 2, and a running one with 2 to 3.
fn restarted(bucket: &mut Bucket, second: Config) -> Member {
    let mut member = Member::new(bucket, config());
    member.write(bucket, "a");
    member = member.restart(bucket, second);
    member.write(bucket, "b");
    member
}

#[test]
fn retention_and_prune_need_both_clocks() {
    for (ahead, expired) in [((0, 0), 0), ((HOUR, 0), 0), ((0, HOUR), 0), ((HOUR, HOUR), 1)] {
        let bucket = &mut Bucket::default();
        let mut member = restarted(bucket, config());
        bucket.ahead = ahead;
        let [local, destination] = [ahead.0, ahead.1].map(|it| (bucket.seconds + it) * 1000);
        assert_eq!(bucket.prunable(local, destination), expired);
        member.wait(bucket, 120);
        assert_eq!(bucket.revisions(), [(1, 2), (2, 3)][expired..]);
    }
}

#[test]
fn an_expired_generation_stays_while_it_is_ahead_of_its_successor() {
    let bucket = &mut Bucket::default();
    let mut member = Member::new(bucket, config());
    member.write(bucket, "a");
    bucket.rejected = Some("/base/".into());
    member.wait(bucket, HOUR);
    let Some(&Notice::Started(successor, 2)) = member.notices.last() else {
        panic!("no successor")
    };
    bucket.rejected = Some(successor.to_string());
    member.write(bucket, "b");
    bucket.rejected = Some(format!("{successor}/log"));
    member.wait(bucket, 10);
    bucket.ahead = (HOUR, HOUR);
    member.wait(bucket, 120);
    assert_eq!(bucket.revisions(), [(1, 3), (2, 2)]);
    bucket.rejected = None;
    member.wait(bucket, 120);
    assert_eq!(bucket.revisions(), [(2, 3)]);
}

#[test]
fn an_interrupted_removal_finishes_although_the_clocks_go_back() {
    let bucket = &mut Bucket::default();
    let mut member = Member::new(bucket, tiny_objects()).restart(bucket, config());
    (bucket.ahead, bucket.rejected) = ((HOUR, HOUR), Some(".part".into()));
    member.wait(bucket, 120);
    assert!(bucket.revisions().len() == 1 && !bucket.list(".part").is_empty());
    (bucket.ahead, bucket.rejected) = ((0, 0), None);
    member.restart(bucket, config()).wait(bucket, 180);
    assert_eq!(bucket.list(".part"), []);
}

#[test]
fn a_member_with_another_name_or_url_removes_nothing_earlier() {
    for (name, url) in [("two", "s3://bucket"), ("one", "s3://other")] {
        let (bucket, mut renamed) = (&mut Bucket::default(), Config::new(IDENTITY, name, url));
        renamed.retention = config().retention;
        let mut member = restarted(bucket, renamed);
        member.wait(bucket, 3 * HOUR);
        assert_eq!(member.notices[0], Notice::RecordIgnored);
        assert_eq!(bucket.revisions(), [(1, 2), (3, 3)]);
    }
}

#[test]
fn a_copy_of_a_data_directory_spares_the_generation_that_the_original_writes() {
    let bucket = &mut Bucket::default();
    let mut original = Member::new(bucket, config());
    let mut copy = original.restart(bucket, config());
    copy.write(bucket, "xyz");
    copy.wait(bucket, HOUR / 2);
    original.write(bucket, "a");
    copy.wait(bucket, HOUR - 60);
    assert!(bucket.revisions().contains(&(1, 2)));
}

#[test]
fn prune_spares_idle_members_and_a_wiped_cluster() {
    let bucket = &mut Bucket::default();
    for keys in ["ab", "ab", "wxyz", ""] {
        Member::new(bucket, config()).write(bucket, keys);
    }
    assert_eq!(bucket.prunable(u64::MAX, u64::MAX), 0);
}

#[test]
fn prune_needs_a_successor_with_an_intact_base() {
    let bucket = &mut Bucket::default();
    restarted(bucket, config());
    assert_eq!(bucket.prunable(u64::MAX, u64::MAX), 1);
    corrupt_second_base(bucket);
    assert_eq!(bucket.prunable(u64::MAX, u64::MAX), 0);
}
