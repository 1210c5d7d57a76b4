//! The proxy's response cache.

use prost::Message;
use quorate_core::api::etcdserverpb::RangeRequest;
use quorate_core::proxy::{Cache, Limits};
use quorate_core::types::Ticks;
use quorate_testkit::proxy::cache::{Member, transactions, world};

#[test]
fn a_transaction_touches_what_it_has_changed_and_nothing_if_it_has_made_no_revision() {
    assert!((0..100).map(transactions).sum::<usize>() > 100);
}

#[test]
fn what_is_kept_is_what_a_member_would_say_at_the_newest_revision_seen() {
    let worlds = (0..100).map(|seed| world(seed, 1000));
    let (hits, kept_over_a_write) = worlds.fold((0, 0), |all, one| (all.0 + one.0, all.1 + one.1));
    assert!(hits > 1000 && kept_over_a_write > 100, "{hits} hits, {kept_over_a_write} kept");
}

#[test]
fn an_answer_ends_with_its_time_and_with_a_compaction() {
    let (member, limits) =
        (Member(b"abc".to_vec()), Limits { age: Ticks(20), ..Limits::default() });
    let mut cache = Cache::new(limits);
    let past = RangeRequest { key: "a".into(), revision: 2, ..RangeRequest::default() };
    cache.keep(&past, &member.range(&past, 4), Ticks(5));
    assert!(cache.answer(&past, Ticks(24)).is_some());
    assert!(cache.answer(&past, Ticks(25)).is_none());
    cache.keep(&past, &member.range(&past, 4), Ticks(25));
    cache.compacted(2);
    assert!(cache.answer(&past, Ticks(26)).is_some(), "the compacted revision itself can be read");
    cache.compacted(3);
    assert!(cache.answer(&past, Ticks(26)).is_none());
}

#[test]
fn invalidation_discards_cached_and_in_flight_responses() {
    for revision in [0, 1] {
        let request = RangeRequest { key: "a".into(), revision, ..RangeRequest::default() };
        let (mut cache, response) = (Cache::default(), Member::default().range(&request, 1));
        cache.keep(&request, &response, Ticks(1));
        cache.invalidate(Ticks(2));
        assert_eq!(cache.answer(&request, Ticks(2)), None);
        cache.keep(&request, &response, Ticks(2));
        assert_eq!(cache.answer(&request, Ticks(3)), None);
        cache.keep(&request, &response, Ticks(3));
        assert_eq!(cache.answer(&request, Ticks(3)), Some(response.encode_to_vec()));
    }
}
