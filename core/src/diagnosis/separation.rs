//! Recognizes views of separate clusters that have the same ID. Equal flags produce equal IDs.

use alloc::format;
use alloc::string::String;

use super::evidence::{Evidence, own};
use super::{Kind, Problem, Subject};
use crate::api::diagnosispb::{Observation, View};
use crate::types::NodeId;

/// Views are collected at different times, so a restart can look like a shorter overlap.
const MIN_OVERLAP_MS: u64 = 3000;

pub(super) fn problem(views: &[View], evidence: &Evidence<'_>) -> Option<Problem> {
    let mut pairs = views.iter().flat_map(|one| views.iter().map(move |other| (one, other)));
    let what = if let Some((view, _)) = pairs.find(|(one, other)| has_twin_in(one, other)) {
        format!("several processes have the member ID {}", NodeId(view.member_id))
    } else {
        views.iter().find_map(|view| other_leader(view, evidence))?
    };
    let text = format!(
        "The endpoints belong to separate clusters with the same ID: {what}. Members that first \
         start without --initial-cluster, or from copies of a directory, stay separate. Keep one \
         cluster, and add the other members to it with empty directories."
    );
    Some(Problem { kind: Kind::SeparateClusters, subject: Subject::Cluster, text })
}

/// Whether `other` shows a second process with the member ID of `view`.
fn has_twin_in(view: &View, other: &View) -> bool {
    let id = view.member_id;
    let theirs = other.observations.iter().find(|it| it.id == id);
    let Some((ours, theirs)) = own(view).zip(theirs) else { return false };
    if ours.process == 0 || theirs.process == 0 {
        // etcd identifies no process.
        let name = |view: &View| Some(view.members.iter().find(|it| it.id == id)?.name.clone());
        let names = name(view).zip(name(other));
        return other.member_id == id && names.is_some_and(|(one, other)| one != other);
    }
    ours.process != theirs.process && (other.member_id == id || have_overlapped(ours, theirs))
}

fn have_overlapped(one: &Observation, other: &Observation) -> bool {
    let started = |it: &Observation| it.age_ms.saturating_add(it.uptime_ms);
    started(one).min(started(other)).saturating_sub(one.age_ms.max(other.age_ms)) > MIN_OVERLAP_MS
}

/// Describes a view whose member and leader are both missing from the member list.
fn other_leader(view: &View, evidence: &Evidence<'_>) -> Option<String> {
    let leader = own(view)?.leader;
    let is_unlisted = |id| evidence.member(NodeId(id)).is_none();
    // A leader that has removed itself serves for a moment longer, but no longer lists itself.
    let lists_leader = view.members.iter().any(|member| member.id == leader);
    (lists_leader
        && is_unlisted(leader)
        && is_unlisted(view.member_id)
        && evidence.leader.is_some())
    .then(|| format!("member {} leads another one", NodeId(leader)))
}
