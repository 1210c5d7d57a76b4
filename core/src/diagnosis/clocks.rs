//! Finds members whose wall clocks differ.
//!
//! A delayed observation makes its sender's clock look late, never early. So only a lead is
//! evidence, and the member whose clock is behind is the one that sees it.

use alloc::format;
use alloc::vec::Vec;

use super::evidence::Evidence;
use super::{Kind, Micros, Problem, Subject};
use crate::types::NodeId;

/// The difference that etcd tolerates.
pub const MAX_CLOCK_OFFSET_MS: u64 = 1000;

pub(super) fn problems(evidence: &Evidence<'_>) -> Vec<Problem> {
    let lead = |id, over| evidence.link(over, id).map_or(0, |link| link.clock_lead_ms);
    let offset = |a, b| lead(a, b).max(lead(b, a));
    let differing =
        |id| evidence.ids().filter(move |other| offset(id, *other) > MAX_CLOCK_OFFSET_MS);
    // The member that differs from the most others explains all of its pairs.
    let mut ids = Vec::from_iter(evidence.ids());
    ids.sort_by_key(|id| core::cmp::Reverse(differing(*id).count()));
    let (mut problems, mut explained) = (Vec::new(), Vec::<NodeId>::new());
    for id in ids {
        let others = Vec::from_iter(differing(id).filter(|other| !explained.contains(other)));
        let Some(smallest) = others.iter().map(|other| offset(id, *other)).min() else { continue };
        let text = format!(
            "The clock of {} differs from that of {} by at least {}; synchronize them, because \
             tokens, certificates and the times of backups depend on them.",
            evidence.name(id),
            evidence.names(&others),
            Micros::from_millis(smallest)
        );
        let is_quorum =
            evidence.voters().filter(|it| others.contains(it)).count() >= evidence.quorum();
        let subject = if is_quorum { Subject::Member(id) } else { Subject::Links(id, others) };
        problems.push(Problem { kind: Kind::Clock, subject, text });
        explained.push(id);
    }
    problems
}
