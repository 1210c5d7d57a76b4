//! The reference model of a started member: when it participates, and which peers it accepts.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::startup::{
    Deferral, HandshakeError, Input, JoinReply, RejectReason, Started, Verdict,
};
use quorate_core::store::Store;
use quorate_core::types::NodeId;
use quorate_core::wal::Identity;

use super::handshake::{Record, Side};
use super::history::ids;
use super::joining::Joining;
use super::lineage::Lineage;
use super::outcome::Outcome;
use super::processes::Observations;
use super::{IDENTITY, OWN};

const LISTENING: State = State::Listening(50);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum State {
    Joining,
    Listening(u64),
    Admitted,
    Rejected(RejectReason),
}

pub(crate) struct Model<'a> {
    pub state: State,
    pub lineage: Lineage,
    pub has_joined: bool,
    pub store: Store,
    pub records: BTreeMap<NodeId, Record>,
    pub observations: BTreeMap<NodeId, Observations>,
    pub joining: Joining,
    startup: &'a Outcome,
    objectors: BTreeSet<NodeId>,
    was_accepted: bool,
}

impl<'a> Model<'a> {
    pub(crate) fn new(startup: &'a Outcome, started: &Started, lineage: Lineage) -> Self {
        let peers = startup.members.keys().copied().filter(|id| *id != OWN).collect();
        let state = match (&startup.former_voters, startup.has_joined) {
            (Some(_), _) => LISTENING,
            (None, true) => State::Admitted,
            (None, false) => State::Joining,
        };
        Self {
            state,
            lineage,
            has_joined: startup.has_joined,
            store: started.store.clone(),
            records: BTreeMap::new(),
            observations: startup.members.keys().map(|id| (*id, Observations::default())).collect(),
            joining: Joining::new(
                started.voters.as_ref().unwrap_or(&peers),
                startup.is_unlisted,
                startup.needs_all_members,
            ),
            startup,
            objectors: BTreeSet::new(),
            was_accepted: false,
        }
    }

    /// Whether a restart would have to ask the peers again, so that no rejection is recorded.
    pub(crate) fn is_disposable(&self) -> bool {
        !self.has_joined && self.startup.former_voters.is_none()
    }

    /// Its side of a handshake with `peer`.
    pub(crate) fn side(&self, peer: NodeId) -> Side {
        let record = self.records.get(&peer).cloned();
        let connected = self.observations.get(&peer).and_then(Observations::connected);
        let saw_removal = self.store.has_removed(peer);
        let was_voter = self.startup.former_voters.iter().flatten().any(|id| *id == peer);
        Side {
            id: OWN,
            lineage: self.lineage.clone(),
            has_joined: self.has_joined,
            is_listening: matches!(self.state, State::Listening(_)),
            is_sole_voter: self.is_sole_voter() && !was_voter && !saw_removal,
            voters: self.store.configuration().all().collect(),
            cut_off: self.startup.cut_off.clone(),
            is_connected: record.as_ref().is_some_and(|it| Some(it.lineage.start()) == connected),
            record,
            saw_publish: self.store.has_published(peer),
            saw_removal,
        }
    }

    /// Returns the peers to send a join request to.
    pub(crate) fn step(&mut self, input: &Input) -> Vec<NodeId> {
        let (recipients, verdict) = match (&mut self.state, input) {
            (State::Joining, _) => (self.joining.step(input), self.joining.verdict()),
            (State::Listening(left), Input::Tick(ticks)) => {
                *left = left.saturating_sub(ticks.0);
                (Vec::new(), (*left == 0).then_some(Verdict::Join))
            }
            (State::Listening(_) | State::Admitted | State::Rejected(_), _) => return Vec::new(),
        };
        match verdict {
            Some(Verdict::Join) => (self.state, self.has_joined) = (State::Admitted, true),
            Some(Verdict::Refuse(reason)) => self.state = State::Rejected(reason),
            None => {}
        }
        recipients
    }

    /// A stale directory is rejected at once, even beside a running process.
    pub(crate) fn join_request(
        &mut self,
        theirs: &Side,
        has_promised: bool,
    ) -> Result<JoinReply, Deferral> {
        let ours = self.side(theirs.id);
        if let Some(reason) = ours.refusal(theirs) {
            return Ok(JoinReply::Refused(reason));
        }
        self.screen(theirs)?;
        let record = ours.updated_record(theirs, has_promised);
        let reply = JoinReply::Remembered { founder: record.is_initial, joined: self.has_joined };
        self.records.insert(theirs.id, record);
        Ok(reply)
    }

    /// Only the identity file can contradict a peer that has accepted a join request.
    pub(crate) fn join_response(&mut self, theirs: &Side) -> Result<(), RejectReason> {
        let ours = Side { saw_publish: false, saw_removal: false, ..self.side(theirs.id) };
        ours.refusal(theirs).map_or(Ok(()), Err)?;
        self.records.insert(theirs.id, ours.updated_record(theirs, false));
        Ok(())
    }

    pub(crate) fn screen_hello(&mut self, theirs: &Side, to: Identity) -> Result<(), Deferral> {
        if to.cluster != IDENTITY.cluster {
            return Ok(());
        }
        let knows_rival = theirs.record.as_ref().is_some_and(|it| it.lineage != self.lineage);
        let deferral = match self.screen(theirs) {
            Err(deferral) => deferral,
            Ok(()) if to == IDENTITY && theirs.is_connected && knows_rival => {
                Deferral::ConnectedElsewhere
            }
            Ok(()) => return Ok(()),
        };
        // The retry may reject a sole voter, unless the sender is known to be a copy.
        if matches!(self.state, State::Listening(_)) && deferral != Deferral::Duplicate {
            self.state = LISTENING;
        }
        Err(deferral)
    }

    pub(crate) fn hello(&mut self, theirs: &Side, to: Identity) -> Result<(), HandshakeError> {
        let ours = self.side(theirs.id);
        // A stale sole voter may have an outdated member ID or, while it is empty, cluster ID.
        let is_empty = !self.has_joined && !self.startup.has_data();
        let is_related = to.cluster == IDENTITY.cluster || (is_empty && to.member == OWN);
        let result = if theirs.id != OWN && to == IDENTITY {
            self.weigh(&ours, theirs)
        } else if theirs.id != OWN && is_related && theirs.is_forgotten_voter(&ours) {
            Err(HandshakeError::Stale(RejectReason::Replaced))
        } else {
            Err(HandshakeError::WrongRecipient)
        };
        match result {
            Ok(()) => {
                self.was_accepted = true;
                self.records.insert(theirs.id, ours.updated_record(theirs, false));
            }
            Err(HandshakeError::Stale(reason)) => self.state = State::Rejected(reason),
            Err(_) => {}
        }
        result
    }

    /// The stronger objection prevails. Between equal ones, a majority of the members decides.
    fn weigh(&mut self, ours: &Side, theirs: &Side) -> Result<(), HandshakeError> {
        let is_left_to_quorum = |reason| reason == RejectReason::Seen && self.is_disposable();
        let against_us = theirs.objection(ours).filter(|it| !is_left_to_quorum(it.1));
        let against_them = ours.objection(theirs);
        if let Some((strength, reason)) = against_them
            && against_us.is_none_or(|it| it.0 < strength)
        {
            return Err(HandshakeError::PeerStale(reason));
        }
        let Some((strength, reason)) = against_us else {
            let both_take_part = [ours, theirs].iter().all(|it| it.has_joined && !it.is_listening);
            return if both_take_part { Ok(()) } else { Err(HandshakeError::NotJoined) };
        };
        let was_member = self.startup.members.contains_key(&theirs.id);
        let yields = if against_them.is_some_and(|it| it.0 == strength) {
            self.objectors.extend(was_member.then_some(theirs.id));
            !self.was_accepted && 2 * self.objectors.len() > self.startup.members.len()
        } else {
            // An unlisted process may be left over from an earlier cluster with the same IDs.
            let is_listed = was_member || ids(self.store.members()).contains(&theirs.id);
            let has_peers = self.has_joined && !self.is_sole_voter();
            is_listed || !has_peers || theirs.knows_directory(ours) == Some(true)
        };
        Err(if yields { HandshakeError::Stale(reason) } else { HandshakeError::Disputed })
    }

    fn screen(&mut self, theirs: &Side) -> Result<(), Deferral> {
        if theirs.id == OWN {
            return if theirs.lineage == self.lineage { Ok(()) } else { Err(Deferral::Duplicate) };
        }
        let recorded = self.records.get(&theirs.id).map(|it| it.lineage.start());
        let observed = self.observations.get_mut(&theirs.id).filter(|_| self.has_joined);
        observed.map_or(Ok(()), |it| it.screen(&theirs.introduce(), recorded))
    }

    fn is_sole_voter(&self) -> bool {
        let lists_voter = self.store.members().iter().any(|it| it.id != OWN.0 && !it.is_learner);
        let has_grown = self.state == State::Admitted && lists_voter;
        self.startup.former_voters.is_some() && !has_grown
    }
}
