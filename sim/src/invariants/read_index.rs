//! A linearizable read sees all that was committed when it arrived, and a quorum confirmed the
//! leader.
//!
//! Clients rarely notice a stale read index, so each one is checked when it is granted. A violation
//! is reported only when the run ends, because the history checker explains it better.

use quorate_core::member::Round;
use quorate_core::raft::Envelope;
use quorate_core::request::RequestOutcome;
use quorate_core::types::Index;
use quorate_core::types::RequestId;
use quorate_core::wal::Write;
use quorate_timeline::Subject;

use super::read_quorum::ReadQuorum;
use crate::base::fast_map::FastMap;
use crate::base::subjects;
use crate::base::time::{Micros, Span};
use crate::base::violation::{Invariant, Violation};
use crate::cluster::checker::{Check, Checker};
use crate::cluster::raft_model::Turn;
use crate::cluster::{Cluster, Name};

/// The pending ReadIndex requests of a run.
#[derive(Debug, Default)]
pub(crate) struct ReadIndexes {
    /// The arrival time of each request, and the commit index at that time.
    pending: FastMap<RequestId, (Micros, u64)>,
    quorum: ReadQuorum,
    first_violation: Option<Violation>,
}

impl Checker for ReadIndexes {
    fn on_read_index_request(&mut self, cluster: &Cluster, _: usize, id: RequestId) -> Check {
        let committed = cluster.raft_model.committed();
        self.pending.insert(id, (cluster.now, committed));
        Ok(())
    }

    fn on_responses(
        &mut self,
        cluster: &Cluster,
        member: usize,
        responses: &[(RequestId, RequestOutcome)],
    ) -> Check {
        for (id, _) in
            responses.iter().filter(|(_, response)| *response == RequestOutcome::Readable)
        {
            self.check_readable(cluster, member, *id);
        }
        Ok(())
    }

    /// Checks a linearizable read that skips ReadIndex because its member appears to be the sole
    /// voter.
    fn on_local_read(&mut self, cluster: &Cluster, member: usize) -> Check {
        self.check_read(cluster, member, None, (cluster.now, cluster.raft_model.committed()));
        Ok(())
    }

    fn on_round(
        &mut self,
        cluster: &Cluster,
        member: usize,
        turn: &Turn,
        _: &Round,
        _: bool,
    ) -> Check {
        self.quorum.note_heard(cluster, member, turn);
        Ok(())
    }

    fn on_send(&mut self, cluster: &Cluster, member: usize, envelope: &Envelope, _: u64) -> Check {
        self.quorum.note_request(cluster, member, envelope);
        Ok(())
    }

    fn before_write(&mut self, cluster: &Cluster, member: usize, write: &Write) -> Check {
        self.quorum.note_former_voters(cluster, member, write);
        Ok(())
    }

    fn on_close(&mut self, _: &Cluster) -> Check {
        self.first_violation.take().map_or(Ok(()), Err)
    }
}

impl ReadIndexes {
    /// Checks a read that consensus has just allowed to proceed.
    fn check_readable(&mut self, cluster: &Cluster, member: usize, id: RequestId) {
        if let Some(arrival) = self.pending.remove(&id) {
            self.check_read(cluster, member, Some(id), arrival);
        }
    }

    fn check_read(
        &mut self,
        cluster: &Cluster,
        member: usize,
        request: Option<RequestId>,
        (at, committed): (Micros, u64),
    ) {
        let Some(store) = cluster.hosts[member].store() else { return };
        let applied = store.applied().index.0;
        let name = Name(member);
        let id = || request.map_or("without ReadIndex".to_owned(), |id| format!("request {id}"));
        let what = if applied < committed {
            format!(
                "{name} serves a linearizable read ({}) at applied index {applied}; expected \
                 at least {committed}, the commit index when it arrived",
                id()
            )
        } else if !self.quorum.is_confirmed(cluster, at) {
            format!(
                "{name} serves a linearizable read ({}), but no quorum has confirmed a leader \
                 since it arrived {} earlier",
                id(),
                Span(cluster.now - at)
            )
        } else {
            return;
        };
        let violation = Violation::new(Invariant::AccurateResponses, what)
            .about(request.map(subjects::request))
            .about([subjects::index(Index(committed)), Subject::Member(member)]);
        self.first_violation.get_or_insert(violation.at(cluster.now));
    }
}
