//! One lasting fault, or none, under a steady load. `ctl status` must name it.

use super::load::add_small_requests;
use crate::base::time::{MILLI, SECOND};
use crate::plan::generator::draws::Draws;
use crate::plan::generator::parts::partition;
use crate::plan::{Actor, Direction, FaultKind, InFlight, LinkLatency, Plan, Settings, Target};

pub(crate) fn draw(draws: &mut Draws) -> Plan {
    let members = draws.pick(&[3, 3, 4, 5]);
    let election = draws.pick(&[200, 400, 1000]) * MILLI;
    let start = draws.span(8 * election, 9 * election);
    let mut plan = Plan::with_settings(Settings {
        members,
        clients: members,
        duration: start + 13 * election + SECOND,
        heartbeat_interval: election / draws.pick(&[5, 10]),
        election_timeout: election,
        jitter: draws.pick(&[0, 5]) * MILLI,
        rejecting_firewalls: draws.chance(50),
        client_failover: false,
        diagnosis_check: true,
        ..Settings::DEFAULT
    });
    let member = draws.member(members);
    let peer = member % members as u8 + 1;
    let target = Target::Member(member);
    let faults = [
        FaultKind::Crash(target),
        FaultKind::PowerLoss(target),
        FaultKind::Stop(target),
        FaultKind::Pause(target),
        FaultKind::Stall(target, Actor::Consensus),
        FaultKind::Stall(target, Actor::Wal),
        FaultKind::Stall(target, Actor::Applier),
        FaultKind::SlowDisk(target, draws.pick(&[130, 300, 1500])),
        FaultKind::LowDiskSpace(target),
        partition(target, Direction::Both),
        partition(target, Direction::In),
        partition(target, Direction::Out),
        FaultKind::Cut(vec![(member, peer)], InFlight::Drops),
        FaultKind::Cut(vec![(member, peer), (peer, member)], InFlight::Drops),
    ];
    // One further choice is a healthy cluster, and three are a slow link, which matters only if it
    // is the leader's.
    let choice = draws.below(faults.len() as u64 + 4) as usize;
    if let Some(fault) = faults.get(choice) {
        if matches!(fault, FaultKind::Stall(_, Actor::Wal | Actor::Applier)) {
            plan.settings.duration += 10 * SECOND;
        }
        plan.add_fault_at(start, plan.settings.duration - start, fault.clone());
    } else if choice > faults.len() {
        let latency = election * draws.pick(&[13, 20]) / 100;
        plan.latencies.push(LinkLatency { latency, links: vec![(member, peer), (peer, member)] });
    }
    add_small_requests(&mut plan, draws);
    plan
}
