//! The kinds of schedule. Their times are for the usual pace.

use super::generator::{BUSY, Draft};
use super::{Aim, CALM_DURATION, FaultKind, RequestKind};
use crate::stage::Stage;

/// Any this many consecutive seeds have all the themes of a stage.
pub(crate) const CYCLE: u64 = 20;
pub(super) const CALM_SLOT: u64 = 1;
/// The calm run has no requests before this time, or for this long before its end.
const CALM_MARGIN: u64 = 1000;
const CRASH_NOW: FaultKind = FaultKind::Crash { after: 0, confirms: 0 };

pub(super) fn select(stage: Stage, seed: u64) -> fn(&mut Draft) {
    let (has_disks, has_changes) = (stage >= Stage::Persistence, stage == Stage::Membership);
    match seed % CYCLE {
        CALM_SLOT => calm,
        12 if has_changes => unfinished_removal,
        2 | 3 | 12 => short_terms,
        13 if has_changes => truncated_configuration,
        13 => long_stale_logs,
        5 if stage >= Stage::KeyValue => stale_leaders,
        15 if stage >= Stage::Snapshots => laggard,
        15 => late_candidate,
        4 | 5 | 14 => rival_candidates,
        6 => bad_network,
        16 => held_links,
        7 if has_disks => power_cuts,
        17 if has_disks => stalled_disks,
        0 if has_disks => torn_writes,
        8 => laggard,
        17 | 18 => returning_leader,
        10 if has_changes => simultaneous_changes,
        10 if stage > Stage::Elections => conflicting_survivors,
        9 | 19 if has_changes => interrupted_changes,
        9 => stale_leaders,
        19 if stage == Stage::KeyValue => stale_leaders,
        19 if has_disks => power_cuts,
        _ => mixed,
    }
}

fn calm(draft: &mut Draft) {
    let has_long_log = draft.plan.stage == Stage::Snapshots;
    let count = if has_long_log { 200 } else { 40 };
    for position in 0..count {
        draft.request(CALM_MARGIN + position * (CALM_DURATION - 2 * CALM_MARGIN) / count);
    }
    // This shows whether the small disks really have everything.
    if has_long_log {
        draft.fault(CALM_DURATION + 10, 1..=1, Aim::AnyNode, FaultKind::CrashAll);
    }
}

/// Each new leader is cut off with entries that no majority has, as in Figures 7 and 8.
fn short_terms(draft: &mut Draft) {
    let start = draft.pick(&[0, 0, 600]);
    for position in 0..draft.draw(2..=7) {
        let (with_minority, requests) = (draft.happens(60), draft.pick(&[0, 1, 1, 1, 1, 3]));
        let (aim, lingers) = (
            draft.pick(&[Aim::Wins, Aim::Wins, Aim::Wins, Aim::Commits]),
            draft.pick(&[0, 60, 60, 60]),
        );
        let at = start + draft.pick(&[100, 300]) * position;
        draft.fault(at, 700..=900, aim, FaultKind::Depose { with_minority, requests, lingers });
    }
    draft.throughout(50, FaultKind::OldMessages);
    draft.throughout(30, FaultKind::FormerLeadersFirst);
    let bursts = draft.pick(&[0, 0, 3, 8]);
    draft.requests(bursts);
}

/// A deposed leader with the longest log returns just as its successor commits and disappears.
fn long_stale_logs(draft: &mut Draft) {
    for at in [0, 900, 1800] {
        let with_minority = draft.happens(70);
        draft.fault(
            at,
            700..=900,
            Aim::Wins,
            FaultKind::Depose { with_minority, requests: 6, lingers: 120 },
        );
        draft.fault(
            at + 150,
            700..=900,
            Aim::Commits,
            FaultKind::Depose { with_minority: false, requests: 0, lingers: 0 },
        );
    }
    draft.throughout(80, FaultKind::OldMessages);
    draft.throughout(70, FaultKind::FormerLeadersFirst);
    (5..40).for_each(|position| draft.request(60 * position));
}

/// Two candidates of one term ask the same voters, which may crash in between.
fn rival_candidates(draft: &mut Draft) {
    for round in 0..4 {
        let at = 700 * round;
        if round > 0 {
            draft.fault(at, 310..=350, Aim::Leader, FaultKind::Isolate { with_minority: false });
        }
        let kind = draft.pick(&[
            FaultKind::Hide,
            FaultKind::Hide,
            FaultKind::Isolate { with_minority: true },
        ]);
        draft.fault(at, 300..=600, Aim::Campaigns, kind);
        let confirms = draft.pick(&[0, 9, 9]);
        draft.fault(at, 1..=30, Aim::Votes, FaultKind::Crash { after: 8, confirms });
    }
    draft.throughout(30, FaultKind::CloseTimers);
    draft.throughout(50, FaultKind::Duplicates);
    draft.throughout(50, FaultKind::OldMessages);
    draft.requests(2);
}

/// A candidate still waits for its votes when its rival has won, and the voters have moved on.
fn late_candidate(draft: &mut Draft) {
    draft.plan.nodes = 3;
    let late =
        draft.fault(0, 800..=800, Aim::Campaigns, FaultKind::Isolate { with_minority: false });
    draft.after(late, 0, 800..=800, FaultKind::StallTimers);
    draft.after(late, 750, 0..=0, FaultKind::Replay);
    // Without disks, the rival is only cut off.
    if draft.fault(0, 1..=20, Aim::Wins, CRASH_NOW).is_none() {
        draft.fault(0, 300..=400, Aim::Wins, FaultKind::DropOutgoing);
    }
    let crash = draft.fault(330, 1..=20, Aim::IsBetweenWrites, CRASH_NOW);
    draft.after(crash, 25, 0..=0, FaultKind::Replay);
}

/// The only majority is a node with a longer log, and one with a later entry.
fn conflicting_survivors(draft: &mut Draft) {
    draft.plan.nodes = 3;
    draft.plan.loses_leader = true;
    let depose = FaultKind::Depose { with_minority: false, requests: 4, lingers: 25 };
    draft.fault(0, 700..=900, Aim::Wins, depose);
    draft.fault(0, 0..=0, Aim::Wins, FaultKind::Write);
}

fn bad_network(draft: &mut Draft) {
    let (percent, max) = (draft.pick(&[10, 30]), draft.pick(&[20, 100, 400]));
    draft.throughout(60, FaultKind::Loss { percent });
    draft.throughout(80, FaultKind::Delay { max });
    draft.throughout(60, FaultKind::Duplicates);
    draft.throughout(60, FaultKind::OldMessages);
    draft.throughout(60, FaultKind::LostReplies);
    (0..3).for_each(|_| any_partition(draft));
    draft.requests(15);
}

fn power_cuts(draft: &mut Draft) {
    draft.throughout(80, FaultKind::SlowDisks);
    for round in 0..3 {
        let at = 800 * round + draft.draw(0..=500);
        let (aim, kind) = draft.pick(&[
            (Aim::Commits, FaultKind::CrashAll),
            (Aim::Commits, FaultKind::Crash { after: 0, confirms: 0 }),
            (Aim::SendsBeforeDisk, FaultKind::Crash { after: 15, confirms: 0 }),
        ]);
        draft.fault(at, 1..=100, aim, kind);
        // A new leader does not know yet what is committed.
        draft.fault(at, 0..=0, Aim::Wins, FaultKind::Read);
    }
    // With one node missing, each other one is needed for a majority.
    if draft.happens(60) {
        draft.fault(500, 1500..=2000, Aim::Follower, FaultKind::Isolate { with_minority: true });
    }
    draft.requests(15);
}

/// A node falls behind, and must catch up while the others compact their logs.
fn laggard(draft: &mut Draft) {
    for at in [400, 1500] {
        let kind = draft.pick(&[
            FaultKind::Isolate { with_minority: false },
            FaultKind::Crash { after: 0, confirms: 0 },
        ]);
        let aim = draft.pick(&[Aim::Follower, Aim::Leader]);
        draft.fault(at, 600..=1000, aim, kind);
        if draft.plan.stage >= Stage::Snapshots {
            let (at, confirms) = (draft.draw(500..=2000), draft.pick(&[0, 1, 1, 2]));
            draft.fault(at, 1..=100, Aim::Compacts, FaultKind::Crash { after: 4, confirms });
        }
    }
    any_partition(draft);
    draft.throughout(60, FaultKind::OldMessages);
    draft.throughout(30, FaultKind::LostReplies);
    draft.requests(15);
}

/// A leader that is cut off or paused still gets requests, long after another has been elected.
/// It also gets responses from the time when it did lead.
fn stale_leaders(draft: &mut Draft) {
    for at in [500, 1600] {
        draft.fault(at - 40, 0..=0, Aim::Follower, FaultKind::Read);
        let with_minority = draft.happens(50);
        let isolate = FaultKind::Isolate { with_minority };
        let cut = if draft.happens(40) && draft.plan.stage >= Stage::KeyValue {
            let read = draft.fault(at, 0..=0, Aim::Leader, FaultKind::Read);
            draft.after(read, 5, 600..=800, FaultKind::HoldAll)
        } else {
            let aim = draft.pick(&[Aim::Leader, Aim::Commits]);
            draft.fault(at, 700..=1000, aim, isolate)
        };
        if draft.happens(50) {
            draft.after(cut, 0, 450..=600, FaultKind::Pause);
        }
        let read = draft.fault(at, 0..=0, Aim::Wins, FaultKind::Read);
        draft.after(read, 10, 0..=0, FaultKind::Write);
        let read = draft.fault(at, 0..=0, Aim::IsOutdated, FaultKind::Read);
        draft.after(read, 1, 0..=0, FaultKind::Replay);
    }
    draft.throughout(50, FaultKind::Duplicates);
    draft.requests(14);
}

/// A deposed leader loses entries that a follower had acknowledged, leads again, and gets those
/// acknowledgments once more.
fn returning_leader(draft: &mut Draft) {
    draft.plan.nodes = 5;
    let depose = FaultKind::Depose { with_minority: true, requests: 5, lingers: 30 };
    let first = draft.fault(0, 700..=900, Aim::Wins, depose);
    draft.fault(0, 0..=0, Aim::Wins, FaultKind::Write);
    draft.fault(0, 1..=20, Aim::Truncates, FaultKind::Crash { after: 20, confirms: 9 });
    draft.after(first, 500, 900..=900, FaultKind::Favor);
    let write = draft.fault(600, 0..=0, Aim::Wins, FaultKind::Write);
    draft.after(write, 0, 0..=0, FaultKind::Replay);
    draft.after(write, 0, 100..=200, FaultKind::Hide);
    let depose = FaultKind::Depose { with_minority: false, requests: 0, lingers: 30 };
    draft.fault(700, 700..=900, Aim::Commits, depose);
}

/// Single links deliver nothing for longer than an election takes, and then everything at once.
fn held_links(draft: &mut Draft) {
    for _ in 0..draft.draw(4..=7) {
        let (at, aim, is_incoming) = (draft.draw(BUSY), any_aim(draft), draft.happens(50));
        let hold = FaultKind::HoldLink { is_incoming };
        let kind = draft.pick(&[hold, hold, FaultKind::HoldAll, FaultKind::Pause]);
        draft.fault(at, 100..=1200, aim, kind);
    }
    any_partition(draft);
    draft.requests(14);
}

/// A candidate and a leader have a bare majority, and crash if they go on without their own disk.
fn stalled_disks(draft: &mut Draft) {
    draft.plan.nodes = draft.pick(&[3, 3, 5]);
    let hide = draft.fault(0, 60..=60, Aim::Campaigns, FaultKind::Hide);
    draft.after(hide, 0, 25..=25, FaultKind::StallDisk);
    draft.fault(0, 1..=20, Aim::ActsBeforeDisk, CRASH_NOW);
    for at in [600, 1200] {
        let aim = draft.pick(&[Aim::Leader, Aim::Leader, Aim::Follower]);
        let hide = draft.fault(at, 120..=120, aim, FaultKind::Hide);
        draft.after(hide, 0, 100..=100, FaultKind::StallDisk);
        draft.fault(at, 0..=0, Aim::Leader, FaultKind::Write);
        draft.fault(at, 1..=20, Aim::ActsBeforeDisk, CRASH_NOW);
    }
    draft.request(400);
}

/// Nodes crash between two writes, at as many different places in the program as possible.
fn torn_writes(draft: &mut Draft) {
    for at in [0, 500, 800, 1100, 1400] {
        draft.fault(at, 1..=20, Aim::IsBetweenWrites, CRASH_NOW);
    }
    let depose = FaultKind::Depose { with_minority: false, requests: 2, lingers: 300 };
    draft.fault(900, 700..=900, Aim::Leader, depose);
    draft.throughout(100, FaultKind::OldMessages);
    draft.requests(10);
}

/// Two leaders each begin a membership change that the other does not know of.
fn interrupted_changes(draft: &mut Draft) {
    // Removed nodes are stopped at whole seconds, and the first leader needs the time to return.
    let (at, is_leader) = (draft.draw(800..=950), draft.happens(70));
    let depose = FaultKind::Depose { with_minority: true, requests: 0, lingers: 0 };
    draft.plan.nodes = 4;
    draft.request(400);
    draft.add_request(at, RequestKind::Add);
    let first = draft.fault(at, 700..=900, Aim::ChangesMembers, depose);
    draft.after(first, 0, 700..=700, FaultKind::PostponeChange);
    draft.add_request(at + 50, RequestKind::Remove { is_leader });
    draft.fault(at, 700..=900, Aim::Wins, depose);
}

/// A leader gets two changes at once. It and the new node are a majority only after both.
fn simultaneous_changes(draft: &mut Draft) {
    draft.plan.nodes = 3;
    draft.request(400);
    draft.add_request(600, RequestKind::Add);
    draft.add_request(600, RequestKind::Remove { is_leader: false });
    let depose = FaultKind::Depose { with_minority: true, requests: 0, lingers: 60 };
    draft.fault(600, 700..=900, Aim::Leader, depose);
}

/// All nodes get the entry that removes the leader, but only one follower gets the next entry.
fn unfinished_removal(draft: &mut Draft) {
    draft.plan.nodes = 4;
    draft.request(400);
    draft.add_request(600, RequestKind::Remove { is_leader: true });
    let drop = draft.fault(600, 20..=20, Aim::ChangesMembers, FaultKind::DropIncoming);
    let depose = FaultKind::Depose { with_minority: true, requests: 1, lingers: 60 };
    draft.after(drop, 20, 700..=900, depose);
    draft.add_request(1500, RequestKind::Add);
}

/// A deposed leader loses its configuration entry, and is cut off while the others make another change.
fn truncated_configuration(draft: &mut Draft) {
    draft.plan.nodes = 4;
    draft.request(400);
    let mut changes = [RequestKind::Remove { is_leader: false }, RequestKind::Add];
    if draft.happens(25) {
        changes.reverse();
    }
    draft.add_request(600, changes[0]);
    let depose = FaultKind::Depose { with_minority: false, requests: 0, lingers: 30 };
    let deposed = draft.fault(600, 700..=900, Aim::ChangesMembers, depose);
    draft.after(deposed, 0, 1400..=1400, FaultKind::PostponeChange);
    draft.fault(600, 0..=0, Aim::Wins, FaultKind::Write);
    draft.fault(600, 900..=1000, Aim::Truncates, FaultKind::Isolate { with_minority: true });
    draft.add_request(1100, changes[1]);
    (12..18).for_each(|position| draft.request(100 * position));
}

fn mixed(draft: &mut Draft) {
    for _ in 0..draft.draw(4..=9) {
        let (at, percent, max) = (draft.draw(BUSY), draft.draw(5..=50), draft.draw(10..=300));
        let (aim, after, confirms) = (any_aim(draft), draft.pick(&[0, 5]), draft.draw(0..=2));
        let condition = draft.pick(&[
            FaultKind::Loss { percent },
            FaultKind::Delay { max },
            FaultKind::Duplicates,
            FaultKind::OldMessages,
            FaultKind::SlowDisks,
            FaultKind::CloseTimers,
            FaultKind::LostReplies,
        ]);
        match draft.draw(0..=9) {
            0..5 => any_partition(draft),
            5..7 => _ = draft.fault(at, 1..=600, aim, FaultKind::Crash { after, confirms }),
            _ => _ = draft.fault(at, 300..=1500, Aim::AnyNode, condition),
        }
    }
    draft.requests(12);
}

fn any_aim(draft: &mut Draft) -> Aim {
    draft.pick(&[
        Aim::AnyNode,
        Aim::Leader,
        Aim::Leader,
        Aim::Campaigns,
        Aim::Wins,
        Aim::Commits,
        Aim::Commits,
    ])
}

fn any_partition(draft: &mut Draft) {
    let (at, aim, with_minority) = (draft.draw(BUSY), any_aim(draft), draft.happens(50));
    let kind = draft.pick(&[
        FaultKind::Isolate { with_minority },
        FaultKind::Isolate { with_minority },
        FaultKind::Depose { with_minority, requests: 2, lingers: 0 },
        FaultKind::Hide,
        FaultKind::DropIncoming,
        FaultKind::DropOutgoing,
        FaultKind::Pause,
    ]);
    draft.fault(at, 200..=800, aim, kind);
}
