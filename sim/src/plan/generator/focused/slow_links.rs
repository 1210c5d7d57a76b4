//! Links that take most of an election timeout to carry one value. There are no streams, so Raft
//! alone paces the transfer.
//!
//! ```text
//!   leader   [ entry ...... ][ next entry ... ]      each is late, and none is lost
//!                  ^ no response yet: a retransmission now delays the next entry further
//! ```
//! One client writes less than the links can carry. In half of the plans, a member is down and
//! needs a snapshot.

use super::load::add_puts;
use crate::base::time::{MILLI, SECOND};
use crate::plan::generator::draws::Draws;
use crate::plan::generator::profile::Profile;
use crate::plan::{FaultKind, NetworkModel, Plan, Settings, Target};

/// The size of each value, which makes heartbeats negligible in comparison.
const SIZE: u32 = 8000;
const PUTS: u8 = 8;

pub(crate) fn draw(draws: &mut Draws) -> Plan {
    let drawn = Profile::Swarm.settings(draws);
    let election = draws.pick(&[500, 1000]) * MILLI;
    let transfer_time = election * draws.between(55, 79) / 100;
    let is_fault_free = draws.chance(50);
    let log_length = if is_fault_free { 1000 } else { 1 };
    let mut plan = Plan::with_settings(Settings {
        members: 3,
        duration: 30 * election,
        heartbeat_interval: election / 10,
        election_timeout: election,
        network: NetworkModel::Connections,
        bandwidth: u64::from(SIZE) * SECOND / transfer_time,
        require_success: is_fault_free,
        small_request_queues: !is_fault_free,
        compaction_batch: log_length,
        trailing_entries: log_length,
        snapshot_chunk_bytes: 1000,
        backend_sync_interval: election,
        clients: 1,
        client_failover: true,
        client_timeout: 10 * SECOND,
        ..drawn
    });
    if !is_fault_free {
        let lasts = plan.settings.duration - 4 * election;
        plan.add_fault_at(3 * election, lasts, FaultKind::Crash(Target::Member(draws.member(3))));
    }
    add_puts(&mut plan, PUTS, SIZE, election);
    plan
}
