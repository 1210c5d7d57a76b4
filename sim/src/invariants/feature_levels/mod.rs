//! A feature is used exactly when the cluster supports it (CL-16).
//!
//! - A member proposes a transaction that puts and deletes one key only if an applied entry has
//!   raised the level, or every member, including learners, supported it at the latest handshake.
//!   Otherwise it returns the error that names the reason.
//! - The first such entry raises the level of every store, and no other entry changes it. The
//!   level survives restarts and snapshots.

mod required;

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message as _;
use quorate_core::api::wire::Command;
use quorate_core::api::wire::command::Action;
use quorate_core::api::{Failure, RequestError, Unavailable};
use quorate_core::feature::FeatureLevel;
use quorate_core::request::RequestOutcome;
use quorate_core::router::Request;
use quorate_core::store::Store;
use quorate_core::types::{Index, NodeId};

use self::required::{Required, required};
use super::reference::is_auth_error;
use crate::base::ids::index_of;
use crate::base::violation::{Invariant, Violation};
use crate::cluster::checker::{AppliedEntry, Check, Checker, ClientCall};
use crate::cluster::feature_levels::supported;
use crate::cluster::hooks::CallResult;
use crate::cluster::origin::CallOrigin;
use crate::cluster::{Cluster, Name};

/// The level according to the Raft log, and the handshakes of each process.
#[derive(Debug, Default)]
pub(crate) struct FeatureLevels {
    /// The entry that raised the level.
    raised_at: Option<Index>,
    /// The last entry that was examined for that.
    examined: Index,
    /// What a peer supported at its latest handshake, by member and peer.
    handshakes: BTreeMap<(usize, usize), FeatureLevel>,
    /// The clients' transactions in progress, by operation number.
    calls: BTreeMap<u32, Expected>,
}

/// What a member must do with a transaction, or why it must not propose it.
#[derive(Clone, Copy, Debug)]
enum Expected {
    Proposal,
    Invalid,
    OldMember(usize),
    UnknownMember(usize),
}

impl FeatureLevels {
    fn raised_in(&self, store: &Store) -> Option<Index> {
        self.raised_at.filter(|index| *index <= store.applied().index)
    }

    fn expect_of_repeated_keys(&self, cluster: &Cluster, member: usize, store: &Store) -> Expected {
        if supported(cluster, member) == FeatureLevel::BASE {
            return Expected::OldMember(member);
        }
        if self.raised_in(store).is_some() {
            return Expected::Proposal;
        }
        let peer_with = |level| {
            let mut members = store.members().iter().map(|it| index_of(NodeId(it.id)));
            members.find(|peer| {
                *peer != member && self.handshakes.get(&(member, *peer)).copied() == level
            })
        };
        let old = peer_with(Some(FeatureLevel::BASE)).map(Expected::OldMember);
        old.or_else(|| peer_with(None).map(Expected::UnknownMember)).unwrap_or(Expected::Proposal)
    }
}

impl Checker for FeatureLevels {
    fn on_running(&mut self, _: &Cluster, member: usize) -> Check {
        self.handshakes.retain(|(by, _), _| *by != member);
        Ok(())
    }

    fn on_handshake(&mut self, cluster: &Cluster, member: usize, peer: usize) -> Check {
        self.handshakes.insert((member, peer), supported(cluster, peer));
        Ok(())
    }

    fn before_admit(
        &mut self,
        cluster: &Cluster,
        member: usize,
        origin: CallOrigin,
        request: &Request,
    ) -> Check {
        if cluster.plan.settings.feature_levels
            && let (CallOrigin::Client(_, number), Request::Txn(txn)) = (origin, request)
            && let Some(store) = cluster.hosts[member].store()
        {
            let expected = match required(txn) {
                Required::Base => Expected::Proposal,
                Required::RepeatedKeys => self.expect_of_repeated_keys(cluster, member, store),
                Required::Rejection => Expected::Invalid,
            };
            self.calls.insert(number, expected);
        }
        Ok(())
    }

    fn on_client_proposal(
        &mut self,
        _: &Cluster,
        member: usize,
        call: ClientCall,
        command: &Bytes,
    ) -> Check {
        let Some(&expected) = self.calls.get(&call.number) else { return Ok(()) };
        // A member without disk space proposes an alarm instead.
        let action = Command::decode(command.clone()).unwrap_or_default().action;
        if matches!(expected, Expected::Proposal) || !matches!(action, Some(Action::Txn(_))) {
            return Ok(());
        }
        mismatch(member, "proposes", call.number, expected)
    }

    fn on_response(
        &mut self,
        _: &Cluster,
        member: usize,
        origin: CallOrigin,
        result: &CallResult,
    ) -> Check {
        let CallOrigin::Client(_, number) = origin else { return Ok(()) };
        let (Some(expected), Err(error)) = (self.calls.remove(&number), result) else {
            return Ok(());
        };
        let is_expected = match error {
            Failure::Refused(RequestError::DuplicateKey) => {
                matches!(expected, Expected::Invalid | Expected::OldMember(_))
            }
            Failure::Unavailable(Unavailable::UnknownRelease) => {
                matches!(expected, Expected::UnknownMember(_))
            }
            Failure::Refused(_) | Failure::Unavailable(_) => true,
        };
        if is_expected {
            return Ok(());
        }
        mismatch(member, &format!("returns \"{error}\" for"), number, expected)
    }

    fn on_first_apply(
        &mut self,
        cluster: &Cluster,
        member: usize,
        applied: &AppliedEntry,
    ) -> Check {
        self.examined = applied.entry.index;
        if self.raised_at.is_none()
            && let Some(Action::Txn(txn)) = &applied.command.action
            && required(txn) == Required::RepeatedKeys
            && !applied.effects.answers.iter().any(|(_, response)| is_rejected_before_txn(response))
        {
            self.raised_at = Some(self.examined);
        }
        self.on_store_change(cluster, member)
    }

    fn on_store_change(&mut self, cluster: &Cluster, member: usize) -> Check {
        let Some(store) = cluster.hosts[member].store() else { return Ok(()) };
        let (index, level, raised) =
            (store.applied().index, store.feature_level(), self.raised_in(store));
        let expected = raised.map_or(FeatureLevel::BASE, |_| FeatureLevel::REPEATED_KEYS);
        if level == expected || (raised.is_none() && index > self.examined) {
            return Ok(());
        }
        let entry = raised.map_or_else(|| "no entry".to_owned(), |index| format!("entry {index}"));
        let what = format!(
            "{} has feature level {level} at entry {index}; expected {expected}, because {entry} \
             puts and deletes the same key",
            Name(member)
        );
        Violation::of(Invariant::ClusterVersion, what)
    }
}

/// Whether an alarm or a missing permission rejected an entry before its transaction began.
fn is_rejected_before_txn(response: &RequestOutcome) -> bool {
    let RequestOutcome::Applied(Err(error)) = response else { return false };
    is_auth_error(*error) || matches!(error, RequestError::NoSpace | RequestError::Corrupt)
}

fn mismatch(member: usize, action: &str, number: u32, expected: Expected) -> Check {
    let invariant = if matches!(expected, Expected::Invalid) {
        Invariant::Rejections
    } else {
        Invariant::ClusterVersion
    };
    let expected = match expected {
        Expected::Proposal => "a proposal, because the cluster supports it".to_owned(),
        Expected::Invalid => "a duplicate key error at every feature level".to_owned(),
        Expected::OldMember(old) => {
            format!("a duplicate key error, because {} supports only feature level 0", Name(old))
        }
        Expected::UnknownMember(peer) => {
            format!("Unavailable, because {} has not reported its feature level", Name(peer))
        }
    };
    let what = format!(
        "{} {action} the transaction of operation {number}; expected {expected}",
        Name(member)
    );
    Violation::of(invariant, what)
}
