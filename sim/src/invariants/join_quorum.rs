//! A data directory joins the cluster only after a quorum has recorded it, and bootstraps it only
//! after all initial members have.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::startup::{Incarnation, JoinReply};

use crate::base::ids::{id, index_of};
use crate::base::violation::{Invariant, Violation};
use crate::base::wording;
use crate::cluster::checker::{Check, Checker};
use crate::cluster::{Cluster, Name, admission};

/// The members that recorded each data directory when it requested to join.
#[derive(Debug, Default)]
pub(crate) struct JoinQuorum {
    recorded_by: BTreeMap<Incarnation, BTreeSet<usize>>,
}

impl Checker for JoinQuorum {
    fn on_directory_accepted(
        &mut self,
        _: &Cluster,
        member: usize,
        directory: Incarnation,
    ) -> Check {
        self.recorded_by.entry(directory).or_default().insert(member);
        Ok(())
    }

    fn on_join(&mut self, cluster: &Cluster, member: usize) -> Check {
        let Some(newcomer) = admission::newcomer(cluster, member) else { return Ok(()) };
        let is_initial = member < cluster.plan.settings.members as usize;
        let directory = admission::introduce(cluster, member).map(|intro| intro.start.directory);
        let Some(process) = &cluster.hosts[member].process else { return Ok(()) };
        let others: Vec<usize> = newcomer.answers().map(|(other, _)| index_of(other)).collect();
        let recorded_by = directory.and_then(|directory| self.recorded_by.get(&directory));
        // An initial member that arrives after a peer has voted or followed a leader may have lost
        // its own earlier state.
        let is_late = |reply| matches!(reply, Some(JoinReply::Remembered { founder: false, .. }));
        let is_in_time = !newcomer.answers().any(|(_, reply)| is_late(reply));
        if !has_quorum(&others, recorded_by.unwrap_or(&BTreeSet::new()), is_initial, is_in_time) {
            let what = format!(
                "{} joins after {} recorded its data directory; expected a quorum (its peers are \
                 {})",
                Name(member),
                wording::members(recorded_by.into_iter().flatten().copied().map(id)),
                wording::members(others.into_iter().map(id))
            );
            return Violation::of(Invariant::JoinsByQuorum, what);
        }
        let has_joined = |reply| matches!(reply, Some(JoinReply::Remembered { joined: true, .. }));
        let bootstraps = !newcomer.answers().any(|(_, reply)| has_joined(reply));
        let has_recorded = |other: &usize| recorded_by.is_some_and(|by| by.contains(other));
        let is_missing = |other: &&usize| !process.tried.contains(other) || !has_recorded(other);
        if let Some(other) = others.iter().find(is_missing).filter(|_| bootstraps) {
            let what = format!(
                "{} bootstraps the cluster before {} has responded",
                Name(member),
                Name(*other)
            );
            return Violation::of(Invariant::JoinsByQuorum, what);
        }
        Ok(())
    }
}

/// Whether a quorum has recorded a joining directory. For an initial member, `others` are the other
/// initial members, and it is part of the quorum itself if it arrived in time. For an added member,
/// they are the cluster's voters.
fn has_quorum(
    others: &[usize],
    recorded_by: &BTreeSet<usize>,
    is_initial: bool,
    is_in_time: bool,
) -> bool {
    let by = others.iter().filter(|other| recorded_by.contains(other)).count();
    by + usize::from(is_initial && is_in_time) > (others.len() + usize::from(is_initial)) / 2
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn joining_requires_a_quorum() {
        let by = |members: &[usize]| members.iter().copied().collect::<BTreeSet<usize>>();
        for (others, recorded_by, (is_initial, is_in_time), expected) in [
            (&[1, 2][..], by(&[2]), (true, true), true),
            (&[1, 2], by(&[2]), (true, false), false),
            (&[1, 2, 3], by(&[1, 2]), (true, false), false), // Three of four are a quorum.
            (&[1, 2], by(&[]), (true, true), false),
            (&[], by(&[]), (true, true), true), // A cluster of one.
            (&[0, 1, 2], by(&[0, 2]), (false, false), true),
            (&[0, 1, 2], by(&[0, 4]), (false, true), false), // One is no longer a voter.
        ] {
            let admitted = has_quorum(others, &recorded_by, is_initial, is_in_time);
            assert_eq!(admitted, expected, "{recorded_by:?}");
        }
    }
}
