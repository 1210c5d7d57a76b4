//! The one fault of a plan with `diagnosis-check`: the true cause that the diagnosis must name.

use quorate_core::diagnosis::Kind;

use crate::base::time::{MILLI, Micros};
use crate::plan::{Actor, Fault, FaultKind, Plan, Settings, Target, Trigger};

#[derive(Debug)]
pub(crate) struct LastingFault {
    pub start: Micros,
    /// The faulty member, or both ends of the faulty link, counted from 0.
    pub members: Vec<usize>,
    /// The problems that describe it truthfully.
    pub kinds: &'static [Kind],
}

impl LastingFault {
    pub(crate) fn of(plan: &Plan) -> Option<Self> {
        let settings = &plan.settings;
        let (start, (members, kinds)) = match (&plan.faults[..], &plan.latencies[..]) {
            ([Fault { when: Trigger::At(start), lasts, what, .. }], [])
                if start.saturating_add(*lasts) >= settings.duration =>
            {
                (*start, classify(what, settings)?)
            }
            // Half of an election timeout is supported, and the load's queue may add a quarter.
            ([], [slow])
                if slow.latency.saturating_mul(slow.links.len() as u64)
                    > settings.election_timeout / 4 * 3 =>
            {
                (0, (ends(&slow.links)?, &[Kind::SlowLink][..]))
            }
            _ => return None,
        };
        let members = members.into_iter().map(|number| usize::from(number).checked_sub(1));
        Some(Self { start, members: members.collect::<Option<_>>()?, kinds })
    }
}

fn classify(fault: &FaultKind, settings: &Settings) -> Option<(Vec<u8>, &'static [Kind])> {
    use FaultKind::*;
    let slow_fsync = (settings.election_timeout / 8).max(125 * MILLI);
    let kinds: &[Kind] = match fault {
        Cut(links, _) => return Some((ends(links)?, &[Kind::Partition])),
        Crash(_) | PowerLoss(_) | Stop(_) | Pause(_) | Isolate { with: 0, .. } => {
            &[Kind::Unreachable]
        }
        Stall(_, Actor::Consensus) => &[Kind::Unreachable, Kind::Stalled],
        Stall(_, Actor::Wal | Actor::Applier) => &[Kind::HungDisk],
        LowDiskSpace(_) => &[Kind::FullDisk],
        SlowDisk(_, factor)
            if settings.fsync_latency.saturating_mul((*factor).into()) >= slow_fsync =>
        {
            &[Kind::SlowDisk, Kind::HungDisk]
        }
        _ => return None,
    };
    let Some(Target::Member(number)) = fault.target() else { return None };
    Some((vec![number], kinds))
}

/// Returns the ends of a link, given one or both of its directions.
fn ends(links: &[(u8, u8)]) -> Option<Vec<u8>> {
    let &(a, b) = links.first()?;
    links.iter().all(|link| [(a, b), (b, a)].contains(link)).then(|| vec![a, b])
}
