//! Checks that the response to each keep-alive comes from a renewal sent after it.

use quorate_core::proxy::Renewals;
use quorate_core::random::Random;
use quorate_core::types::LeaseId;

/// Runs one seed. Returns the number of client keep-alives, and of completed renewals.
pub fn world(seed: u64) -> (u32, u32) {
    let (mut requested, mut sent) = (0, 0);
    let mut random = Random::new(seed);
    // A client is identified by its arrival time.
    let mut renewals: Renewals<u64> = Renewals::default();
    let mut in_flight: Vec<(LeaseId, u64)> = Vec::new();
    let mut waiting = 0;
    for time in 0..300 {
        match random.below(10) {
            0..8 => {
                let lease = LeaseId(random.below(3) as i64);
                waiting += 1;
                requested += 1;
                narrate!("{time}: a client sends a keep-alive for lease {lease}");
                if renewals.enqueue(lease, time) {
                    in_flight.push((lease, time));
                }
            }
            8 if random.below(10) == 0 => {
                narrate!("{time}: the proxy reconnects");
                in_flight = renewals.restart().into_iter().map(|lease| (lease, time)).collect();
            }
            _ if in_flight.is_empty() => {}
            _ => {
                let (lease, since) = in_flight.remove(0);
                narrate!(
                    "{time}: the member responds to the renewal of lease {lease} sent at {since}"
                );
                let renewed = renewals.on_response(lease);
                assert!(!renewed.clients.is_empty(), "a renewal has no client; expected one");
                assert!(
                    renewed.clients.iter().all(|arrived| *arrived <= since),
                    "a renewal from {since} serves requests from {:?}; expected no later one",
                    renewed.clients
                );
                waiting -= renewed.clients.len();
                sent += 1;
                if renewed.again {
                    in_flight.push((lease, time));
                }
            }
        }
        let mut leases: Vec<LeaseId> = in_flight.iter().map(|(lease, _)| *lease).collect();
        leases.sort_unstable();
        leases.dedup();
        expect_eq!(leases.len(), in_flight.len(), "one request for a lease at a time");
        expect_eq!(renewals.is_idle(), waiting == 0, "whether the proxy is idle");
    }
    expect_eq!(renewals.give_up().len(), waiting, "the abandoned renewals");
    (requested, sent)
}
