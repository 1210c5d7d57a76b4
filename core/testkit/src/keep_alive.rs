//! A keep-alive stream whose client sends repeated requests for the same leases.

use std::collections::{BTreeMap, VecDeque};

use quorate_core::random::Random;
use quorate_core::router::{KeepAliveLimits, KeepAlives, KeptAlive};
use quorate_core::types::{LeaseId, LeaseLife, Seconds};

const LIMITS: KeepAliveLimits = KeepAliveLimits { asked: 2, leases: 4 };

pub fn stream() -> KeepAlives {
    KeepAlives::new(LIMITS, None)
}

/// Checks that, in any interleaving, each response reports a renewal that was sent after its
/// request.
pub fn world(seed: u64) {
    let mut random = Random::new(seed);
    let (mut stream, mut now) = (stream(), 0);
    let mut open: BTreeMap<i64, VecDeque<i64>> = BTreeMap::new();
    let mut asked: Vec<i64> = Vec::new();
    for step in 0..400 {
        now += 1;
        match random.below(4) {
            0 if step < 300 && stream.has_room() => {
                let lease = random.below(4) as i64;
                narrate!("{now}: the client sends a keep-alive for lease {lease}");
                stream.request(LeaseId(lease));
                open.entry(lease).or_default().push_back(now);
            }
            1 => {
                narrate!("{now}: the stream may send a renewal; in flight: {asked:?}");
                asked.extend(stream.question(|| now, || usize::MAX).map(|lease| lease.0));
            }
            2 if !asked.is_empty() => {
                let lease = asked.swap_remove(random.below(asked.len() as u64) as usize);
                let life = LeaseLife { granted: Seconds(lease), left: Seconds(1) };
                narrate!("{now}: the leader renews lease {lease}");
                stream.answered(LeaseId(lease), Some(life));
            }
            _ => {
                let Some(KeptAlive { lease, life, revision }) = stream.answer() else {
                    continue;
                };
                narrate!(
                    "{now}: the client reads the renewal of lease {} sent at {revision}",
                    lease.0
                );
                expect_eq!(life.unwrap().granted.0, lease.0, "seed {seed}");
                let request = open.get_mut(&lease.0).unwrap().pop_front().unwrap();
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
