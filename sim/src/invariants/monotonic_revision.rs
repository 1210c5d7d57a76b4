//! The revision in a member's responses does not decrease across restarts.

use std::collections::BTreeMap;

use crate::base::violation::{Invariant, Violation};
use crate::cluster::checker::{Check, Checker, ClientCall};
use crate::cluster::reply::Reply;
use crate::cluster::{Cluster, Name};

/// The newest revision that clients were shown, by member and boot.
#[derive(Debug, Default)]
pub(crate) struct MonotonicRevision {
    newest: BTreeMap<(usize, u64), i64>,
}

impl Checker for MonotonicRevision {
    /// A member never shows its clients an older state than before a restart (KV-22).
    fn on_client_reply(
        &mut self,
        cluster: &Cluster,
        member: usize,
        _: ClientCall,
        reply: &Reply,
    ) -> Check {
        let Some(revision) = reply.revision() else { return Ok(()) };
        let boot = cluster.hosts[member].boots;
        let earlier = self.newest.range((member, 0)..(member, boot)).next_back();
        let before = earlier.map_or(0, |(_, revision)| *revision);
        let newest = self.newest.entry((member, boot)).or_default();
        *newest = revision.max(*newest);
        if revision < before {
            let what = format!(
                "{} returns revision {revision} after a restart; expected at least {before}, \
                 which it returned earlier",
                Name(member)
            );
            return Violation::of(Invariant::RevisionMonotonicity, what);
        }
        Ok(())
    }
}
