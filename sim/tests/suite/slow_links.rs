//! Byte streams, and links on which one entry takes longer than an election timeout.

use quorate_sim::base::counters::Counter;
use quorate_sim::plan::{Plan, Settings};
use quorate_sim::run::{Engine, simulate};

fn slow_plans() -> impl Iterator<Item = Plan> {
    let is_slow = |it: &Settings| it.slow_link_check && !it.fair_share_check;
    (1..=1000).map(Plan::draw).filter(move |plan| is_slow(&plan.settings))
}

#[test]
fn some_seeds_share_their_links_with_an_upload_and_others_have_jitter() {
    let all = (1..=1000).map(|seed| Plan::draw(seed).settings);
    let busy: Vec<_> = all.filter(|it| it.fair_share_check).collect();
    assert!(busy.iter().filter(|it| it.upload_queue > 0).count() >= 5);
    assert!(busy.iter().filter(|it| it.jitter_period > 0).count() >= 3);
}

#[test]
fn a_fifth_of_seeds_take_longer_than_an_election_timeout_for_a_chunk() {
    let is_slow = |plan: &Plan| {
        let it = &plan.settings;
        it.snapshot_chunk_bytes * 1_000_000 / it.bandwidth > it.election_timeout
    };
    let count = slow_plans().filter(is_slow).count();
    assert!((180..250).contains(&count), "{count} of 1000 seeds");
}

#[test]
fn a_cluster_with_round_trips_of_four_seconds_carries_large_entries() {
    let text = "quorate plan 4\nduration 3m\nelection-timeout 10s\nheartbeat-interval 1s\n\
        latency 2s\nbandwidth 8000\nclient-timeout 1m\nwal-segment-bytes 262144\n\
        slow-link-check on\n\
        op client 0 think 90s put k1 size 100000";
    let outcome = simulate(text.parse().unwrap(), Engine::Raw, None, None);
    assert_eq!(outcome.verdict, Ok(()));
    assert!(outcome.counters.get(Counter::FragmentedMessages) >= 2);
}
