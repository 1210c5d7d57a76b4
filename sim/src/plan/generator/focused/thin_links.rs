//! Links on which one entry or snapshot chunk takes longer than an election timeout.
//!
//! ```text
//!   all plans     large puts at two members, while clients renew their leases
//!   most          the third member starts late, and needs the log or a snapshot
//!   some          it then loses its backend, and needs a recovery snapshot
//!   some          its links stall or are reset during a transfer, for up to a minute
//! ```
//! Values, packets and bandwidth are scaled down together, to keep the runs fast.

use crate::base::time::{MILLI, SECOND};
use crate::plan::generator::draws::Draws;
use crate::plan::generator::parts::{partition, put};
use crate::plan::{Direction, FaultKind, Lease, Plan, Request, Settings, Target};

const PUTS: u8 = 4;
const LAGGARD: Target = Target::Member(3);

pub(crate) fn draw(draws: &mut Draws) -> Plan {
    let mut plan = Plan::with_settings(settings(draws));
    if draws.chance(75) {
        add_laggard(&mut plan, draws);
    }
    add_bulk_and_leases(&mut plan, draws);
    plan
}

fn add_laggard(plan: &mut Plan, draws: &mut Draws) {
    let election = plan.settings.election_timeout;
    let mut at = draws.pick(&[12, 25, 25]) * election;
    plan.add_fault_at(0, at, FaultKind::Crash(LAGGARD));
    if draws.chance(25) {
        at = 50 * election;
        plan.add_fault_at(at, election, FaultKind::LoseBackend(LAGGARD));
    }
    for _ in 0..draws.below(3) {
        at += draws.pick(&[2, 4, 6]) * election;
        let is_longest = at < 60 * SECOND && draws.chance(8);
        let lasts = if is_longest { 55 * SECOND } else { draws.pick(&[1, 3, 12]) * election };
        let lasts = lasts.min(55 * SECOND);
        let direction = draws.pick(&[Direction::Both, Direction::In, Direction::Out]);
        plan.add_fault_at(at, lasts, partition(LAGGARD, direction));
        at += lasts;
        if lasts > 20 * SECOND {
            break; // Another stall could begin before the link has recovered.
        }
    }
    plan.settings.duration = plan.settings.duration.max(at + 10 * election);
}

/// Clients 0 and 1 hold leases. Two more write, at the same two members.
fn add_bulk_and_leases(plan: &mut Plan, draws: &mut Draws) {
    let Settings { members, election_timeout: election, snapshot_chunk_bytes, .. } = plan.settings;
    for client in 0..2 {
        let lease = Lease::Id(1 + i64::from(client));
        let ttl = (5 * election).div_ceil(SECOND).cast_signed();
        plan.add_op(client, 5 * election, Request::Grant { lease, ttl });
        for _ in 0..10 {
            plan.add_op(client, election, Request::KeepAlive(lease));
        }
    }
    for key in 0..PUTS {
        let think = if key < 2 { 8 } else { draws.below(4) } * election + MILLI;
        let request = Request::Put(put(key, snapshot_chunk_bytes as u32));
        plan.add_op(members as u8 + key % 2, think, request);
    }
}

fn settings(draws: &mut Draws) -> Settings {
    let is_distant = draws.chance(1);
    let election = if is_distant { 10_000 } else { draws.pick(&[200, 200, 400, 1000]) } * MILLI;
    let members = draws.pick(&[3, 3, 3, 5]);
    let log_length = draws.pick(&[1, 1, 1000]);
    let bytes_per_timeout = draws.pick(&[10_000, 14_000]);
    let latency = election * draws.pick(&[1, 5, 12, 20]) / 100;
    Settings {
        members,
        duration: 30 * election,
        heartbeat_interval: election / draws.pick(&[5, 10]),
        election_timeout: election,
        latency,
        jitter: latency * draws.pick(&[0, 10]) / 100,
        bandwidth: bytes_per_timeout * SECOND / election,
        packet_bytes: 256,
        rejecting_firewalls: draws.chance(50),
        compaction_batch: log_length,
        trailing_entries: log_length,
        snapshot_chunk_bytes: bytes_per_timeout * draws.pick(&[120, 200, 300]) / 100,
        wal_segment_bytes: 64 << 10,
        backend_batch_interval: election.min(SECOND),
        backend_sync_interval: election.min(SECOND),
        clients: members + 2,
        client_failover: false,
        client_timeout: 6 * SECOND + 2 * election,
        slow_link_check: true,
        ..Settings::DEFAULT
    }
}
