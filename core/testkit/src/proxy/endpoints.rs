//! The proxy's endpoint selection and failover.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_core::proxy::{Endpoint, Endpoints};
use quorate_core::random::Random;
use quorate_core::types::Ticks;

pub fn endpoint(address: &str, priority: u16, weight: u16) -> Endpoint {
    Endpoint { address: Arc::from(address), priority, weight }
}

/// Checks that each connection finds a working endpoint if there is one, while endpoints fail and
/// recover.
pub fn world(seed: u64) {
    let mut random = Random::new(seed);
    let names = ["a", "b", "c", "d"];
    let all = names.map(|name| endpoint(name, random.below(2) as u16, random.below(3) as u16));
    narrate!("{all:?}");
    let mut endpoints = Endpoints::new(all.to_vec(), Ticks(50), seed);
    let mut works = BTreeMap::from(names.map(|name| (name, true)));
    for now in 0..500 {
        let now = Ticks(now);
        if random.below(10) == 0 {
            let name = names[random.below(4) as usize];
            works.insert(name, random.below(2) == 0);
            narrate!("{name} is {}", if works[name] { "up" } else { "down" });
        }
        for address in endpoints.due(now) {
            narrate!("tick {}: probe {address}", now.0);
            if works[&*address] {
                endpoints.worked(&address);
            }
        }
        let (mut tried, is_sticky) = (Vec::new(), random.below(2) == 0);
        let found = loop {
            let next =
                if is_sticky { endpoints.next_sticky(&tried) } else { endpoints.next(&tried) };
            let Some(next) = next else { break None };
            narrate!("tick {}: connect to {next} (sticky: {is_sticky})", now.0);
            assert!(!tried.contains(&next), "an endpoint is tried twice");
            if works[&*next] {
                endpoints.worked(&next);
                break Some(next);
            }
            endpoints.failed(&next, now);
            tried.push(next);
        };
        expect_eq!(
            found.is_some(),
            works.values().any(|works| *works),
            "whether a working endpoint is found"
        );
        if let Some(found) = found.filter(|_| is_sticky) {
            expect_eq!(endpoints.next_sticky(&[]), Some(found), "calls stay where it works");
        }
    }
}
