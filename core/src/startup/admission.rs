//! Decides when a started member takes part in its cluster, and which peers it accepts.
//!
//! ```text
//!   new directory --> Joining: asks the peers ---+
//!   sole voter -----> Listening for 0.5 s -------+--> Admitted
//!   any other member ----------------------------+
//!                     in each state, a peer's evidence --> Rejected
//! ```
//! A sole voter needs no peer to commit, and an emptied or old directory cannot know that its
//! cluster has grown. So it first listens for longer than running peers take to redial.
//!
//! Invariants:
//! - The driver executes [`Admission::take_writes`] before it acts on any result.
//! - Only recorded evidence rejects a member, and one peer's evidence does so only if it outweighs
//!   the evidence against that peer, and the member's [standing](super::standing) yields to it.
//! - A failed handshake records nothing about the peer.
//! - The driver screens each message first, and does not pass on one that is deferred.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use super::handshake::{Evidence, Hello, Weight};
use super::standing::RejectedLeader;
use super::{
    Deferral, Input, Introduction, JoinReply, Newcomer, Output, PeerProcesses, RejectReason,
    Rejection, Roster, Standing, Start, Started, Status, Verdict, force, members,
};
use crate::link::TimeoutScale;
use crate::quorum::majority;
use crate::store::Store;
use crate::types::{NodeId, Term, Ticks};
use crate::wal::{FileOp, Identity};

/// How long a sole voter accepts handshakes before it campaigns.
pub const LISTEN: Ticks = Ticks::from_millis(500);

/// Whether a member takes part.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AdmissionState {
    /// Its directory is new, and it waits for a quorum of peers to record it.
    Joining,
    /// It is the sole voter, and must not campaign for this many more ticks.
    Listening(Ticks),
    /// It votes and acknowledges entries.
    Admitted,
    /// It must stop serving and exit.
    Rejected(Rejection),
}

/// Why two members do not connect.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum HandshakeError {
    /// The peer expected another cluster or another member at this address.
    WrongRecipient,
    /// One of the two is still joining or listening.
    NotJoined,
    /// The peer is stale.
    PeerStale(RejectReason),
    /// This member is stale, and is now [`AdmissionState::Rejected`].
    Stale(RejectReason),
    /// The peer objects to this member, but may itself be from an earlier cluster with the same IDs,
    /// or from another point in time than the members that serve.
    Disputed,
}

/// The admission of one process.
#[derive(Debug)]
pub struct Admission {
    pub(super) identity: Identity,
    state: AdmissionState,
    listen: Ticks,
    roster: Roster,
    /// The roster as it is on disk.
    saved: Roster,
    newcomer: Option<Newcomer>,
    /// The members at startup, for which the keyspace may be too old.
    members: BTreeSet<NodeId>,
    /// If this member started as the sole voter: earlier voters whose removal it had not applied.
    former_voters: Option<BTreeSet<NodeId>>,
    pub(super) cut_off: BTreeSet<NodeId>,
    has_data: bool,
    /// The members that dispute this directory; `None` once any peer has accepted it.
    objectors: Option<BTreeSet<NodeId>>,
    /// `None` until the driver runs consensus.
    standing: Option<Standing>,
    rejected_leader: RejectedLeader,
    /// The recorded starts of the peers that this process has not accepted yet.
    unmet: BTreeMap<NodeId, Start>,
    restarted_peers: BTreeSet<NodeId>,
}

impl Admission {
    /// Creates the admission state of a member that the planner has started.
    #[must_use]
    pub fn new(started: &Started, scale: TimeoutScale) -> Self {
        let identity = started.wal.identity;
        let members: BTreeSet<NodeId> = started.members.iter().map(|it| NodeId(it.id)).collect();
        let former_voters = members::sole_voter(&started.store, &started.wal);
        let former_voters = former_voters.filter(|_| !started.lacks_store);
        let listen = scale.ticks(LISTEN);
        let (state, newcomer) = if former_voters.is_some() {
            (AdmissionState::Listening(listen), None)
        } else if started.roster.has_joined() {
            (AdmissionState::Admitted, None)
        } else if let Some(voters) = &started.voters {
            let mut newcomer = Newcomer::added(scale);
            newcomer.step(Input::Voters(voters.clone()), &mut Vec::new());
            (AdmissionState::Joining, Some(newcomer))
        } else {
            let peers = members.iter().copied().filter(|peer| *peer != identity.member);
            (AdmissionState::Joining, Some(Newcomer::new(peers, started.bootstrap, scale)))
        };
        Self {
            identity,
            state,
            listen,
            roster: started.roster.clone(),
            saved: started.roster.clone(),
            newcomer,
            members,
            former_voters,
            cut_off: started.cut_off.clone(),
            has_data: force::has_data(&started.wal),
            objectors: Some(BTreeSet::new()),
            standing: None,
            rejected_leader: RejectedLeader::default(),
            unmet: started.roster.others.iter().map(|(peer, known)| (*peer, known.start)).collect(),
            restarted_peers: BTreeSet::new(),
        }
    }

    /// Updates what consensus has shown. Call it before each step of a handshake.
    pub fn set_standing(&mut self, standing: Standing) {
        self.standing = Some(standing);
    }

    /// Returns the peers whose process, when this one first accepted them, was not the recorded one.
    #[must_use]
    pub fn restarted_peers(&self) -> &BTreeSet<NodeId> {
        &self.restarted_peers
    }

    /// Whether the member takes part.
    #[must_use]
    pub fn state(&self) -> AdmissionState {
        self.state
    }

    /// Returns the contents of the identity file.
    #[must_use]
    pub fn roster(&self) -> &Roster {
        &self.roster
    }

    /// Returns the join state, if this process had to send join requests.
    #[must_use]
    pub fn newcomer(&self) -> Option<&Newcomer> {
        self.newcomer.as_ref()
    }

    /// Returns the identity of this member and its data directory.
    #[must_use]
    pub fn introduce(&self) -> Introduction {
        self.roster.introduce(self.identity.member)
    }

    /// Whether a rejected directory can be deleted if this startup created it. That holds if the
    /// next startup would have to ask the peers again.
    #[must_use]
    pub fn is_disposable(&self) -> bool {
        !self.roster.has_joined() && self.former_voters.is_none()
    }

    /// Takes the operations in `member/` that persist all changes since the last call. Execute them
    /// before acting on any result.
    pub fn take_writes(&mut self) -> Vec<FileOp> {
        self.check_invariants();
        if self.saved == self.roster {
            return Vec::new();
        }
        self.roster.check_succeeds(&self.saved);
        self.saved.clone_from(&self.roster);
        self.roster.save()
    }

    /// Advances a member that is joining or listening. Returns the peers to send a join request to.
    pub fn step(&mut self, input: Input) -> Vec<NodeId> {
        let mut out = Vec::new();
        if let (AdmissionState::Listening(left), Input::Tick(ticks)) = (self.state, &input) {
            match left.0.saturating_sub(ticks.0) {
                0 => self.admit(),
                left => self.state = AdmissionState::Listening(Ticks(left)),
            }
        } else if let (AdmissionState::Joining, Some(newcomer)) = (self.state, &mut self.newcomer) {
            newcomer.step(input, &mut out);
            let rejects = |(_, reply): &(_, _)| matches!(reply, Some(JoinReply::Refused(_)));
            let by = newcomer.answers().find(rejects).map_or(self.identity.member, |(by, _)| by);
            match newcomer.verdict() {
                Some(Verdict::Join) => self.admit(),
                Some(Verdict::Refuse(reason)) => self.reject(Rejection::new(by, reason)),
                None => {}
            }
        }
        let recipient = |output| match output {
            Output::Ask(peer) => Some(peer),
            Output::Decided(_) => None,
        };
        out.into_iter().filter_map(recipient).collect()
    }

    /// Defers a join request that would replace the record of a running process.
    pub fn screen_join_request(
        &self,
        from: &Introduction,
        store: &Store,
        processes: &mut PeerProcesses,
    ) -> Result<(), Deferral> {
        // A rejection records nothing, and must not wait: emptied members that get no result from
        // their peers would bootstrap a second cluster.
        let known = self.roster.others.get(&from.member).copied();
        if from.check(known, status_of(from.member, store)).is_err() {
            return Ok(());
        }
        self.screen(from, processes)
    }

    /// Defers a handshake if either side may be the second process of its member.
    pub fn screen_hello(
        &mut self,
        theirs: &Hello,
        processes: &mut PeerProcesses,
    ) -> Result<(), Deferral> {
        if theirs.to.cluster != self.identity.cluster {
            return Ok(());
        }
        let Evidence { known, connected, .. } = theirs.evidence;
        let knows_other =
            theirs.to == self.identity && known.is_some_and(|known| known.start != self.roster.own);
        let mut outcome = self.screen(&theirs.from, processes);
        if outcome.is_ok() && connected && knows_other {
            outcome = Err(Deferral::ConnectedElsewhere);
        }
        // A copy of a learner must not keep the sole voter from serving.
        if outcome.is_err_and(|deferral| deferral != Deferral::Duplicate) {
            self.on_deferred();
        }
        outcome
    }

    /// Handles a deferred handshake. A sole voter keeps listening, because the retry may reject it.
    pub fn on_deferred(&mut self) {
        if let AdmissionState::Listening(left) = &mut self.state {
            *left = self.listen;
        }
    }

    /// Responds to the join request of a new directory. `term` is this member's current term.
    pub fn on_join_request(&mut self, from: &Introduction, store: &Store, term: Term) -> JoinReply {
        let status = Status { promised: term > Term(1), ..status_of(from.member, store) };
        JoinReply::new(self.roster.meet(from, status), self.roster.has_joined())
    }

    /// Records a peer that has accepted a join request. If this fails, the response is ignored.
    pub fn on_join_response(&mut self, from: &Introduction) -> Result<(), RejectReason> {
        self.roster.meet(from, Status::default()).map(drop)
    }

    /// Builds this member's half of a handshake with `peer`. `connected` is the process of that peer
    /// to which it [has a connection](PeerProcesses::connected).
    #[must_use]
    pub fn hello(&self, peer: NodeId, store: &Store, connected: Option<Start>) -> Hello {
        let removed = store.has_removed(peer);
        let was_voter = self.former_voters.as_ref().is_some_and(|former| former.contains(&peer));
        let known = self.roster.others.get(&peer).copied();
        let evidence = Evidence {
            known,
            connected: known.is_some_and(|known| Some(known.start) == connected),
            published: store.has_published(peer),
            removed,
            sole_voter: self.is_sole_voter(store) && !was_voter && !removed,
            listening: matches!(self.state, AdmissionState::Listening(_)),
            voters: store.configuration().all().collect(),
            cut_off: self.cut_off.clone(),
            standing: self.standing.unwrap_or_default(),
        };
        Hello::new(Identity { member: peer, ..self.identity }, self.introduce(), evidence)
    }

    /// Evaluates the peer's half of a handshake, whichever side dialed.
    pub fn on_hello(&mut self, theirs: &Hello, store: &Store) -> Result<(), HandshakeError> {
        if let AdmissionState::Rejected(rejection) = self.state {
            return Err(HandshakeError::Stale(rejection.reason));
        }
        let peer = theirs.from.member;
        let ours = self.hello(peer, store, None);
        let outcome = if theirs.to == self.identity && peer != self.identity.member {
            self.compare(&ours, theirs, store)
        } else {
            Err(self.misaddressed(&ours, theirs))
        };
        let is_rejecting = matches!(outcome, Err(HandshakeError::PeerStale(_)));
        if is_rejecting && self.rejected_leader.has_outvoted(&ours, theirs) {
            self.on_divergence(peer);
            return Err(HandshakeError::Stale(RejectReason::Copy));
        }
        if let Err(HandshakeError::Stale(reason)) = outcome {
            self.reject(Rejection::new(peer, reason));
        }
        outcome?;
        self.objectors = None;
        self.roster.overruled.remove(&peer);
        if let Some(known) = self.roster.others.get_mut(&peer)
            && ours.serves_with(theirs)
            && ours.knows_directory_of(theirs)
        {
            known.start = theirs.from.start;
        }
        if self.unmet.remove(&peer).is_some_and(|start| start != theirs.from.start) {
            self.restarted_peers.insert(peer);
        }
        self.on_join_response(&theirs.from).map_err(HandshakeError::PeerStale)
    }

    /// Rejects this directory, because its history contradicts that of the quorum of `peer`.
    pub fn on_divergence(&mut self, peer: NodeId) {
        self.reject(Rejection { has_diverged: true, ..Rejection::new(peer, RejectReason::Copy) });
    }

    /// Records that the member [exits](super::Separation::Exit) because of this `peer`.
    pub fn on_separation(&mut self, peer: Identity) {
        self.roster.separate_peer = Some(peer);
    }

    fn screen(&self, from: &Introduction, processes: &mut PeerProcesses) -> Result<(), Deferral> {
        if from.member == self.identity.member {
            return if from.start == self.roster.own { Ok(()) } else { Err(Deferral::Duplicate) };
        }
        // A member that has not joined dials no peer, so it cannot probe one.
        if !self.roster.has_joined() {
            return Ok(());
        }
        processes.check(from, self.roster.others.get(&from.member).map(|known| known.start))
    }

    fn compare(
        &mut self,
        ours: &Hello,
        theirs: &Hello,
        store: &Store,
    ) -> Result<(), HandshakeError> {
        // A quorum decides about a member whose earlier directory may never have joined.
        let to_us = theirs.objection_to(ours);
        let to_us = to_us.filter(|it| it.reason.is_certain() || !self.is_disposable());
        let to_them = ours.objection_to(theirs);
        Err(match (to_us, to_them) {
            (None, None) if ours.takes_part() && theirs.takes_part() => return Ok(()),
            (None, None) => HandshakeError::NotJoined,
            (None, Some(them)) => HandshakeError::PeerStale(them.reason),
            (Some(us), Some(them)) if them.weight > us.weight => {
                HandshakeError::PeerStale(them.reason)
            }
            (Some(us), Some(them)) if them.weight == us.weight => {
                self.dispute(theirs.from.member, us.reason)
            }
            (Some(us), _) if self.overrules(ours, theirs, us.weight) => {
                self.roster.overruled.insert(theirs.from.member);
                HandshakeError::Disputed
            }
            (Some(us), _) if self.trusts(ours, theirs, store) => HandshakeError::Stale(us.reason),
            (Some(_), _) => HandshakeError::Disputed,
        })
    }

    /// Whether this member keeps running despite the peer's objection of this `weight`.
    fn overrules(&self, ours: &Hello, theirs: &Hello, weight: Weight) -> bool {
        let (Some(mut own), peer) = (self.standing, theirs.evidence.standing) else { return false };
        // Forcing is for a cluster that has lost its quorum.
        if weight == Weight::Forced {
            return own.has_quorum_without(theirs);
        }
        own.is_starting &= !self.roster.overruled.contains(&theirs.from.member);
        let is_outsider = !own.is_starting && own.has_quorum_without(theirs);
        // A sole voter has served without any quorum's confirmation, so its standing proves nothing.
        ours.evidence.voters.len() > 1 && (is_outsider || !own.yields_to(peer))
    }

    /// A leftover member of an earlier cluster with the same flags also knows another incarnation.
    /// It must not stop a member that has peers of its own. A sole voter cannot tell it from the
    /// peers that it has forgotten, and stops.
    fn trusts(&self, ours: &Hello, theirs: &Hello, store: &Store) -> bool {
        let peer = theirs.from.member;
        !ours.from.joined
            || self.is_sole_voter(store)
            || theirs.knows_directory_of(ours)
            || self.members.contains(&peer)
            || members::find(store.members(), peer).is_some()
    }

    /// Each side has equal evidence against the other. A member yields only to a majority, and only
    /// if no peer has accepted it since it started.
    fn dispute(&mut self, peer: NodeId, reason: RejectReason) -> HandshakeError {
        let Some(objectors) = &mut self.objectors else { return HandshakeError::Disputed };
        objectors.extend(self.members.get(&peer));
        if objectors.len() >= majority(self.members.len()) {
            return HandshakeError::Stale(reason);
        }
        HandshakeError::Disputed
    }

    /// The IDs of a stale sole voter may be outdated too. Replacing it changes the member ID, and
    /// restoring a backup changes the cluster ID, while its flags stay the same.
    fn misaddressed(&self, ours: &Hello, theirs: &Hello) -> HandshakeError {
        let is_bootstrapping = !self.has_data && !ours.from.joined;
        let is_related = theirs.to.cluster == self.identity.cluster
            || (is_bootstrapping && theirs.to.member == self.identity.member);
        if is_related && theirs.from.member != ours.from.member && theirs.has_outgrown(ours) {
            return HandshakeError::Stale(RejectReason::Replaced);
        }
        HandshakeError::WrongRecipient
    }

    /// A leader applies a change to the member list before it changes the voters. So a member that
    /// started as the sole voter still is one while its list has no other voter.
    fn is_sole_voter(&self, store: &Store) -> bool {
        let mut peers = store.members().iter().filter(|it| it.id != self.identity.member.0);
        self.former_voters.is_some()
            && (self.state != AdmissionState::Admitted || peers.all(|peer| peer.is_learner))
    }

    fn check_invariants(&self) {
        match self.state {
            AdmissionState::Joining => {
                assert!(!self.roster.has_joined(), "a directory joins twice");
            }
            AdmissionState::Listening(_) => {
                assert!(self.former_voters.is_some(), "only a sole voter listens");
            }
            AdmissionState::Admitted => {
                assert!(self.roster.has_joined(), "a directory takes part before it has joined");
            }
            AdmissionState::Rejected(_) => {
                let is_recorded = self.roster.rejection.is_some();
                assert!(is_recorded || self.is_disposable(), "a restart would forget a rejection");
            }
        }
    }

    fn admit(&mut self) {
        self.roster.join();
        self.state = AdmissionState::Admitted;
    }

    fn reject(&mut self, rejection: Rejection) {
        self.roster.rejection = (!self.is_disposable()).then_some(rejection);
        self.state = AdmissionState::Rejected(rejection);
    }
}

fn status_of(member: NodeId, store: &Store) -> Status {
    let (published, removed) = (store.has_published(member), store.has_removed(member));
    Status { published, removed, ..Status::default() }
}
