//! A leader answers lease requests promptly, after applying all that was committed when they
//! arrived.

use std::collections::BTreeMap;

use quorate_core::actors::Round;
use quorate_core::request::Answer;
use quorate_core::types::RequestId;

use crate::base::ids::id;
use crate::base::time::{Micros, SECOND};
use crate::base::violation::{Invariant, Violation};
use crate::cluster::checker::{Check, Checker};
use crate::cluster::raft_model::Turn;
use crate::cluster::{Cluster, Name};

/// How long a request may wait at a leader that has nothing left to apply.
const LIMIT: Micros = 2 * SECOND;

/// The current leaders, by member and boot count: a crash ends a leadership without an event.
#[derive(Debug, Default)]
pub struct LeaseRequests {
    leaders: BTreeMap<(usize, u64), Leadership>,
}

#[derive(Debug)]
struct Leadership {
    elected: Micros,
    /// When the leader last had unapplied entries. A response may wait for a lease's revocation.
    last_busy: Micros,
    /// When it last handled a tick. A paused process sees a request only after it resumes.
    last_tick: Micros,
}

impl Checker for LeaseRequests {
    fn on_answers(
        &mut self,
        cluster: &Cluster,
        member: usize,
        answers: &[(RequestId, Answer)],
    ) -> Check {
        let host = &cluster.hosts[member];
        let Some(leader) = self.leaders.get(&(member, host.boots)) else { return Ok(()) };
        for (id, _) in answers.iter().filter(|(_, answer)| matches!(answer, Answer::Lease(_))) {
            let Some(&(arrived, committed)) = cluster.ledger.lease_requests.get(id) else {
                continue;
            };
            let applied = host.view().map_or(0, |view| view.applied.0);
            if leader.elected < arrived && applied < committed {
                let what = format!(
                    "{} answers {id} at entry {applied}, although {committed} was already committed",
                    Name(member)
                );
                return Violation::of(Invariant::AnswersHold, what);
            }
        }
        Ok(())
    }

    fn on_outputs(&mut self, cluster: &Cluster, member: usize, turn: &Turn, _: &Round) -> Check {
        let process = (member, cluster.hosts[member].boots);
        if turn.was_elected() {
            let now = cluster.now;
            self.leaders
                .insert(process, Leadership { elected: now, last_busy: now, last_tick: now });
        } else if turn.changed_role() {
            self.leaders.remove(&process);
        }
        Ok(())
    }

    fn on_round(
        &mut self,
        cluster: &Cluster,
        member: usize,
        turn: &Turn,
        _: &Round,
        ticked: bool,
    ) -> Check {
        let boots = cluster.hosts[member].boots;
        let Some(leader) = self.leaders.get_mut(&(member, boots)).filter(|_| ticked) else {
            return Ok(());
        };
        if turn.after.applied < turn.after.last.index {
            leader.last_busy = cluster.now;
        }
        let previous_tick = std::mem::replace(&mut leader.last_tick, cluster.now);
        if let Some((id, &(arrived, _))) = cluster.ledger.oldest_lease_request(id(member), boots)
            && arrived < previous_tick
            && cluster.now - arrived.max(leader.last_busy) > LIMIT
        {
            let what = format!("leader {} has not answered {id} since {arrived} us", Name(member));
            return Violation::of(Invariant::Promptness, what);
        }
        Ok(())
    }
}
