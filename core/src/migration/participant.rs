//! One process in a migration. It decides whether to convert its data, which statuses to trust, and
//! whether it may replace its own log with the chosen one.
//!
//! A copy of a data directory has the original's IDs and dials the original's peers, but no peer
//! dials it. So the direction of a connection distinguishes the two.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use super::agreement::{Agreement, MAX_PEERS, Step};
use super::status::{Log, Status};
use crate::api::etcdserverpb::Member;
use crate::link::TimeoutScale;
use crate::types::{LogId, NodeId, Ticks};

/// How long a silent peer can delay the conversion.
const CONVERT_TIMEOUT: Ticks = Ticks::from_millis(500);
/// How long a silent peer can delay the exit of a member whose conversion is blocked, and how long
/// such a member waits for peers that are no longer a quorum.
const GIVE_UP_TIMEOUT: Ticks = Ticks::from_millis(10_000);
/// How long the peers get to request the decision. A member does not respond while it installs.
const ANNOUNCE_TIMEOUT: Ticks = Ticks::from_millis(500);

/// What the driver does next.
///
/// The enum is exhaustive on purpose: a driver must not skip an action that it does not know.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Action {
    /// Convert the data, show that a member can start from it, and fence the directory. Then call
    /// [`Participant::converted`], or [`Participant::blocked`] if that failed.
    Convert,
    /// Fence the directory and make this status durable, then call [`Participant::persisted`].
    Persist(Box<Status>),
    /// As [`Step::Fetch`]; then call [`Participant::fetched`].
    Fetch(Log, Vec<NodeId>),
    /// Wait for a request, a response or a tick.
    Wait,
    /// Install the decision in this status.
    Install(Box<Status>),
    /// Exit: the conversion is blocked, and the peers are not taking over without this member.
    GiveUp,
    /// Exit, and keep etcd's files: they have committed entries that this chosen log lacks.
    Diverged(Log),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Phase {
    /// It finds out whether its data is still needed.
    Starting,
    /// Its data cannot be converted.
    Blocked,
    /// The same, but a quorum of its peers was fenced. It waits for their decision, unless they come
    /// to need it: one may return to etcd, or a later log may have other voters.
    Following { without_quorum: Ticks },
    /// It has a durable status.
    Reporting,
}

/// The migration, as one process sees it.
#[derive(Clone, Debug)]
pub struct Participant {
    agreement: Agreement,
    phase: Phase,
    committed: LogId,
    has_peer_connected: bool,
    /// Members that were added or moved after this member's log ends, as their own logs list them.
    introduced: BTreeMap<NodeId, Member>,
    /// The time since the phase or the status changed.
    elapsed: Ticks,
    /// The peers to which a request has completed or failed since then.
    contacted: BTreeSet<NodeId>,
    /// The latest request of each peer since then.
    requests: BTreeMap<NodeId, Status>,
}

impl Participant {
    /// Starts on etcd's files. `own` describes their log, without converted data. `committed` is the
    /// entry at the higher of the WAL's commit index and the database's consistent index.
    #[must_use]
    pub fn new(own: Status, committed: LogId, scale: TimeoutScale) -> Self {
        // A WAL that ends before its database has lost entries that this member acknowledged.
        let phase = if own.log.reaches(committed) { Phase::Starting } else { Phase::Blocked };
        Self { phase, ..Self::resume(own, committed, scale) }
    }

    /// Starts from a durable status.
    #[must_use]
    pub fn resume(own: Status, committed: LogId, scale: TimeoutScale) -> Self {
        Self {
            agreement: Agreement::new(own, scale),
            phase: Phase::Reporting,
            committed,
            has_peer_connected: false,
            introduced: BTreeMap::new(),
            elapsed: Ticks(0),
            contacted: BTreeSet::new(),
            requests: BTreeMap::new(),
        }
    }

    fn scaled(&self, timeout: Ticks) -> Ticks {
        self.agreement.scale.ticks(timeout)
    }

    /// Returns the status to send to peers, or `None` until the data is converted or no longer
    /// needed.
    #[must_use]
    pub fn status(&self) -> Option<&Status> {
        (self.phase == Phase::Reporting).then(|| self.agreement.status())
    }

    /// Returns the state of the agreement.
    #[must_use]
    pub fn agreement(&self) -> &Agreement {
        &self.agreement
    }

    /// Returns the members to dial. If one is listed twice, try the first entry's URLs first.
    pub fn contacts(&self) -> impl Iterator<Item = &Member> {
        self.agreement.peers().into_values().chain(self.introduced.values())
    }

    /// Whether a peer's data is from the same side of a restore. A restore can keep all IDs, but
    /// starts a new log, which would lose against any old one. An old log does meet the decision of
    /// restored members, and diverges from it.
    #[must_use]
    pub fn is_comparable(&self, theirs: &Status) -> bool {
        let is_restored = |status: &Status| status.decision().unwrap_or(&status.log).is_restored();
        match is_restored(self.agreement.status()) {
            true => is_restored(theirs),
            false => !is_restored(theirs) || theirs.decision().is_some(),
        }
    }

    /// Whether it has neither converted its data nor found that the peers can proceed without it.
    #[must_use]
    pub fn is_starting(&self) -> bool {
        matches!(self.phase, Phase::Starting | Phase::Blocked) && self.agreement.chosen().is_none()
    }

    /// Whether a peer has connected to this process.
    #[must_use]
    pub fn has_peer_connected(&self) -> bool {
        self.has_peer_connected
    }

    /// Records that a running member sent a handshake addressed to this member.
    pub fn on_handshake(&mut self) {
        self.has_peer_connected = true;
    }

    /// Handles a status received in a request. The sender may be a copy, so the status is not
    /// trusted. Returns whether it is new, in which case the peers should be dialed now.
    pub fn on_request(&mut self, theirs: &Status) -> bool {
        if theirs.cluster != self.agreement.status().cluster {
            return false;
        }
        self.has_peer_connected = true;
        let peer = theirs.identity().member;
        self.introduce(&theirs.log);
        self.contacts().any(|member| member.id == peer.0)
            && self.requests.insert(peer, theirs.clone()).as_ref() != Some(theirs)
    }

    /// Handles the result of dialing `peer`: its status, if it returned one.
    pub fn on_response(&mut self, peer: NodeId, theirs: Option<Status>) {
        self.contacted.insert(peer);
        if let Some(theirs) =
            theirs.filter(|theirs| theirs.identity().member == peer && self.is_comparable(theirs))
        {
            self.agreement.receive(theirs);
        }
        if self.phase == Phase::Blocked && self.agreement.are_peers_a_quorum() {
            self.enter(Phase::Following { without_quorum: Ticks(0) });
        }
    }

    /// Advances time.
    pub fn tick(&mut self, ticks: Ticks) {
        self.elapsed.0 = self.elapsed.0.saturating_add(ticks.0);
        self.agreement.tick(ticks);
        if let Phase::Following { without_quorum } = &mut self.phase {
            let has_quorum = self.agreement.are_peers_a_quorum();
            without_quorum.0 =
                if has_quorum { 0 } else { without_quorum.0.saturating_add(ticks.0) };
        }
    }

    /// Responds to [`Action::Convert`] with the status of the converted data.
    pub fn converted(&mut self, own: Status) {
        // A conversion takes long enough for a fenced peer to return to etcd.
        self.agreement = Agreement::new(own, self.agreement.scale);
        self.enter(Phase::Reporting);
    }

    /// Responds to an [`Action::Convert`] that failed.
    pub fn blocked(&mut self) {
        self.enter(Phase::Blocked);
    }

    /// Responds to [`Action::Persist`].
    pub fn persisted(&mut self, own: Status) {
        let has_committed = own.decision().is_none_or(|log| log.reaches(self.committed));
        assert!(has_committed, "the chosen log ends before {}", self.committed);
        assert!(own.decision().is_some() || self.status().is_some(), "it offers unconverted data");
        self.agreement.persisted(own);
        self.enter(Phase::Reporting);
    }

    /// Responds to [`Action::Fetch`].
    pub fn fetched(&mut self, log: &Log) {
        self.agreement.fetched(log);
    }

    /// Decides what to do next.
    #[must_use]
    pub fn step(&self) -> Action {
        if self.agreement.status().decision().is_some() {
            return self.agree();
        }
        match (self.agreement.chosen(), self.phase) {
            (Some(log), _) if !log.reaches(self.committed) => Action::Diverged(log.clone()),
            (Some(_), _) | (None, Phase::Reporting) if self.may_agree() => self.agree(),
            (None, Phase::Starting) if self.has_contacted_all(self.scaled(CONVERT_TIMEOUT)) => {
                Action::Convert
            }
            (None, Phase::Blocked) if self.has_contacted_all(self.scaled(GIVE_UP_TIMEOUT)) => {
                Action::GiveUp
            }
            (None, Phase::Following { without_quorum })
                if without_quorum >= self.scaled(GIVE_UP_TIMEOUT) =>
            {
                Action::GiveUp
            }
            (_, Phase::Starting | Phase::Blocked | Phase::Following { .. } | Phase::Reporting) => {
                Action::Wait
            }
        }
    }

    /// A later log may have a membership change that this member missed. A copy's log lists the
    /// original's URLs, and that of a cloned cluster lists this member at other URLs.
    fn introduce(&mut self, theirs: &Log) {
        let own = &self.agreement.status().log;
        let urls = |log: &Log| log.member(own.owner).map(|member| member.peer_ur_ls.clone());
        if (theirs.term, theirs.index) > (own.term, own.index)
            && theirs.owner != own.owner
            && urls(theirs) == urls(own)
            && self.introduced.len() < MAX_PEERS
            && let Some(sender) = theirs.member(theirs.owner)
        {
            self.introduced.insert(NodeId(sender.id), sender.clone());
        }
    }

    fn agree(&self) -> Action {
        match self.agreement.step() {
            Step::Persist(status) => Action::Persist(status),
            Step::Fetch(log, holders) => Action::Fetch(log, holders),
            Step::Decided(_) if self.has_announced() => {
                Action::Install(Box::new(self.agreement.status().clone()))
            }
            Step::Decided(_) | Step::Wait => Action::Wait,
        }
    }

    /// A copy that joined would take the original's place. A sole voter may have no peer to dial
    /// it, so it proceeds as long as it relies on none.
    fn may_agree(&self) -> bool {
        self.has_peer_connected || self.agreement.fenced_peers().next().is_none()
    }

    fn has_contacted_all(&self, timeout: Ticks) -> bool {
        self.elapsed >= timeout
            || self.agreement.peers().keys().all(|peer| self.contacted.contains(peer))
    }

    fn has_announced(&self) -> bool {
        let knows = |peer: &Status| {
            peer.decision().is_some() || self.requests.contains_key(&peer.identity().member)
        };
        self.elapsed >= self.scaled(ANNOUNCE_TIMEOUT) || self.agreement.fenced_peers().all(knows)
    }

    fn enter(&mut self, phase: Phase) {
        (self.phase, self.elapsed) = (phase, Ticks(0));
        self.contacted.clear();
        self.requests.clear();
    }
}
