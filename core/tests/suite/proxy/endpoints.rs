//! Endpoint selection in the proxy.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_core::proxy::{CutOffDetector, Endpoint, Endpoints, Probe, UpstreamFailure};
use quorate_core::types::Ticks;
use quorate_testkit::proxy::endpoints::{endpoint, world};

#[test]
fn retrying_finds_a_working_endpoint() {
    (0..200).for_each(world);
}

#[test]
fn selection_is_round_robin_and_respects_weights_and_priorities() {
    let count = |endpoints: &mut Endpoints| {
        let mut counts: BTreeMap<Arc<str>, usize> = BTreeMap::new();
        (0..3000).for_each(|_| *counts.entry(endpoints.next(&[]).unwrap()).or_default() += 1);
        ["a", "b", "c"].map(|name| counts.get(name).copied().unwrap_or(0))
    };
    let alike = ["a", "b", "c"].map(Endpoint::new).to_vec();
    assert_eq!(count(&mut Endpoints::new(alike, Ticks(1), 1)), [1000; 3]);
    let weighted = vec![endpoint("a", 1, 3), endpoint("b", 1, 1), endpoint("c", 2, 9)];
    let [a, b, c] = count(&mut Endpoints::new(weighted, Ticks(1), 1));
    assert!(a > 2 * b && b > 500 && c == 0, "{a}, {b}, {c}");
}

#[test]
fn failed_endpoints_are_probed_after_a_delay_and_survive_list_updates() {
    let list = |names: &[&str]| names.iter().map(|name| Endpoint::new(name)).collect::<Vec<_>>();
    let mut endpoints = Endpoints::new(list(&["a", "b"]), Ticks(10), 1);
    assert!(endpoints.failed("a", Ticks(5)) && !endpoints.failed("a", Ticks(6)));
    assert!(endpoints.due(Ticks(15)).is_empty());
    assert_eq!(endpoints.due(Ticks(16)), [Arc::from("a")]);
    assert!(endpoints.due(Ticks(17)).is_empty(), "the next pause has begun");
    endpoints.replace(list(&["a", "c"]));
    assert_eq!(endpoints.next_sticky(&[]), Some(Arc::from("c")));
    assert!(endpoints.worked("a") && !endpoints.worked("a"));
}

#[test]
fn a_possibly_executed_request_is_retried_only_if_that_is_safe() {
    let all = [UpstreamFailure::Unsent, UpstreamFailure::Broken, UpstreamFailure::Unserved];
    assert_eq!(all.map(|trouble| trouble.allows_repeat(false)), [true, false, false]);
    assert_eq!(all.map(|trouble| trouble.allows_repeat(true)), [true; 3]);
}

#[test]
fn abandoned_calls_cause_one_check_per_second_of_the_member_in_use() {
    let mut endpoints = Endpoints::new(["a", "b"].map(Endpoint::new).to_vec(), Ticks(3000), 1);
    let used = endpoints.next_sticky(&[]).unwrap();
    assert_eq!(endpoints.begin_check(Ticks(0)), None);
    let checks = (0..250).filter(|now| {
        endpoints.abandoned(&used);
        endpoints.begin_check(Ticks(*now)).is_some_and(|checked| checked == used)
    });
    assert_eq!(checks.collect::<Vec<_>>(), [0, 100, 200]);
    endpoints.failed(&used, Ticks(250));
    assert_ne!(endpoints.next_sticky(&[]), Some(Arc::clone(&used)));
    endpoints.abandoned(&used);
    assert_eq!(endpoints.check_due_at(), None);
}

#[test]
fn waiting_calls_survive_elections_and_outages_but_not_a_partition() {
    use Probe::{NoneServes, OnlyOthersServe, Serves};
    for (probes, ends_at) in [
        (&[NoneServes, OnlyOthersServe, Serves, OnlyOthersServe][..], None),
        (&[NoneServes; 9], None),
        (&[OnlyOthersServe, NoneServes, OnlyOthersServe, Serves], None),
        (&[Serves, NoneServes, OnlyOthersServe, OnlyOthersServe], Some(3)),
    ] {
        let mut detector = CutOffDetector::default();
        assert_eq!(probes.iter().position(|it| detector.on_probe(*it)), ends_at, "{probes:?}");
    }
}
