//! A member without a leader closes the watch streams that require one (NL-2).
//!
//! Without a leader, a new stream is closed at once and an open one within three election timeouts.
//! With a leader, no stream is closed for that reason.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use quorate_core::watch::{CloseReason, Dispatch, StreamId, WatchInput};

use crate::base::violation::{Invariant, Violation};
use crate::cluster::checker::{Check, Checker};
use crate::cluster::{Cluster, Name, watch_hub};

#[derive(Debug, Default)]
pub(crate) struct RequireLeader {
    hubs: BTreeMap<usize, HubModel>,
    /// The inputs of the current turn.
    offered: Vec<Option<ModelInput>>,
}

impl Checker for RequireLeader {
    fn on_running(&mut self, cluster: &Cluster, member: usize) -> Check {
        let limit = watch_hub::hub_settings(cluster, member).leaderless.0;
        self.hubs.insert(member, HubModel::new(limit));
        Ok(())
    }

    fn on_hub_inputs(&mut self, _: &Cluster, _: usize, inputs: &VecDeque<WatchInput>) -> Check {
        self.offered.clear();
        self.offered.extend(inputs.iter().map(ModelInput::of));
        Ok(())
    }

    fn on_hub_turn(
        &mut self,
        _: &Cluster,
        member: usize,
        taken: usize,
        dispatch: &Dispatch,
    ) -> Check {
        let streams = self.hubs.get_mut(&member).expect("the member is running");
        let Some(what) = streams.check_turn(&self.offered[..taken], &dispatch.endings) else {
            return Ok(());
        };
        Violation::of(Invariant::RequireLeader, format!("{} {what}", Name(member)))
    }
}

/// An independent model of one hub's streams that require a leader.
#[derive(Debug)]
pub(crate) struct HubModel {
    /// The ticks without a leader after which the streams must be closed.
    limit: u64,
    open: BTreeSet<StreamId>,
    /// The ticks since the hub learned that there is no leader, or `None` if there is one.
    leaderless: Option<u64>,
}

/// An input that concerns these streams.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ModelInput {
    Open(StreamId),
    Close(StreamId),
    Leader(bool),
    Tick(u64),
}

impl ModelInput {
    /// Converts a hub input, if it is relevant.
    pub(crate) fn of(input: &WatchInput) -> Option<Self> {
        match input {
            WatchInput::Open { stream, needs_leader: true, .. } => Some(Self::Open(*stream)),
            WatchInput::Close(stream) => Some(Self::Close(*stream)),
            WatchInput::Leader { known, .. } => Some(Self::Leader(*known)),
            WatchInput::Tick(ticks) => Some(Self::Tick(ticks.0)),
            WatchInput::Open { needs_leader: false, .. }
            | WatchInput::Create(..)
            | WatchInput::Cancel(..)
            | WatchInput::Progress(_)
            | WatchInput::Drained { .. }
            | WatchInput::Published { .. }
            | WatchInput::Installed { .. }
            | WatchInput::Now { .. }
            | WatchInput::Auth(_)
            | WatchInput::History(_)
            | WatchInput::Compacted(_)
            | WatchInput::Stop => None,
        }
    }
}

impl HubModel {
    /// Creates the model of a new hub, which has no streams and no leader.
    pub(crate) fn new(limit: u64) -> Self {
        Self { limit, open: BTreeSet::new(), leaderless: Some(0) }
    }

    /// Applies the inputs of a turn, and checks which streams the hub closed. Describes the
    /// violation, if any.
    pub(crate) fn check_turn(
        &mut self,
        taken: &[Option<ModelInput>],
        ended: &[(StreamId, CloseReason)],
    ) -> Option<String> {
        let (mut had_leader, mut late) = (self.leaderless.is_none(), BTreeSet::new());
        for input in taken.iter().flatten() {
            match *input {
                ModelInput::Open(stream) => {
                    self.open.insert(stream);
                    late.extend(self.leaderless.map(|_| stream));
                }
                ModelInput::Close(stream) => {
                    self.open.remove(&stream);
                }
                ModelInput::Leader(true) => self.leaderless = None,
                ModelInput::Leader(false) => self.leaderless = self.leaderless.or(Some(0)),
                ModelInput::Tick(ticks) => {
                    self.leaderless = self.leaderless.map(|since| since + ticks);
                }
            }
            had_leader &= self.leaderless.is_none();
            if self.leaderless.is_some_and(|since| since >= self.limit) {
                late.extend(&self.open);
            }
        }
        for (stream, reason) in ended {
            let requires_leader = self.open.remove(stream);
            if *reason == CloseReason::NoLeader && (had_leader || !requires_leader) {
                return Some(format!(
                    "closes watch stream {stream} with \"no leader\", although it has a leader \
                     or the stream requires none"
                ));
            }
        }
        let stays = late.intersection(&self.open).next();
        stays.map(|stream| {
            format!(
                "has no leader, but keeps watch stream {stream} open; expected it to fail with \
                 \"no leader\""
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_streams_closed_too_late_or_too_early() {
        let (s, end) = (StreamId(1), [(StreamId(1), CloseReason::NoLeader)]);
        let led = [Some(ModelInput::Leader(true)), Some(ModelInput::Open(s))];
        let lost = [Some(ModelInput::Leader(false)), Some(ModelInput::Tick(9))];
        let after = |more: &[Option<ModelInput>], ended: &[(StreamId, CloseReason)]| {
            let mut streams = HubModel::new(10);
            assert_eq!(streams.check_turn(&led, &[]), None);
            assert_eq!(streams.check_turn(&lost, &[]), None, "it may stay for ten ticks");
            streams.check_turn(more, ended).is_some()
        };
        assert!(!after(&[], &end));
        assert!(!after(&[Some(ModelInput::Tick(1))], &end));
        assert!(after(&[Some(ModelInput::Tick(1))], &[]), "it stays");
        assert!(!after(&[Some(ModelInput::Leader(true)), Some(ModelInput::Tick(9))], &[]));
        assert!(after(&[Some(ModelInput::Open(StreamId(2)))], &[]), "a new one");
        let mut streams = HubModel::new(10);
        assert_eq!(streams.check_turn(&led, &[]), None);
        assert!(streams.check_turn(&[], &end).is_some(), "there is a leader");
    }
}
