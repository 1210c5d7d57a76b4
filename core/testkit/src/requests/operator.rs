//! Operator actions: membership changes, leadership transfers and upgrades.
//!
//! ```text
//!   machines    1  2  3  4  5     all run from the start; non-members have an empty log
//!   converged   the voters match the member list, and the cluster version matches the release
//! ```

use quorate_core::api::etcdserverpb::Member;
use quorate_core::api::wire::MemberChange;
use quorate_core::api::wire::command::Action;
use quorate_core::api::wire::member_change::Change;
use quorate_core::member::Input;
use quorate_core::quorum::Configuration;
use quorate_core::request::Request;
use quorate_core::types::NodeId;

use crate::faults::one_in;
use crate::requests::{Cluster, command, id_of};

impl Cluster {
    /// Generates a random membership change. Many are rejected.
    pub(super) fn any_change(&mut self) -> MemberChange {
        let NodeId(id) = id_of(self.below(self.nodes.len()));
        let change = match self.random.below(4) {
            0 => Change::Remove(id),
            1 => Change::Promote(id),
            _ => {
                let (name, is_learner) = (id.to_string(), one_in(&mut self.random, 3));
                let peer_ur_ls = vec![name.clone()];
                Change::Add(Member { id, name, peer_ur_ls, is_learner, ..Member::default() })
            }
        };
        let strict = one_in(&mut self.random, 2);
        MemberChange { change: Some(change), most_learners: 2, strict, ..MemberChange::default() }
    }

    /// Upgrades all members to the next release, but notifies only one for now.
    pub(super) fn upgrade(&mut self, at: usize) {
        self.release.minor += 1;
        narrate!("all members are upgraded to {}", self.release);
        self.report_releases(at);
    }

    pub(super) fn report_releases(&mut self, at: usize) {
        for other in (0..self.nodes.len()).map(id_of) {
            self.nodes[at].member.handle(Input::PeerRelease(other, self.release));
        }
    }

    /// Transfers leadership to a random voter, which exposes any stale state from its earlier terms
    /// as leader.
    pub(super) fn change_leader(&mut self) {
        let voters: Vec<NodeId> = self.checker.store().configuration().all().collect();
        let request = Request::MoveLeader(voters[self.below(voters.len())]);
        let leader = self.leader();
        let leader = &mut self.nodes[leader];
        let id = leader.next_id();
        leader.submit(id, request, &mut self.checker);
    }

    /// Checks that a follower that was partitioned during its removal still receives that entry.
    /// Its clients may be waiting for the response.
    pub(super) fn remove_partitioned_follower(&mut self) {
        let (leader, voters) = (self.leader(), self.checker.store().configuration().all().count());
        let follower = self.members().into_iter().find(|at| *at != leader);
        let Some(follower) = follower.filter(|_| voters >= 3) else { return };
        narrate!("n{} receives no messages until it is removed", follower + 1);
        let change = Some(Change::Remove(id_of(follower).0));
        let action = Action::MemberChange(MemberChange { change, ..MemberChange::default() });
        let id = self.nodes[leader].next_id();
        self.nodes[leader].submit(id, command(id, action), &mut self.checker);
        while self.process_queues() {
            self.wire.queue.retain(|envelope| envelope.to != id_of(follower));
        }
        for _ in 0..2 * self.config.raft.election_timeout.0 {
            self.checker.now.0 += 1;
            while self.process_queues() {}
        }
        assert!(
            self.nodes[follower].knows_its_removal(),
            "{} missed its removal",
            self.nodes[follower]
        );
    }

    /// Stops the members that were removed.
    pub(super) fn stop_removed(&mut self) {
        for (at, node) in self.nodes.iter_mut().enumerate() {
            node.has_exited = self.checker.store().has_removed(id_of(at));
        }
    }

    /// Describes a membership change or upgrade that has not completed.
    pub(super) fn unsettled(&self) -> Option<String> {
        let store = self.checker.store();
        let voters = store.members().iter().filter(|member| !member.is_learner);
        let voters = Configuration::of(voters.map(|member| NodeId(member.id)));
        if *store.configuration() != voters {
            return Some(format!("{} count, and not {voters}", store.configuration()));
        }
        let version = store.version().release;
        (version != self.release).then(|| format!("version {version}, not {}", self.release))
    }
}
