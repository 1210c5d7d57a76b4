//! Faults of the connections between members.
//!
//! ```text
//!   one undialable member                for the whole run
//!   a dead peer URL                      listed before the working one, for the whole run
//!   DNS names that are published late    right after a start
//!   addresses that change                connections go silent, and the name does not resolve
//!   one-way connections                  for the rest of their lifetime
//! ```

use crate::base::time::MILLI;
use crate::plan::generator::draft::Draft;
use crate::plan::generator::draws::Draws;
use crate::plan::generator::parts::first;
use crate::plan::{FaultKind, Moment, Target, Who};

/// Adds the conditions that last for the whole run, and firewalls that reset connections.
pub(crate) fn make_unreliable(draft: &mut Draft, draws: &mut Draws) {
    let settings = &mut draft.plan.settings;
    settings.rejecting_firewalls = true;
    if draws.chance(30) {
        settings.undialable_member = draws.member(settings.members).into();
    }
    settings.dead_peer_urls = draws.chance(30).into();
}

pub(crate) fn disconnect(draft: &mut Draft, draws: &mut Draws) {
    let plan = &mut draft.plan;
    for _ in 0..draws.between(0, 4) {
        let target = Target::Member(draws.member(plan.settings.members));
        let at = draws.span(200 * MILLI, plan.settings.duration);
        let short = draws.millis(50, 500);
        let long = draws.millis(500, 5000);
        match draws.below(6) {
            0 => plan.add_fault_at(at, long, FaultKind::Undialable(target)),
            1 => plan.add_fault_at(at, long, FaultKind::AddressChange(target)),
            2 | 3 => plan.add_fault_at(at, short, FaultKind::OneWay(target)),
            _ => {
                let starts = first(Who::Anyone, Moment::Starts, at);
                plan.add_fault(starts, long, FaultKind::Undialable(Target::It));
                plan.add_fault_at(at, short, FaultKind::Crash(target));
            }
        }
    }
}

/// Floods a member with silent connections, and restarts a peer so that it must dial that member.
pub(crate) fn flood(draft: &mut Draft, draws: &mut Draws) {
    let plan = &mut draft.plan;
    let at = draws.span(500 * MILLI, plan.settings.duration);
    let member = draws.member(plan.settings.members);
    let peer = Target::Member(member % plan.settings.members as u8 + 1);
    plan.add_fault_at(at, MILLI, FaultKind::IdleConnections(Target::Member(member)));
    plan.add_fault_at(at + draws.millis(0, 500), draws.millis(50, 500), FaultKind::Crash(peer));
}
