//! True and false evidence of a dead leader, and followers that must not act on it.

use crate::base::time::{MILLI, Micros, SECOND};
use crate::plan::generator::draft::Draft;
use crate::plan::generator::draws::Draws;
use crate::plan::generator::parts::first;
use crate::plan::{
    Actor, FaultKind, Files, InFlight, MemberOp, Moment, Plan, Settings, Target, Who,
};

/// The downtime of a follower that loses data.
const RESTART: Micros = 50 * MILLI;
const KILL_LEADER: FaultKind = FaultKind::Crash(Target::Leader);

/// Kills leaders, and makes firewalls reject the links of live members.
pub(crate) fn kill_and_flap(draft: &mut Draft, draws: &mut Draws) {
    let plan = &mut draft.plan;
    for _ in 0..draws.between(1, 3) {
        let at = draws.span(0, plan.settings.duration);
        if draws.chance(33) {
            plan.add_fault_at(at, draws.millis(1, 1000), KILL_LEADER);
        } else {
            flap(plan, draws, at);
        }
    }
}

/// Repeatedly rejects a link of one member, which is often the leader. Outages may overlap.
fn flap(plan: &mut Plan, draws: &mut Draws, mut at: Micros) {
    let machines = plan.settings.machines() as u64;
    let member = draws.member(machines);
    for _ in 0..draws.between(2, 6) {
        let peer = (member - 1 + draws.member(machines - 1)) % machines as u8 + 1;
        let cut = FaultKind::Cut(vec![(member, peer), (peer, member)], InFlight::Drops);
        plan.add_fault_at(at, draws.millis(1, 250), cut);
        at += draws.millis(1, 600);
    }
}

/// Kills the leader while a follower must not campaign: it is a learner, repairs its WAL, or
/// fetches a lost backend. Members have up to three peer URLs.
pub(crate) fn kill_beside_a_degraded_follower(draft: &mut Draft, draws: &mut Draws) {
    let has_spare = draft.changes_membership();
    let settings = &mut draft.plan.settings;
    settings.dead_peer_urls = settings.dead_peer_urls.max(draws.below(3));
    let Settings { members, duration, election_timeout, .. } = *settings;
    let quarter = duration / 4 / MILLI * MILLI;
    if has_spare {
        let learner = Target::Member(members as u8 + 1);
        draft.plan.add_membership_change(quarter / 2, learner, MemberOp::AddLearner);
    }
    for at in [quarter, 2 * quarter, 3 * quarter] {
        let follower = Target::Member(draws.member(members));
        match draws.below(if has_spare { 4 } else { 2 }) {
            0 => kill_during_wal_repair(&mut draft.plan, at, follower),
            1 => kill_during_backend_recovery(draft, at, follower),
            _ => draft.plan.add_fault_at(at, election_timeout, KILL_LEADER),
        }
    }
}

fn kill_during_wal_repair(plan: &mut Plan, at: Micros, follower: Target) {
    // Only entries that have not reached the backend can be lost.
    let stall = FaultKind::Stall(follower, Actor::Storage);
    plan.add_fault_at(at.saturating_sub(SECOND), SECOND, stall);
    plan.add_fault_at(at, RESTART, FaultKind::Corrupt(follower, Files::WalSegments));
    // The next leader announces itself, and dies before it can resend the lost entries.
    plan.add_fault_at(at, RESTART, FaultKind::Crash(Target::All));
    let stall = FaultKind::Stall(Target::It, Actor::Consensus);
    for (moment, what) in [(Moment::Leads, stall), (Moment::Syncs, KILL_LEADER)] {
        let when = first(Who::Leader, moment, at + RESTART);
        plan.add_fault(when, plan.settings.election_timeout, what);
    }
}

fn kill_during_backend_recovery(draft: &mut Draft, at: Micros, follower: Target) {
    // With a complete WAL, the follower would rebuild its backend alone.
    draft.shorten_log(8, 8);
    let plan = &mut draft.plan;
    plan.add_fault_at(at, RESTART, FaultKind::LoseBackend(follower));
    plan.add_fault_at(at + RESTART + MILLI, SECOND, FaultKind::Stall(follower, Actor::Snapshotter));
    plan.add_fault_at(at + SECOND / 2, plan.settings.election_timeout, KILL_LEADER);
}
