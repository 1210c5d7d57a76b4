//! The simple workloads of focused scenarios.

use crate::base::time::{MILLI, Micros};
use crate::plan::generator::draws::Draws;
use crate::plan::generator::parts::{put, range};
use crate::plan::{Keys, Lease, Plan, Request};

/// The pause between a client's small requests.
const PAUSE: Micros = 150 * MILLI;
const KEYS: u64 = 12;

/// Makes each client send small requests throughout the run.
pub(super) fn add_small_requests(plan: &mut Plan, draws: &mut Draws) {
    let lease = Lease::Id(1);
    for _ in 0..plan.settings.duration / PAUSE {
        for client in 0..plan.settings.clients as u8 {
            let key = draws.below(KEYS) as u8;
            let request = match draws.below(8) {
                0..4 => Request::Put(put(key, 100)),
                4 | 5 => Request::Range(range(Keys::One(key))),
                6 => Request::KeepAlive(lease),
                _ => Request::Grant { lease, ttl: 3 },
            };
            plan.add_op(client, PAUSE, request);
        }
    }
}

/// Makes the clients put `keys` keys, once each, after allowing time for an election.
pub(super) fn add_puts(plan: &mut Plan, keys: u8, size: u32, pause: Micros) {
    let clients = plan.settings.clients as u8;
    for key in 0..keys {
        let think = if key < clients { 5 * plan.settings.election_timeout } else { pause };
        plan.add_op(key % clients, think, Request::Put(put(key, size)));
    }
}
