//! A keep-alive stream whose client sends repeated requests for the same leases.

use std::collections::{BTreeMap, VecDeque};

use quorate_core::random::Random;
use quorate_core::router::{KeepAliveLimits, KeepAlives, KeptAlive};
use quorate_core::types::{LeaseId, LeaseLife, Seconds};

const LIMITS: KeepAliveLimits = KeepAliveLimits { asked: 2, leases: 4 };

pub fn stream() -> KeepAlives {
    KeepAlives::new(LIMITS)
}

/// Checks that, in any interleaving, each response reports a renewal that was sent after its
/// request.
pub fn world(seed: u64) {
    let mut random = Random::new(seed);
    let (mut stream, mut now) = (stream(), 0);
    let mut pending: BTreeMap<i64, VecDeque<i64>> = BTreeMap::new();
    let mut in_flight: Vec<i64> = Vec::new();
    for step in 0..400 {
        now += 1;
        match random.below(4) {
            0 if step < 300 && stream.has_capacity() => {
                let lease = random.below(4) as i64;
                narrate!("{now}: the client sends a keep-alive for lease {lease}");
                stream.request(LeaseId(lease));
                pending.entry(lease).or_default().push_back(now);
            }
            1 => {
                narrate!("{now}: the stream may send a renewal; in flight: {in_flight:?}");
                in_flight.extend(stream.next_renewal(|| now, || usize::MAX).map(|lease| lease.0));
            }
            2 if !in_flight.is_empty() => {
                let lease = in_flight.swap_remove(random.below(in_flight.len() as u64) as usize);
                let life = LeaseLife { granted: Seconds(lease), left: Seconds(1) };
                narrate!("{now}: the leader renews lease {lease}");
                stream.on_renewed(LeaseId(lease), Some(life));
            }
            _ => {
                let Some(KeptAlive { lease, life, revision }) = stream.next_response() else {
                    continue;
                };
                narrate!(
                    "{now}: the client reads the renewal of lease {} sent at {revision}",
                    lease.0
                );
                expect_eq!(life.unwrap().granted.0, lease.0, "seed {seed}: the granted TTL");
                let request = pending.get_mut(&lease.0).unwrap().pop_front().unwrap();
                assert!(request < revision, "seed {seed}: stale renewal of lease {}", lease.0);
            }
        }
        assert!(
            stream.leases() <= LIMITS.leases,
            "the stream tracks {} leases; expected at most {}",
            stream.leases(),
            LIMITS.leases
        );
    }
}
