//! A data directory joins the cluster only after a quorum has recorded it.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::startup::{Incarnation, JoinReply};

use super::wording;
use crate::base::ids::{id, index_of};
use crate::base::violation::{Invariant, Violation};
use crate::cluster::checker::{Check, Checker};
use crate::cluster::{Cluster, Name, admission};

/// The members that recorded each data directory when it requested to join.
#[derive(Debug, Default)]
pub struct JoinQuorum {
    remembered: BTreeMap<Incarnation, BTreeSet<usize>>,
}

impl Checker for JoinQuorum {
    fn on_directory_accepted(
        &mut self,
        _: &Cluster,
        member: usize,
        directory: Incarnation,
    ) -> Check {
        self.remembered.entry(directory).or_default().insert(member);
        Ok(())
    }

    fn on_join(&mut self, cluster: &Cluster, member: usize) -> Check {
        let Some(newcomer) = admission::newcomer(cluster, member) else { return Ok(()) };
        let is_founder = member < cluster.plan.settings.members as usize;
        let directory = admission::introduce(cluster, member).map(|said| said.start.directory);
        let Some(process) = &cluster.hosts[member].process else { return Ok(()) };
        let others: Vec<usize> = newcomer.answers().map(|(other, _)| index_of(other)).collect();
        let remembered = directory.and_then(|directory| self.remembered.get(&directory));
        // An initial member that arrives after a peer has voted or followed a leader may have lost
        // its own earlier state.
        let is_late = |answer| matches!(answer, Some(JoinReply::Remembered { founder: false, .. }));
        let is_in_time = !newcomer.answers().any(|(_, answer)| is_late(answer));
        if !is_let_in(&others, remembered.unwrap_or(&BTreeSet::new()), is_founder, is_in_time) {
            let what = format!(
                "{} joins after {} recorded its data directory; expected a quorum (its peers are \
                 {})",
                Name(member),
                wording::members(remembered.into_iter().flatten().copied().map(id)),
                wording::members(others.into_iter().map(id))
            );
            return Violation::of(Invariant::JoinsByQuorum, what);
        }
        let has_joined =
            |answer| matches!(answer, Some(JoinReply::Remembered { joined: true, .. }));
        let founds = !newcomer.answers().any(|(_, answer)| has_joined(answer));
        if let Some(other) = others.iter().find(|it| founds && !process.tried.contains(it)) {
            let what = format!(
                "{} bootstraps the cluster before {} could respond",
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
fn is_let_in(
    others: &[usize],
    remembered: &BTreeSet<usize>,
    is_founder: bool,
    is_in_time: bool,
) -> bool {
    let by = others.iter().filter(|other| remembered.contains(other)).count();
    by + usize::from(is_founder && is_in_time) > (others.len() + usize::from(is_founder)) / 2
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_that_too_few_remember() {
        let by = |members: &[usize]| members.iter().copied().collect::<BTreeSet<usize>>();
        for (others, remembered, (is_founder, is_in_time), is_right) in [
            (&[1, 2][..], by(&[2]), (true, true), true),
            (&[1, 2], by(&[2]), (true, false), false),
            (&[1, 2, 3], by(&[1, 2]), (true, false), false), // Three of four are a quorum.
            (&[1, 2], by(&[]), (true, true), false),
            (&[], by(&[]), (true, true), true), // A cluster of one.
            (&[0, 1, 2], by(&[0, 2]), (false, false), true),
            (&[0, 1, 2], by(&[0, 4]), (false, true), false), // One is no longer a voter.
        ] {
            let is_let_in = is_let_in(others, &remembered, is_founder, is_in_time);
            assert_eq!(is_let_in, is_right, "{remembered:?}");
        }
    }
}
