//! Links with another upload or with jitter, on which clients write a third of a fair share.
//!
//! Values, packets and bandwidth are scaled down together, to keep the runs fast.

use crate::base::time::{MILLI, Micros, SECOND};
use crate::plan::generator::draws::Draws;
use crate::plan::generator::parts::put;
use crate::plan::{Lease, Plan, Request, Settings};

/// The bytes per second that a link owes to the members.
const FAIR_SHARE: u64 = 48_000;
/// Each writer pauses for this long, so a slow response hardly reduces the load.
const THINK: Micros = 6 * SECOND;
const ROUNDS: u8 = 4;
/// A new connection starts with the smallest window, and has yet to measure the other traffic. The
/// share is guaranteed only after that, so the values of the first round are smaller.
const WARM_UP_DIVISOR: u64 = 4;
/// After a pause, slow start needs a loaded round trip per doubling, on the way to the leader and
/// again on the way back. With fewer writers, and so larger values, that alone nears the timeout.
const MIN_WRITERS_BESIDE_UPLOAD: u64 = 8;
/// The time for the first election.
const START: Micros = 4 * SECOND;

pub(crate) fn draw(draws: &mut Draws) -> Plan {
    let mut plan = Plan::with_settings(settings(draws));
    let writers = plan.settings.clients as u8 - 1;
    let size = FAIR_SHARE / 3 * THINK / SECOND / u64::from(writers);
    for round in 0..ROUNDS {
        for writer in 0..writers {
            let offset = THINK / u64::from(writers) * u64::from(writer);
            let think = if round == 0 { START + offset } else { THINK };
            let size = if round == 0 { size / WARM_UP_DIVISOR } else { size };
            plan.add_op(writer, think, Request::Put(put(writer, size as u32)));
        }
    }
    let lease = Lease::Id(1);
    plan.add_op(writers, START, Request::Grant { lease, ttl: 5 });
    for _ in 0..12 {
        plan.add_op(writers, SECOND, Request::KeepAlive(lease));
    }
    plan
}

/// The round trip stays within half of the election timeout, including the queue or the jitter.
fn settings(draws: &mut Draws) -> Settings {
    let latency = draws.pick(&[1, 15, 40]) * MILLI;
    let idle = Settings {
        duration: START + THINK * u64::from(ROUNDS + 1),
        latency,
        bandwidth: FAIR_SHARE,
        packet_bytes: 64,
        wal_segment_bytes: 256 << 10,
        clients: 1 + draws.pick(&[4, 12, 24]),
        client_failover: false,
        client_timeout: 10 * SECOND,
        slow_link_check: true,
        fair_share_check: true,
        ..Settings::DEFAULT
    };
    if draws.chance(33) {
        let jitter = draws.pick(&[150, 200]) * MILLI;
        return Settings { jitter, jitter_period: 100 * MILLI, ..idle };
    }
    // Each direction has an upload, so a round trip meets two queues.
    let longest_queue = idle.election_timeout / 4 - latency;
    let upload_queue = longest_queue * draws.pick(&[80, 100]) / 100;
    let clients = idle.clients.max(1 + MIN_WRITERS_BESIDE_UPLOAD);
    Settings { upload_queue, clients, bandwidth: 2 * FAIR_SHARE, ..idle }
}
