//! Links whose round trip takes a third of an election timeout, and a follower that needs a
//! snapshot of many chunks. There are no streams, so Raft alone paces the transfer.
//!
//! ```text
//!   leader   [1] . . . . [2] . . . . [3]     with one chunk per round trip, the log grows faster
//! ```
//! Clients write keys while one member is down. It then receives a snapshot while messages are
//! dropped, duplicated and reordered. After the faults, a follower must catch up from another
//! snapshot under load (`invariants/liveness/catch_up.rs`).

use super::load::add_puts;
use crate::base::time::{MILLI, SECOND};
use crate::plan::generator::draws::Draws;
use crate::plan::generator::profile::Profile;
use crate::plan::{FaultKind, NetworkModel, Plan, Settings, Target};

/// The number of puts, each of which fills one chunk.
const PUTS: u8 = 220;
const SIZE: u32 = 300;

pub(crate) fn draw(draws: &mut Draws) -> Plan {
    let latency = draws.millis(150, 189);
    let mut plan = Plan::with_settings(Settings {
        members: 3,
        duration: 30 * SECOND,
        heartbeat_interval: 100 * MILLI,
        election_timeout: SECOND,
        network: NetworkModel::Connections,
        latency,
        compaction_batch: 4,
        trailing_entries: 50,
        snapshot_chunk_bytes: SIZE.into(),
        // A client that pauses after each page could not read this many keys one at a time.
        range_step_keys: 100,
        small_request_queues: true,
        clients: 12,
        client_failover: true,
        client_timeout: 2 * SECOND,
        catchup_check: true,
        ..Profile::Swarm.settings(draws)
    });
    let member = Target::Member(draws.member(3));
    plan.add_fault_at(SECOND, 17 * SECOND, FaultKind::Crash(member));
    let mut rate = || 10_000 * draws.between(1, 5) as u32;
    for fault in [
        FaultKind::Loss(member, rate()),
        FaultKind::Duplicate(member, rate()),
        FaultKind::Reorder(member, rate(), latency),
    ] {
        plan.add_fault_at(20 * SECOND, 9 * SECOND, fault);
    }
    add_puts(&mut plan, PUTS, SIZE, MILLI);
    plan
}
