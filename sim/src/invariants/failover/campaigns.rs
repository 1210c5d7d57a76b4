//! Learners and members without a backend never campaign. Others do so once per election timeout,
//! except in a fast failover, which lasts until the next term or for one election timeout.
//!
//! `raft/votes.rs` checks members that have lost entries of their WAL.

use quorate_core::types::Term;
use quorate_core::wal::ReadDisk;

use crate::base::ids::id;
use crate::base::spec;
use crate::base::time::{Span, TICK};
use crate::base::violation::{Invariant, Violation};
use crate::base::wording;
use crate::cluster::checker::Check;
use crate::cluster::member_time::MemberTime;
use crate::cluster::raft_model::Turn;
use crate::cluster::{Cluster, Name};

/// The pre-vote requests of one process.
#[derive(Debug, Default)]
pub(crate) struct Campaigns {
    /// The term and start of its latest fast failover.
    failover: Option<(Term, MemberTime)>,
    /// Its latest request outside a fast failover.
    last: Option<MemberTime>,
}

impl Campaigns {
    pub(crate) fn begin_failover(&mut self, term: Term, now: MemberTime) {
        self.failover = Some((term, now));
    }

    pub(crate) fn excuse_next(&mut self) {
        self.last = None;
    }

    /// The election timer may restart or wait, because the member votes.
    pub(crate) fn extend_failover(&mut self, now: MemberTime) {
        self.failover = self.failover.map(|(term, _)| (term, now));
    }

    pub(crate) fn check(
        &mut self,
        cluster: &Cluster,
        member: usize,
        turn: &Turn,
        has_campaigned: bool,
    ) -> Check {
        let (now, timeout) = (cluster.time_of(member), cluster.election_timeout().0 * TICK);
        self.failover
            .take_if(|(term, at)| *term < turn.after.term || now.usable_since(*at) > timeout);
        if !cluster.raft_model.has_durable_term(member) {
            self.extend_failover(now);
        }
        if !has_campaigned {
            return Ok(());
        }
        check_eligible(cluster, member)?;
        if self.failover.is_none()
            && let Some(last) = self.last.replace(now)
            && now.usable_since(last) < timeout
        {
            let what = format!(
                "{} requests pre-votes twice in {}, outside a fast failover; expected at least \
                 the election timeout of {} between them",
                Name(member),
                Span(now.usable_since(last)),
                Span(timeout)
            );
            return Violation::of(Invariant::ElectionTiming, what);
        }
        Ok(())
    }
}

fn check_eligible(cluster: &Cluster, member: usize) -> Check {
    let (host, voters) = (&cluster.hosts[member], cluster.raft_model.configuration_of(member));
    let name = Name(member);
    // A member may campaign until its removal is committed (thesis §4.2.2).
    if !spec::is_voter(voters, id(member)) && !host.removal_requested {
        let what = format!(
            "{name} requests pre-votes; expected only {} to campaign",
            wording::voters(voters)
        );
        return Violation::of(Invariant::Membership, what);
    }
    let Ok(snapshots) = host.data.snapshots.list();
    if host.backend_lost && !snapshots.iter().any(|name| name.ends_with(".snap")) {
        let what = format!(
            "{name} requests pre-votes; expected it to fetch a snapshot first, because it has \
             lost its backend"
        );
        return Violation::of(Invariant::LeaderKeepsUp, what);
    }
    Ok(())
}
