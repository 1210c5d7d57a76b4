//! The proxy's response cache.

use prost::Message;
use quorate_core::api::etcdserverpb::RangeRequest;
use quorate_core::proxy::{Cache, Limits};
use quorate_core::types::Ticks;
use quorate_testkit::proxy::cache::{Member, transactions, world};

#[test]
fn a_transaction_invalidates_its_changes_and_nothing_if_it_made_none() {
    assert!((0..100).map(transactions).sum::<usize>() > 100);
}

#[test]
fn cached_responses_match_a_member_at_the_newest_seen_revision() {
    let worlds = (0..100).map(|seed| world(seed, 1000));
    let (hits, kept_over_a_write) = worlds.fold((0, 0), |all, one| (all.0 + one.0, all.1 + one.1));
    assert!(hits > 1000 && kept_over_a_write > 100, "{hits} hits, {kept_over_a_write} kept");
}

#[test]
fn cached_responses_expire_by_age_and_by_compaction() {
    let (member, limits) =
        (Member(b"abc".to_vec()), Limits { age: Ticks(20), ..Limits::default() });
    let mut cache = Cache::new(limits);
    let past = RangeRequest { key: "a".into(), revision: 2, ..RangeRequest::default() };
    cache.insert(&past, &member.range(&past, 4), Ticks(5));
    assert!(cache.get(&past, Ticks(24)).is_some());
    assert!(cache.get(&past, Ticks(25)).is_none());
    cache.insert(&past, &member.range(&past, 4), Ticks(25));
    cache.compacted(2);
    assert!(cache.get(&past, Ticks(26)).is_some(), "the compacted revision itself can be read");
    cache.compacted(3);
    assert!(cache.get(&past, Ticks(26)).is_none());
}

#[test]
fn invalidation_discards_cached_and_in_flight_responses() {
    for revision in [0, 1] {
        let request = RangeRequest { key: "a".into(), revision, ..RangeRequest::default() };
        let (mut cache, response) = (Cache::default(), Member::default().range(&request, 1));
        cache.insert(&request, &response, Ticks(1));
        cache.invalidate(Ticks(2));
        assert_eq!(cache.get(&request, Ticks(2)), None);
        cache.insert(&request, &response, Ticks(2));
        assert_eq!(cache.get(&request, Ticks(3)), None);
        cache.insert(&request, &response, Ticks(3));
        assert_eq!(cache.get(&request, Ticks(3)), Some(response.encode_to_vec()));
    }
}
