//! Read-only queries about the cluster as a whole.

use quorate_core::api::etcdserverpb::Member;
use quorate_core::api::etcdserverpb::{AlarmMember, AlarmType};
use quorate_core::api::{Credentials, Login};
use quorate_core::raft::RoleKind;
use quorate_core::store::Store;
use quorate_core::types::Ticks;
use quorate_core::wal::Layout;

use super::Cluster;
use super::host::Host;
use crate::base::ids::id;
use crate::base::time::TICK;

impl Cluster {
    pub(crate) fn election_timeout(&self) -> Ticks {
        Ticks((self.plan.settings.election_timeout / TICK).max(1))
    }

    pub(crate) fn layout(&self) -> Layout {
        Layout { segment_size: self.plan.settings.wal_segment_bytes }
    }

    /// Returns the user that credentials identify, using the ledger of issued tokens.
    pub(crate) fn login_of(&self, credentials: &Credentials) -> Option<Login> {
        match credentials {
            Credentials::Certificate(user) => Some(Login { user: user.clone(), revision: None }),
            Credentials::Token(token) => self.ledger.tokens.get(token).cloned(),
            Credentials::Signed(login) | Credentials::Proven(login) => Some(login.clone()),
            Credentials::None | Credentials::Invalid => None,
        }
    }

    pub(crate) fn follower_of(&self, leader: usize) -> Option<usize> {
        let members = self.hosts.len();
        let mut others = (1..members).map(|step| (leader + step) % members);
        others.find(|member| !self.hosts[*member].retired)
    }

    /// Returns the machines that are not retired.
    pub(crate) fn in_service(&self) -> impl Iterator<Item = &Host> {
        self.hosts.iter().filter(|host| !host.retired)
    }

    pub(crate) fn agrees_on_leader(&self) -> bool {
        let Some(leader) = self.leader() else { return false };
        let id = Some(id(leader));
        self.in_service().all(|host| host.view().is_some_and(|view| view.leader == id))
    }

    pub(crate) fn newest_revision(&self) -> i64 {
        self.in_service().filter_map(|host| host.store()).map(Store::revision).max().unwrap_or(1)
    }

    /// Whether a member is a learner, as far as it knows.
    pub(crate) fn is_learner(&self, member: usize) -> bool {
        self.hosts[member].store().is_some_and(|store| store.is_learner(id(member)))
    }

    /// Whether a member has applied a CORRUPT alarm that names it.
    pub(crate) fn is_corrupt(&self, member: usize) -> bool {
        let alarm = AlarmMember { member_id: id(member).0, alarm: AlarmType::Corrupt.into() };
        self.hosts[member].store().is_some_and(|store| store.alarms(0).contains(&alarm))
    }

    /// Whether clients can use a member: it is in service, and the leader, if any, lists it as a
    /// voter.
    pub(crate) fn serves(&self, member: usize) -> bool {
        let store = self.leader().and_then(|leader| self.hosts[leader].store());
        let votes = |each: &Member| each.id == id(member).0 && !each.is_learner;
        !self.hosts[member].retired && store.is_none_or(|store| store.members().iter().any(votes))
    }

    /// Returns the member that considers itself leader in the highest term.
    pub(crate) fn leader(&self) -> Option<usize> {
        let views =
            self.hosts.iter().enumerate().filter_map(|(member, host)| Some((member, host.view()?)));
        let leaders = views.filter(|(_, view)| view.role == RoleKind::Leader);
        leaders.max_by_key(|(_, view)| view.term).map(|(member, _)| member)
    }

    pub(crate) fn is_alive(&self, member: usize, boot: u64) -> bool {
        self.hosts[member].boot() == Some(boot)
    }

    /// Whether the cluster has settled.
    pub(crate) fn is_stable(&self) -> bool {
        self.timeline.stable_term.is_some()
    }

    pub(crate) fn has_versions(&self) -> bool {
        self.plan.settings.downgrade_interval > 0
    }
}
