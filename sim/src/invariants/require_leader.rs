//! A member without a leader closes the watch streams that require one (NL-2).
//!
//! Without a leader, a new stream is closed at once and an open one within three election timeouts.
//! With a leader, no stream is closed for that reason.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use quorate_core::watch::{Dispatch, Ending, StreamId, WatchInput};

use crate::base::violation::{Invariant, Violation};
use crate::cluster::checker::{Check, Checker};
use crate::cluster::{Cluster, Name, watch_hub};

#[derive(Debug, Default)]
pub struct RequireLeader {
    hubs: BTreeMap<usize, LedStreams>,
    /// The inputs of the current turn.
    offered: Vec<Option<Note>>,
}

impl Checker for RequireLeader {
    fn on_running(&mut self, cluster: &Cluster, member: usize) -> Check {
        let limit = watch_hub::hub_settings(cluster, member).leaderless.0;
        self.hubs.insert(member, LedStreams::new(limit));
        Ok(())
    }

    fn on_hub_inputs(&mut self, _: &Cluster, _: usize, inputs: &VecDeque<WatchInput>) -> Check {
        self.offered.clear();
        self.offered.extend(inputs.iter().map(Note::of));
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
        let Some(what) = streams.judge(&self.offered[..taken], &dispatch.endings) else {
            return Ok(());
        };
        Violation::of(Invariant::RequireLeader, format!("{} {what}", Name(member)))
    }
}

/// An independent model of one hub's streams that require a leader.
#[derive(Debug)]
pub struct LedStreams {
    /// The ticks without a leader after which the streams must be closed.
    limit: u64,
    open: BTreeSet<StreamId>,
    /// The ticks since the hub learned that there is no leader, or `None` if there is one.
    leaderless: Option<u64>,
}

/// An input that concerns these streams.
#[derive(Clone, Copy, Debug)]
pub enum Note {
    Open(StreamId),
    Close(StreamId),
    Leader(bool),
    Tick(u64),
}

impl Note {
    /// Converts a hub input, if it is relevant.
    pub fn of(input: &WatchInput) -> Option<Self> {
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

impl LedStreams {
    /// Creates the model of a new hub, which has no streams and no leader.
    pub fn new(limit: u64) -> Self {
        Self { limit, open: BTreeSet::new(), leaderless: Some(0) }
    }

    /// Applies the inputs of a turn, and checks which streams the hub closed. Describes the
    /// violation, if any.
    pub fn judge(
        &mut self,
        taken: &[Option<Note>],
        ended: &[(StreamId, Ending)],
    ) -> Option<String> {
        let (mut was_led, mut late) = (self.leaderless.is_none(), BTreeSet::new());
        for note in taken.iter().flatten() {
            match *note {
                Note::Open(stream) => {
                    self.open.insert(stream);
                    late.extend(self.leaderless.map(|_| stream));
                }
                Note::Close(stream) => {
                    self.open.remove(&stream);
                }
                Note::Leader(true) => self.leaderless = None,
                Note::Leader(false) => self.leaderless = self.leaderless.or(Some(0)),
                Note::Tick(ticks) => self.leaderless = self.leaderless.map(|since| since + ticks),
            }
            was_led &= self.leaderless.is_none();
            if self.leaderless.is_some_and(|since| since >= self.limit) {
                late.extend(&self.open);
            }
        }
        for (stream, why) in ended {
            let needed_one = self.open.remove(stream);
            if *why == Ending::NoLeader && (was_led || !needed_one) {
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
    fn a_stream_stays_too_long_or_ends_too_early() {
        let (s, end) = (StreamId(1), [(StreamId(1), Ending::NoLeader)]);
        let led = [Some(Note::Leader(true)), Some(Note::Open(s))];
        let lost = [Some(Note::Leader(false)), Some(Note::Tick(9))];
        let after = |more: &[Option<Note>], ended: &[(StreamId, Ending)]| {
            let mut streams = LedStreams::new(10);
            assert_eq!(streams.judge(&led, &[]), None);
            assert_eq!(streams.judge(&lost, &[]), None, "it may stay for ten ticks");
            streams.judge(more, ended).is_some()
        };
        assert!(!after(&[], &end));
        assert!(!after(&[Some(Note::Tick(1))], &end));
        assert!(after(&[Some(Note::Tick(1))], &[]), "it stays");
        assert!(!after(&[Some(Note::Leader(true)), Some(Note::Tick(9))], &[]));
        assert!(after(&[Some(Note::Open(StreamId(2)))], &[]), "a new one");
        let mut streams = LedStreams::new(10);
        assert_eq!(streams.judge(&led, &[]), None);
        assert!(streams.judge(&[], &end).is_some(), "there is a leader");
    }
}
