//! Decides whether the cluster serves writes, and how many more failures it tolerates.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use super::evidence::Evidence;
use super::{Kind, Micros, Problem};
use crate::member::request_timeout;
use crate::store::alarm_name;
use crate::types::{NodeId, Ticks, duration};

/// The problems with which a member cannot help to commit a write.
const DISABLING: [Kind; 7] = [
    Kind::Stalled,
    Kind::NotServing,
    Kind::HungDisk,
    Kind::FullDisk,
    Kind::Snapshot,
    Kind::Lagging,
    Kind::Leaderless,
];

/// Whether the cluster serves writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Writes {
    /// It does, and still would if any `tolerance` members failed.
    Available {
        tolerance: usize,
    },
    Unavailable,
    /// Members about which there is no evidence could form a quorum.
    Unknown,
}

pub(super) fn assess(evidence: &Evidence<'_>, problems: &[Problem]) -> (Writes, String) {
    let unknown = |reason: &str| {
        (Writes::Unknown, format!("Whether the cluster serves writes is unknown: {reason}."))
    };
    let unavailable = |reason: &str| {
        (Writes::Unavailable, format!("The cluster does not serve writes: {reason}."))
    };
    if evidence.last.is_empty() {
        return unknown("no member has responded");
    } else if evidence.members.is_empty() {
        return unknown("no member has returned the member list");
    } else if problems.iter().any(|problem| problem.kind == Kind::SeparateClusters) {
        return unknown("the endpoints belong to separate clusters");
    }
    let is_able = |id: &NodeId| {
        let mut disabling = problems.iter().filter(|it| DISABLING.contains(&it.kind));
        !disabling.any(|it| it.subject.members().first() == Some(id))
    };
    let (able, quorum) = (evidence.voters().filter(is_able), evidence.quorum());
    let count = |number: usize, what: &str| {
        format!("{what} {number} of {} voters, and a quorum is {quorum}", evidence.voters().count())
    };
    let following = able.clone().filter(|id| follows_leader(evidence, *id)).count();
    let may_follow = |id: &NodeId| evidence.current.get(id).is_none_or(|it| it.leader != 0);
    if following >= quorum {
        if let Some(alarm) = evidence.alarms().first() {
            return unavailable(&format!("the {} alarm is active", alarm_name(alarm.alarm)));
        }
        let waits_for_log = |id: NodeId| {
            problems.iter().any(|it| it.kind == Kind::BlockedLog && it.subject.members() == [id])
                && evidence.current[&id].logs_writes
        };
        if able.clone().filter(|id| evidence.is_alive(*id)).all(waits_for_log) {
            return unavailable("every response waits for a blocked request log");
        }
        if let Some(wait) = excessive_commit_wait(evidence) {
            return unavailable(&format!("they time out, because a commit takes at least {wait}"));
        }
        let tolerance =
            tolerance(evidence, &Vec::from_iter(able.filter(|id| evidence.is_alive(*id))));
        let plural = if tolerance == 1 { "" } else { "s" };
        let summary =
            format!("The cluster serves writes, and tolerates {tolerance} more failure{plural}.");
        return (Writes::Available { tolerance }, summary);
    }
    // If a quorum is alive, the members that its leader cannot reach form no other.
    let is_cut_off = |id: &NodeId| {
        let leader = evidence.leader.map(|(_, leader)| leader);
        leader.is_some_and(|leader| evidence.is_up(leader, *id) == Some(false))
    };
    let alive = evidence.voters().filter(|id| evidence.is_alive(*id)).count();
    let usable = able.clone().filter(|id| alive < quorum || !is_cut_off(id)).count();
    if usable < quorum && able.clone().count() < evidence.voters().count() {
        unavailable(&count(usable, "entries can be persisted by"))
    } else if able.filter(may_follow).count() < quorum {
        unavailable(&count(alive, "there is no leader, with evidence of"))
    } else if alive < quorum {
        unknown(&count(alive, "there is evidence of only"))
    } else {
        unknown(&count(following, "a leader is known to reach"))
    }
}

fn excessive_commit_wait(evidence: &Evidence<'_>) -> Option<Micros> {
    let leader = evidence.current.get(&evidence.leader?.1)?;
    let election_timeout = Ticks::from_millis(leader.election_timeout_ms.min(u32::MAX.into()));
    let wait = Duration::from_millis(leader.commit_wait_ms);
    let is_excessive = wait > duration(request_timeout(election_timeout));
    is_excessive.then(|| Micros::from_millis(leader.commit_wait_ms))
}

fn follows_leader(evidence: &Evidence<'_>, id: NodeId) -> bool {
    let Some((term, leader)) = evidence.leader else { return false };
    let is_in_term = evidence.current.get(&id).is_none_or(|it| it.term <= term);
    is_in_term && (id == leader || evidence.is_up(leader, id) == Some(true))
}

/// Any `n` failures leave a possible leader if more than `n` voters reach `n` beyond a quorum.
fn tolerance(evidence: &Evidence<'_>, voters: &[NodeId]) -> usize {
    let reach =
        |a: &NodeId| voters.iter().filter(|b| evidence.is_up(*a, **b) != Some(false)).count();
    let survives =
        |n: &usize| voters.iter().filter(|id| reach(id) >= evidence.quorum() + n).count() > *n;
    (1..voters.len()).take_while(survives).count()
}
