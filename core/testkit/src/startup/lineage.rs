//! The true history of a data directory: all of its starts, including those before it was copied.

use std::fmt;

use quorate_core::random::Random;
use quorate_core::startup::{self, Earlier, Incarnation, Introduction, Roster, Start};
use quorate_core::types::NodeId;

use super::scenario::mostly;
use crate::wal::disk::Disk;

/// The number of earlier starts that a directory records.
const REMEMBERED: usize = 32;

#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Lineage {
    pub directory: Incarnation,
    /// A random token for each start.
    starts: Vec<u64>,
    /// The number of earlier starts that its introduction has.
    remembered: usize,
}

impl Lineage {
    pub(crate) fn new(random: &mut Random) -> Self {
        Self { directory: Incarnation(token(random)), starts: Vec::new(), remembered: REMEMBERED }
            .restarted(random)
    }

    /// A restart, an older copy that was started, or an emptied directory.
    pub(crate) fn successor(&self, random: &mut Random) -> Self {
        match random.below(4) {
            0 => Self::new(random),
            1 => self.prefix(random.below(self.starts.len() as u64)).restarted(random),
            _ => self.clone().restarted(random),
        }
    }

    /// The same start, in a release that did not record earlier ones.
    pub(crate) fn without_history(self) -> Self {
        Self { remembered: 0, ..self }
    }

    /// This start or an earlier one.
    pub(crate) fn ancestor(&self, random: &mut Random) -> Self {
        self.prefix(1 + random.below(self.starts.len() as u64))
    }

    /// Whether it provably lacks the latest start of `known`, on the same directory.
    pub(crate) fn has_forked_from(&self, known: &Self) -> bool {
        !self.starts.starts_with(&known.starts)
            && self.starts.len() <= known.starts.len() + self.remembered
    }

    pub(crate) fn start(&self) -> Start {
        let (number, token) = (self.starts.len() as u64, *self.starts.last().unwrap());
        Start { directory: self.directory, number, token }
    }

    pub(crate) fn introduce(&self, member: NodeId, joined: bool) -> Introduction {
        let mut tokens = self.starts.iter().rev().skip(1).take(self.remembered);
        let earlier = Earlier([(); REMEMBERED].map(|()| tokens.next().map_or(0, |it| *it)));
        Introduction { member, start: self.start(), earlier, joined }
    }

    /// Lets the core count the same starts, and write and read the identity file.
    pub(crate) fn record(&self, joined: bool, disk: &mut Disk) -> Roster {
        let start =
            |roster, token: &u64| Roster::start(roster, Some(joined), self.directory, *token).ok();
        disk.run_all(&self.starts.iter().fold(None, start).unwrap().save());
        startup::read(disk).unwrap().unwrap()
    }

    fn prefix(&self, starts: u64) -> Self {
        Self { starts: self.starts[..starts as usize].to_vec(), ..*self }
    }

    fn restarted(mut self, random: &mut Random) -> Self {
        let count = mostly(random, 1, 2, &[2, 2, 2, 3, 3, REMEMBERED + 1, REMEMBERED + 2]);
        self.starts.extend((0..count).map(|_| token(random)));
        self
    }
}

impl fmt::Debug for Lineage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Start { directory, number, token } = self.start();
        write!(f, "start {number} ({token:x}) of directory {directory}")
    }
}

fn token(random: &mut Random) -> u64 {
    1 + random.below(1 << 48)
}
