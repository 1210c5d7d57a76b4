//! Decides whether the cluster serves writes, and how many more failures it tolerates.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use super::evidence::Evidence;
use super::{Kind, Micros, Problem};
use crate::api::diagnosispb::View;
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

/// Whether the cluster serves writes, and why.
pub(super) struct Assessment {
    pub writes: Writes,
    pub summary: String,
    pub is_electing: bool,
}

/// Returns the sources of the views that know that they cannot serve writes.
pub(super) fn unable(evidence: &Evidence<'_>, views: &[View]) -> Vec<NodeId> {
    let is_unable = |id: &NodeId| {
        evidence.current.get(id).is_some_and(|own| !own.errors.is_empty())
            || is_isolated(evidence, *id)
    };
    evidence
        .ids()
        .filter(|id| views.iter().any(|it| it.member_id == id.0))
        .filter(is_unable)
        .collect()
}

/// Whether a member reaches neither a quorum nor another member that leads.
fn is_isolated(evidence: &Evidence<'_>, id: NodeId) -> bool {
    // etcd reports no links, and neither does a member that waits to join.
    let own = evidence.current.get(&id);
    own.is_some_and(|own| {
        let reaches_leader = own.link(NodeId(own.leader)).is_some_and(|link| link.is_up);
        let has_links = own.election_timeout_ms > 0 && own.errors.is_empty();
        has_links && !reaches_leader && evidence.reach(id) < evidence.quorum()
    })
}

/// Says what is certain about the `unable` members, and then what is unknown.
fn unknown(evidence: &Evidence<'_>, unable: &[NodeId], reason: &str) -> Assessment {
    let summary = if unable.is_empty() {
        format!("Whether the cluster serves writes is unknown: {reason}.")
    } else {
        let is_cut_off = unable.iter().all(|id| is_isolated(evidence, *id));
        let cause = if is_cut_off { " without a leader or a quorum" } else { "" };
        let names = evidence.names(unable);
        format!(
            "{names} cannot serve writes{cause}. Whether other members do is unknown: {reason}."
        )
    };
    Assessment { writes: Writes::Unknown, summary, is_electing: false }
}

fn unavailable(reason: &str) -> Assessment {
    let summary = format!("The cluster does not serve writes: {reason}.");
    Assessment { writes: Writes::Unavailable, summary, is_electing: false }
}

pub(super) fn assess(
    evidence: &Evidence<'_>,
    problems: &[Problem],
    unable: &[NodeId],
) -> Assessment {
    let unknown = |reason: &str| unknown(evidence, unable, reason);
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
        return Assessment { writes: Writes::Available { tolerance }, summary, is_electing: false };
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
    } else if able.clone().filter(may_follow).count() < quorum {
        if able.into_iter().any(|id| evidence.reach(id) >= quorum) {
            return Assessment { is_electing: true, ..unavailable("it is electing a leader") };
        }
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
