//! One full, slow or failing disk, or clients that stall, as the only fault. It must not affect the
//! healthy members.

use super::load::add_small_requests;
use crate::base::time::{MILLI, SECOND};
use crate::plan::generator::draws::Draws;
use crate::plan::{Actor, FaultKind, Limit, Plan, Settings};

pub(crate) fn draw(draws: &mut Draws) -> Plan {
    let mut settings = settings(draws);
    let election = settings.election_timeout;
    let start = 4 * election;
    // The isolation check allows ten election timeouts for recovery. The run is long enough for a
    // request that is sent after that to time out.
    let request_timeout = 5 * SECOND + 2 * election;
    settings.duration = start + 10 * election + request_timeout + SECOND;
    let target = draws.leader_or_member(50, settings.members);
    let fault = match draws.below(8) {
        0..3 => {
            // This leaves no space for the backlog of a paused member.
            settings.low_wal_space_bytes = draws.pick(&[0, 1000]);
            Some(FaultKind::LowDiskSpace(target))
        }
        3 | 4 => {
            settings.duration += 5 * SECOND;
            let factor = election / settings.fsync_latency * draws.pick(&[65, 80, 150]) / 100;
            Some(FaultKind::SlowDisk(target, factor as u32))
        }
        5 => Some(draws.pick(&[
            FaultKind::FailingDisk(target),
            FaultKind::FullDisk(target),
            FaultKind::Stall(target, Actor::Wal),
        ])),
        _ => {
            settings.use_tiny_caches();
            settings.slow_loads = false;
            settings.slow_read_every = 2;
            None
        }
    };
    let mut plan = Plan::with_settings(settings);
    add_small_requests(&mut plan, draws);
    if let Some(fault) = fault {
        plan.add_fault_at(start, plan.settings.duration - start, fault);
    }
    plan
}

fn settings(draws: &mut Draws) -> Settings {
    let members = draws.pick(&[3, 3, 5]);
    let election_timeout = draws.pick(&[200, 400, 1000]) * MILLI;
    let mut settings = Settings {
        members,
        clients: members,
        heartbeat_interval: election_timeout / 10,
        election_timeout,
        packet_bytes: draws.pick(&[128, 1024]),
        client_failover: false,
        isolation_check: true,
        ..Settings::DEFAULT
    };
    if draws.chance(50) {
        settings.compaction_batch = 20;
        settings.trailing_entries = 20;
        settings.backend_batch_interval = SECOND;
        settings.backend_sync_interval = SECOND;
        settings.wal_segment_bytes = 4096;
    }
    if draws.chance(50) {
        settings.eager_response_bytes = Limit::Random;
        settings.inline_value_bytes = Limit::Random;
    }
    settings
}
