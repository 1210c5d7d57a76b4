//! Faults while a snapshot is needed, sent or installed.

use crate::base::time::{MILLI, Micros, SECOND};
use crate::plan::generator::draft::Draft;
use crate::plan::generator::draws::Draws;
use crate::plan::generator::parts::{first, partition};
use crate::plan::{Actor, Direction, FaultKind, Moment, Target, Trigger, Who};

/// How long it takes to send two snapshots to a member.
const ROUND: Micros = 5 * SECOND;
/// How many steps it takes to replace a small store.
const REPLACEMENT_STEPS: u64 = 9;

/// A member receives a second snapshot before it has finished installing the first. These are the
/// plan's last faults.
///
/// ```text
///   a member is down until the leader has truncated the entries that it needs
///   it installs the leader's snapshot; its storage stalls, and the leader is partitioned
///   the next leader continues without it, truncates its log, and sends another snapshot
///   the member is killed, and must restart from what remains of the first snapshot
/// ```
/// Each step is common, but the whole sequence did not occur in 6,000 random runs.
pub(crate) fn send_a_second(draft: &mut Draft, draws: &mut Draws) {
    draft.takes_faults = false;
    let plan = &mut draft.plan;
    let mut at = draws.millis(300, 800);
    while at + ROUND < plan.settings.duration {
        let member = draws.member(plan.settings.members);
        let crash = FaultKind::Crash(Target::Member(member));
        let absence = draws.millis(800, 1500);
        let installs = first(Who::Member(member), Moment::Installs, at);
        plan.add_fault_at(at, absence, crash.clone());
        plan.add_fault(installs, 3 * SECOND, FaultKind::Stall(Target::It, Actor::Storage));
        plan.add_fault(installs, 3 * SECOND, partition(Target::Leader, Direction::Both));
        plan.add_fault_at(at + absence + draws.millis(1500, 3000), 300 * MILLI, crash);
        at += ROUND;
    }
}

/// Crashes after a step of replacing a backend with a snapshot. There are only a few such steps, so
/// faults with other triggers rarely hit one.
pub(crate) fn interrupt_a_replacement(draft: &mut Draft, draws: &mut Draws) {
    let nth = draws.between(1, REPLACEMENT_STEPS) as u32;
    let after = draws.millis(1000, 3000);
    let lasts = draws.millis(100, 1000);
    let when = Trigger::Nth { who: Who::Anyone, moment: Moment::Replaces, nth, after };
    let power_loss = FaultKind::PowerLoss(Target::It);
    let what = if draws.chance(70) { power_loss.clone() } else { FaultKind::Crash(Target::It) };
    draft.plan.add_fault(when, lasts, what);
    // What the next start reads need not be durable yet.
    if draws.chance(50) {
        draft.plan.add_fault(first(Who::Anyone, Moment::Opens, after), lasts, power_loss);
    }
}

/// Briefly partitions one leader after another. The old leader's uncommitted entries then overlap
/// the start of the new leader's truncated log.
///
/// ```text
///   old leader   7@2  8@2  9@2  10@2          partitioned: no other member gets these
///   new leader   7@2 [8@3] 9@3  10@3  11@3    its log is truncated through 8
///                     the old leader has a different entry 8, so it needs a snapshot
/// ```
pub(crate) fn overwrite_short_logs(draft: &mut Draft, draws: &mut Draws) {
    draft.shorten_log(2, 0);
    let plan = &mut draft.plan;
    // No follower can catch up under load if the log outgrows its retention during every snapshot.
    if !plan.settings.catchup_check {
        plan.settings.catch_up_bytes = 1;
    }
    let election = plan.settings.election_timeout;
    let mut at = SECOND;
    while at < plan.settings.duration {
        let lasts = draws.span(election, 3 * election);
        plan.add_fault_at(at, lasts, partition(Target::Leader, Direction::Both));
        at += lasts + draws.millis(300, 1000);
    }
}

/// Stalls the first member to receive a complete snapshot while it syncs the whole file, for up to
/// twelve election timeouts.
pub(crate) fn stall_at_the_last_chunk(draft: &mut Draft, draws: &mut Draws) {
    let when = first(Who::Anyone, Moment::ReceivesLastChunk, 0);
    let lasts = draws.between(1, 12) * draft.plan.settings.election_timeout;
    draft.plan.add_fault(when, lasts, FaultKind::Stall(Target::It, Actor::Snapshotter));
}

pub(crate) fn corrupt_chunks(draft: &mut Draft, draws: &mut Draws) {
    draft.plan.settings.corrupt_chunk_every = draws.pick(&[1, 1, 2, 5]);
    // Otherwise members would rarely need a snapshot.
    draft.shorten_log(4, 2);
}
