//! Gives the leader reasons to transfer leadership, and near misses (MA-12).
//!
//! ```text
//!   first, one of   ==  ===  ==  ===    short spells of slow fsyncs: the leader stays
//!                   ================    all disks are slow, or the leader's only a little: it stays
//!   then            ================    only the leader's disk is slow: it transfers
//!   sometimes       ================    the next leader's too: it stays, within the minute
//! ```

use super::load::add_small_requests;
use crate::base::time::{MILLI, Micros, SECOND};
use crate::plan::generator::draws::Draws;
use crate::plan::{FaultKind, Plan, Settings, Target};

/// Long enough for a transfer.
const EPISODE: Micros = 7 * SECOND;

pub(crate) fn draw(draws: &mut Draws) -> Plan {
    let election_timeout = draws.pick(&[500, 1000]) * MILLI;
    let mut plan = Plan::with_settings(Settings {
        members: draws.pick(&[3, 3, 3, 5]),
        clients: 2,
        wal_segment_bytes: 256 << 10,
        election_timeout,
        ..Settings::DEFAULT
    });
    let mut at = 5 * election_timeout / 2;
    let end = at + EPISODE;
    match draws.below(6) {
        0 => at = slow_down(&mut plan, Target::All, 50, at, EPISODE),
        1 => at = slow_down(&mut plan, Target::Leader, 20, at, EPISODE),
        2 => {
            slow_down(&mut plan, Target::All, 20, at, EPISODE);
            at = slow_down(&mut plan, Target::Leader, 50, at, EPISODE);
        }
        _ => {
            while at < end {
                at = slow_down(&mut plan, Target::Leader, 50, at, draws.millis(800, 4500));
            }
        }
    }
    for _ in 0..draws.pick(&[1, 1, 2]) {
        at = slow_down(&mut plan, Target::Leader, 50, at, EPISODE);
    }
    plan.settings.duration = at;
    add_small_requests(&mut plan, draws);
    plan
}

/// Makes fsyncs take at least a percentage of the election timeout. Returns when the disk has been
/// fast again for a while.
fn slow_down(plan: &mut Plan, target: Target, percent: u64, at: Micros, lasts: Micros) -> Micros {
    let factor = plan.settings.election_timeout / plan.settings.fsync_latency * percent / 100;
    plan.add_fault_at(at, lasts, FaultKind::SlowDisk(target, factor as u32));
    at + lasts + SECOND / 2
}
