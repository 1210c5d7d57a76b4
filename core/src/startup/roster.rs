//! What a data directory remembers of itself and of the other members' directories.
//!
//! ```text
//!   another member introduces itself     known here        answer
//!   directory i                          nothing           remembered from here on
//!                                        i                 fine, unless it is an older copy of i
//!                                        j                 refused: its votes in j are forgotten
//! ```
//! An older copy may have been started as often as the original, or more often. So an introduction
//! also contains the tokens of earlier starts: if one of them differs from that of the start that
//! is known here, the directory is a copy.
//!
//! A directory that asked, but never joined, is replaced by one that has joined: the other members
//! have made sure that the former one never took part.
//!
//! Not here: the file (`file.rs`), who may join (`newcomer.rs`).

use alloc::collections::BTreeMap;

use super::{Incarnation, Start};
use crate::planted::Bug;
use crate::types::NodeId;

/// The memory of one data directory.
#[derive(Clone, PartialEq, Eq, Debug, Hash)]
pub struct Roster {
    pub(super) own: Start,
    pub(super) earlier: Earlier,
    /// Whether this directory may vote and acknowledge.
    pub(super) joined: bool,
    pub(super) others: BTreeMap<NodeId, Known>,
    /// Set once a peer has shown that this directory is stale.
    pub(super) rejection: Option<Rejection>,
}

/// The finding that a member must not take part with its data directory.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
#[non_exhaustive]
pub struct Rejection {
    /// The member that has the evidence.
    pub by: NodeId,
    /// What the evidence shows.
    pub reason: Refusal,
}

/// What is remembered of another member.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
pub struct Known {
    /// The newest start of it that is known.
    pub start: Start,
    /// Whether it was known here before this directory promised anything.
    pub founder: bool,
    /// Whether it has joined, as far as is known.
    pub joined: bool,
}

/// What a member says of itself.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
pub struct Introduction {
    /// Who it is.
    pub member: NodeId,
    /// Which data directory it has.
    pub start: Start,
    /// The starts on it before that one.
    pub earlier: Earlier,
    /// Whether that has joined.
    pub joined: bool,
}

/// The tokens of the starts before one, the newest first. 0: there was none, or it was made by a
/// release that did not keep it, or too long ago.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Hash)]
pub struct Earlier(pub [u64; 32]);

/// What the answering member knows from elsewhere.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Hash)]
pub struct Status {
    /// Whether it has promised something: it has voted, or its log holds more than the founding
    /// entry.
    pub promised: bool,
    /// Whether its key space shows that the asking member was ready once: it took part, with some
    /// directory.
    pub published: bool,
    /// Whether the asking member was removed from the cluster.
    pub removed: bool,
    /// Ignored; see [`mod@crate::planted`].
    pub planted: Option<Bug>,
}

/// Why a member must not take part with a directory.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
pub enum Refusal {
    /// Its member asked with another directory before, and may have joined with it.
    Seen,
    /// Its member took part with another directory.
    Replaced,
    /// It is an older copy: its member took part with a newer state of it.
    Copy,
    /// Its member was removed from the cluster.
    Removed,
}

/// A directory that has joined, and has no log: what it promised is lost.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LogLost;

impl Roster {
    /// The memory of a new directory.
    #[must_use]
    pub fn new(directory: Incarnation) -> Self {
        let own = Start { directory, number: 0, token: 0 };
        Self {
            own,
            earlier: Earlier::default(),
            joined: false,
            others: BTreeMap::new(),
            rejection: None,
        }
    }

    /// A process starts on a directory. `promised`: whether its log holds promises; none if there
    /// is no log. A log with promises has joined, whatever is remembered: releases without a memory
    /// wrote into it. A directory without a memory is `fresh`; `token` is a random number.
    pub fn start(
        remembered: Option<Self>,
        promised: Option<bool>,
        fresh: Incarnation,
        token: u64,
    ) -> Result<Self, LogLost> {
        let mut roster = remembered.unwrap_or_else(|| Self::new(fresh));
        if roster.joined && promised.is_none() {
            return Err(LogLost);
        }
        roster.joined |= promised == Some(true);
        roster.earlier.add(roster.own.token);
        roster.own = Start { number: roster.own.number + 1, token, ..roster.own };
        Ok(roster)
    }

    /// This member may vote and acknowledge from here on (D2).
    pub fn join(&mut self) {
        self.joined = true;
    }

    /// Whether it may.
    #[must_use]
    pub fn has_joined(&self) -> bool {
        self.joined
    }

    /// Whether any other member has ever been recorded here.
    #[must_use]
    pub fn has_peers(&self) -> bool {
        !self.others.is_empty()
    }

    /// What `member`, which this directory belongs to, says to others.
    #[must_use]
    pub fn introduce(&self, member: NodeId) -> Introduction {
        let Self { own, earlier, joined, .. } = *self;
        Introduction { member, start: own, earlier, joined }
    }

    /// Another member introduces itself. What changes must be durable before it is answered (D1).
    pub fn meet(&mut self, said: &Introduction, status: Status) -> Result<Known, Refusal> {
        let known = self.others.get(&said.member).copied();
        said.check(known, status)?;
        let Introduction { start, joined, .. } = *said;
        let known = match known {
            None => Known { start, founder: !status.promised, joined },
            Some(known) if said.has_directory_of(known) => {
                Known { start, joined: known.joined || joined, ..known }
            }
            Some(_) => Known { start, founder: false, joined },
        };
        self.others.insert(said.member, known);
        Ok(known)
    }
}

impl Introduction {
    /// Compares the introduction with what a peer has recorded about its member.
    pub(super) fn check(&self, known: Option<Known>, status: Status) -> Result<(), Refusal> {
        match known {
            _ if status.removed => Err(Refusal::Removed),
            None if status.published && !self.joined => Err(Refusal::Replaced),
            Some(known) if self.has_directory_of(known) => {
                if self.goes_on_from(known.start) {
                    Ok(())
                } else {
                    Err(Refusal::Copy)
                }
            }
            Some(known) if known.joined => Err(Refusal::Replaced),
            Some(_) if !self.joined => Err(Refusal::Seen),
            Some(_) | None => Ok(()),
        }
    }

    fn has_directory_of(&self, known: Known) -> bool {
        known.start.directory == self.start.directory
    }

    /// Whether this start came after one on the same directory, or is that one. Of two starts with
    /// the same number, only the first that introduced itself is accepted.
    fn goes_on_from(&self, known: Start) -> bool {
        let Some(since) = self.start.number.checked_sub(known.number) else { return false };
        let then = match usize::try_from(since) {
            Ok(0) => Some(self.start.token),
            Ok(since) => self.earlier.token(since),
            Err(_) => None,
        };
        then.is_none_or(|token| token == known.token)
    }
}

impl Earlier {
    /// The token of the start so many before, if it is known.
    fn token(&self, before: usize) -> Option<u64> {
        self.0.get(before - 1).copied().filter(|token| *token != 0)
    }

    /// All up to the oldest one that is known.
    #[must_use]
    pub fn known(&self) -> &[u64] {
        let oldest = self.0.iter().rposition(|token| *token != 0);
        &self.0[..oldest.map_or(0, |oldest| oldest + 1)]
    }

    /// Adds the token of the start before.
    fn add(&mut self, token: u64) {
        self.0.rotate_right(1);
        self.0[0] = token;
    }
}

impl Refusal {
    /// Its name in the identity file and in the handshake.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Seen => "seen",
            Self::Replaced => "replaced",
            Self::Copy => "copy",
            Self::Removed => "removed",
        }
    }

    /// The inverse of [`Self::name`].
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        let all = [Self::Seen, Self::Replaced, Self::Copy, Self::Removed];
        all.into_iter().find(|reason| reason.name() == name)
    }

    /// Whether the refused member certainly took part with another state of its data.
    #[must_use]
    pub fn is_certain(self) -> bool {
        match self {
            Self::Replaced | Self::Copy | Self::Removed => true,
            Self::Seen => false,
        }
    }
}
