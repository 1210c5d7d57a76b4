//! Gaps and forks, copies in other generations, walks, and the cost of large archives.

use std::convert::Infallible;

use bytes::Bytes;
use quorate_core::api::etcdserverpb::CompactionRequest;
use quorate_core::api::wire::command::Action;
use quorate_core::archive::{Config, Listed, Restorer, Source, Target, WalkEnd};
use quorate_core::store::Store;
use quorate_core::types::{NodeId, Term};
use quorate_core::wal::Identity;
use quorate_testkit::store::harness::{configuration, entry, put};

use super::restore::{forks, needs_choice};
use super::{Bucket, IDENTITY, Member, config, tiny_objects};

pub(crate) fn config_of(member: u64) -> Config {
    Config::new(Identity { member: NodeId(member), ..IDENTITY }, "", "")
}

/// Applies a put for each letter, an empty entry for `.`, and one of a new term for `^`.
fn store_with(entries: &str) -> Store {
    let (mut store, mut term) = (Store::new(), 1);
    store.replay(&entry(1, Some(configuration(&[7]))));
    for (index, key) in (2..).zip(entries.chars()) {
        let action = key.is_alphabetic().then(|| Action::Put(put(&key.to_string(), "value")));
        let mut entry = entry(index, action);
        term += u64::from(key == '^');
        entry.term = Term(term);
        store.replay(&entry);
    }
    store
}

fn corrupt(bucket: &mut Bucket, name: &str) {
    bucket.objects.get_mut(name).unwrap().0.clear();
}

/// Returns the names of each generation's objects.
fn names(bucket: &Bucket) -> Vec<Vec<String>> {
    let catalog = bucket.catalog();
    let generations = catalog.generations().iter();
    generations.map(|it| it.objects().map(|it| it.listed.name.clone()).collect()).collect()
}

/// Returns the revision after each entry that follows `from`.
fn walk(bucket: &mut Bucket, from: i64) -> (Vec<i64>, WalkEnd) {
    let mut restorer = Restorer::new(bucket.catalog(), bucket);
    let (mut walk, mut revisions) = (restorer.walk(from).unwrap(), Vec::new());
    loop {
        match walk.advance().unwrap() {
            Ok(()) => revisions.push(walk.store().revision()),
            Err(end) => return (revisions, end),
        }
    }
}

#[test]
fn a_gap_is_a_fork_only_with_evidence() {
    for (case, first, second, member, is_fork, prunable) in [
        ("skipped revisions", "a", "abcd", 7, false, 1),
        ("no skipped revision", "a", "a.^", 7, false, 0),
        ("different keys", "a", "x..", 7, true, 0),
        ("lower revision", "ab", "a...", 7, true, 0),
        ("lower index", "a....", "abc", 7, true, 0),
        ("lower term", "a^", "abcd", 7, true, 0),
        ("wipe", "abcd", "a", 7, true, 0),
        ("lagging member", "abcd", "a", 8, false, 0),
        ("other member after a wipe", "abcd", "x", 8, true, 0),
    ] {
        let bucket = &mut Bucket::default();
        let stores = [first, second].map(store_with);
        let latest = stores[0].revision().max(stores[1].revision());
        for (store, member) in stores.into_iter().zip([7, member]) {
            Member::start(bucket, config_of(member), store, None).wait(bucket, 10);
        }
        assert_eq!(forks(bucket), usize::from(is_fork), "{case}");
        assert_eq!(bucket.prunable(u64::MAX, u64::MAX), prunable, "{case}");
        assert_eq!(bucket.catalog().entry_gaps().len(), 1, "{case}");
        for target in [Target::Latest, Target::Revision(latest)] {
            assert!(is_fork || bucket.revision(target) == Ok(latest), "{case}");
        }
    }
}

#[test]
fn a_compaction_in_a_gap_is_not_a_fork() {
    let bucket = &mut Bucket::default();
    let mut member = Member::new(bucket, config());
    member.write(bucket, "aaa");
    member.apply(bucket, [Action::Compact(CompactionRequest { revision: 4, physical: false })]);
    member.restart(bucket, config()).write(bucket, "b");
    assert_eq!((forks(bucket), bucket.revision(Target::Revision(4))), (0, Ok(4)));
    assert_eq!(walk(bucket, 2), (vec![3, 4], WalkEnd::Gap(4)));
}

#[test]
fn a_restart_from_an_earlier_index_is_not_a_fork() {
    let bucket = &mut Bucket::default();
    Member::start(bucket, config(), store_with("abc"), None).write(bucket, "d");
    Member::start(bucket, config(), store_with("a"), None).write(bucket, "bc");
    assert_eq!((forks(bucket), bucket.revision(Target::Latest)), (0, Ok(5)));
}

#[test]
fn generations_with_different_defects_complete_each_other() {
    let intact = &mut Bucket::default();
    for _ in 0..2 {
        Member::new(intact, tiny_objects()).write(intact, "abcd");
    }
    let names = names(intact);
    for (one, other) in names[0].iter().flat_map(|a| names[1].iter().map(move |b| (a, b))) {
        let place = |name: &str| name.split_once("/log/").map(|(_, it)| it[..16].to_owned());
        let (mut missing, mut corrupted) = (intact.clone(), intact.clone());
        for name in [one, other] {
            missing.objects.remove(name);
            corrupt(&mut corrupted, name);
        }
        if place(one) == place(other) {
            assert!(corrupted.revision(Target::Latest).unwrap_err().contains("is corrupted"));
            continue;
        }
        for bucket in [&mut missing, &mut corrupted] {
            let restored = bucket.restore(Target::Latest).unwrap().store;
            assert_eq!(restored.full_hash(), store_with("abcd").full_hash(), "{one} {other}");
            for revision in 1..=5 {
                let restored = bucket.revision(Target::Revision(revision));
                assert_eq!(restored, Ok(revision), "{one} {other}");
            }
            assert_eq!(walk(bucket, 1), (vec![2, 3, 4, 5], WalkEnd::Archive));
            assert_eq!(forks(bucket), 0);
        }
    }
}

#[test]
fn a_fork_never_replaces_a_lost_entry() {
    let bucket = &mut Bucket::default();
    for keys in ["ax", "abcd"] {
        Member::new(bucket, config()).write(bucket, keys);
    }
    // Only this segment shows that the histories differ.
    bucket.objects.remove(&names(bucket)[1][2]);
    for target in [Target::Latest, Target::Revision(4)] {
        assert!(bucket.revision(target).unwrap_err().contains("is missing"));
    }
}

#[test]
fn an_unreadable_object_does_not_make_a_fork_prunable() {
    let bucket = &mut Bucket::default();
    Member::new(bucket, config()).write(bucket, "x");
    let mut member = Member::new(bucket, config());
    member.apply(bucket, ["a", "b", "c", "d"].map(|key| Action::Put(put(key, "value"))));
    member.wait(bucket, 10);
    Member::start(bucket, config(), store_with("abc"), None);
    assert_eq!(bucket.prunable(u64::MAX, u64::MAX), 0);
    corrupt(bucket, &names(bucket)[1][1]);
    assert_eq!(bucket.prunable(u64::MAX, u64::MAX), 0);
}

#[test]
fn a_walk_crosses_generations_and_follows_the_last_branch() {
    let bucket = &mut Bucket::default();
    let mut member = Member::new(bucket, config());
    member.write(bucket, "ab");
    member.restart(bucket, config()).write(bucket, "cde");
    assert_eq!(walk(bucket, 2), (vec![3, 4, 5, 6], WalkEnd::Archive));

    let (corrupted, name) = (&mut bucket.clone(), &names(bucket)[1][2]);
    corrupt(corrupted, name);
    let (revisions, WalkEnd::Defect(defect)) = walk(corrupted, 2) else { panic!() };
    assert_eq!((revisions, &defect.object), (vec![3, 4], name));
    assert_eq!(Restorer::new(corrupted.catalog(), corrupted).replay_all(), Ok(vec![defect]));

    let abandoned = bucket.catalog().generations()[1].id();
    member.restart(bucket, config()).write(bucket, "x");
    assert_eq!(walk(bucket, 2), (vec![3, 4], WalkEnd::Fork(abandoned)));
    assert!(needs_choice(bucket, Target::Revision(4)));
}

/// Counts the reads, and the objects that are announced.
struct Counter<'a>(&'a mut Bucket, usize, usize);

impl Source for Counter<'_> {
    type Error = Infallible;

    fn read(&mut self, object: &Listed) -> Result<Option<Bytes>, Infallible> {
        self.1 += 1;
        self.0.read(object)
    }

    fn will_replay(&mut self, objects: &[&Listed]) {
        self.2 += objects.len();
    }
}

/// Returns generations of two entries, each of which starts `stride` entries after the last.
fn crash_loop(count: u64, stride: usize, action: impl Fn(u64) -> Action) -> Bucket {
    let (mut bucket, mut store) = (Bucket::default(), store_with("a"));
    for n in 0..count {
        let own = &mut Bucket { seconds: n * 10, processes: n, ..Bucket::default() };
        let mut member = Member::start(own, config(), store.clone(), None);
        member.apply(own, [action(n), action(n)]);
        member.wait(own, 5);
        bucket.objects.append(&mut own.objects);
        for _ in 0..stride {
            store.replay(&entry(store.applied().index.0 + 1, Some(action(n))));
        }
    }
    bucket
}

#[test]
fn many_generations_need_a_linear_number_of_reads() {
    for stride in 0..=3 {
        let intact = crash_loop(100, stride, |_| configuration(&[7]));
        for corrupted in [None, Some("/base/"), Some("/log/")] {
            let bucket = &mut intact.clone();
            let later = names(bucket).split_off(1).concat();
            let chosen = later.iter().filter(|it| corrupted.is_some_and(|part| it.contains(part)));
            chosen.for_each(|name| corrupt(bucket, name));
            let (catalog, mut counter) = (bucket.catalog(), Counter(bucket, 0, 0));
            let mut restorer = Restorer::new(catalog, &mut counter);
            assert_eq!(restorer.forks(), Ok(vec![]));
            assert_eq!(restorer.restore(Target::Revision(2)).unwrap().store.keys(), 1);
            assert!(restorer.restore(Target::Latest).is_ok() || corrupted.is_some());
            let Counter(_, reads, announced) = counter;
            assert!(reads.max(announced) <= 2 * intact.objects.len(), "{stride}: {reads}");
        }
    }
}

#[test]
fn many_forks_are_a_linear_number_of_pairs() {
    let bucket = &mut crash_loop(100, 0, |n| Action::Put(put("a", &n.to_string())));
    assert!((100..=1600).contains(&forks(bucket)));
}

#[test]
fn a_restore_leaves_a_generation_at_its_first_unreadable_segment() {
    let intact = &mut Bucket::default();
    for _ in 0..2 {
        Member::new(intact, tiny_objects()).write(intact, "abcdef");
    }
    let reads = |bucket: &mut Bucket| {
        let (catalog, mut counter) = (bucket.catalog(), Counter(bucket, 0, 0));
        let restored = Restorer::new(catalog, &mut counter).restore(Target::Latest).unwrap();
        assert_eq!(restored.store.keys(), 6);
        counter.1
    };
    let worst = names(intact).into_iter().map(|names| {
        let bucket = &mut intact.clone();
        names.iter().filter(|it| it.contains("/log/")).for_each(|name| corrupt(bucket, name));
        reads(bucket)
    });
    assert_eq!(worst.max(), Some(reads(intact) + 1));
}
