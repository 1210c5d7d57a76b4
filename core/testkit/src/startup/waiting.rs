//! A member that is not ready: how it responds to clients, and when it logs its download.

use std::collections::BTreeMap;

use quorate_core::random::Random;
use quorate_core::startup::{Download, NotReadyResponder, NotReadyResponse};
use quorate_core::types::Ticks;

use crate::faults::one_in;
use crate::store::harness::pick;

const SECOND: u64 = 100;
/// The ticks in which a new client connects to the other members too.
const CONNECT_TICKS: u64 = 30;
const MAX_REQUESTS: usize = 1024;

pub fn world(seed: u64) {
    let random = &mut Random::new(seed);
    clients(random);
    download(random);
}

/// A request gets the reason only if it is the retry of one from the last second.
fn clients(random: &mut Random) {
    let (mut member, mut recent) = (NotReadyResponder::default(), BTreeMap::new());
    if one_in(random, 8) {
        narrate!("{MAX_REQUESTS} different requests arrive at once");
        for request in 2..2 + MAX_REQUESTS as u64 {
            member.call(request, Ticks(0), Ticks(0));
            recent.insert(request, 0);
        }
    }
    let mut now = 0;
    for _ in 0..30 {
        now += pick(random, &[0, 1, 10, SECOND / 2, SECOND]);
        recent.retain(|_, since| now - *since <= SECOND);
        let request = random.below(3);
        narrate!("request {request} arrives at tick {now}");
        let expected = if recent.remove(&request).is_some() {
            NotReadyResponse::Explained
        } else {
            recent.extend((recent.len() < MAX_REQUESTS).then_some((request, now)));
            NotReadyResponse::Unprocessed(Ticks(CONNECT_TICKS.saturating_sub(now)))
        };
        let response = member.call(request, Ticks(now), Ticks(now));
        expect_eq!(response, expected, "the response to request {request} at tick {now}");
    }
}

/// Progress is logged after 5 s, 10 s, 20 s and so on.
fn download(random: &mut Random) {
    let (begin, total) = (random.below(1000), *pick(random, &[0, 50, 500]));
    let (mut download, mut age, mut bytes) = (Download::new(Ticks(begin), total), 0, 0);
    for _ in 0..15 {
        let before = age;
        age += pick(random, &[0, 1, 5, 30]) * SECOND;
        bytes += random.below(20);
        narrate!("{bytes} of about {total} bytes have arrived after {age} ticks");
        let is_due = (0..10).any(|line| (before + 1..=age).contains(&((5 * SECOND) << line)));
        let logs = download.advance(Ticks(begin + age), bytes);
        expect_eq!(logs, is_due, "whether it logs progress after {age} ticks");
        expect_eq!(download.total(), (total > 0).then(|| total.max(bytes)), "the expected size");
    }
}
