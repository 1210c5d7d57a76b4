//! Nobody turns away from a leader that speaks, nor waits for one that does not (Raft paper §5.2, thesis §9.6).
//!
//! ```text
//!   leader's message --> follower      less than an election timeout of its own ticks
//!                        |--------------------------------------------------------------> too early
//!                        |----------------- an election timeout or more ----------------> may look for another
//! ```
//! A follower that looks for another leader too early lets the reads of its clients fail, and may depose a
//! leader that works. Others seldom help it to win, so a cluster gets over it, and no other judge sees it. And whoever
//! names a leader that has long been silent sends its clients there, even if it may not campaign itself.
//! Time is counted as members count it for elections: a pause is one tick, however long it was.
//!
//! Not here: leaders that nobody hears (`oracle/contact.rs`), who leads a settled cluster (`peace.rs`).

use quorate_core::member::Input;
use quorate_core::raft::{Envelope, Message};
use quorate_core::types::{NodeId, Term};

use super::{Name, World};
use crate::ids::index_of;
use crate::oracle::Turn;
use crate::verdict::{Invariant, Violation};

/// When a member has heard its leader, in ticks of its own.
#[derive(Clone, Copy, Debug, Default)]
pub struct Patience {
    now: u64,
    heard: Option<(Term, u64)>,
    /// The leader that it names, and for how long that has been silent.
    silent: Option<(NodeId, u64)>,
    /// When it has last taken a part of a snapshot (`kept_parts.rs`).
    part: Option<u64>,
}

impl Patience {
    /// It takes a part of a snapshot.
    pub fn note_part(&mut self) {
        self.part = Some(self.now);
    }

    /// The ticks since it last took a part.
    pub fn since_part(&self) -> Option<u64> {
        self.part.map(|at| self.now - at)
    }
}

/// Some ticks pass between a receipt and the turn in which consensus learns of it.
const SLACK: u64 = 5;

/// The leader that speaks in an input, and its term.
pub(super) fn leading(input: &Input) -> Option<(Term, NodeId)> {
    match input {
        Input::Receive(Envelope {
            from,
            term,
            message: Message::Append { .. } | Message::Heartbeat { .. } | Message::Snapshot { .. },
            ..
        }) => Some((*term, *from)),
        _ => None,
    }
}

impl World {
    /// A turn of consensus is over, in which the member was handed what `spoke`, and perhaps a tick.
    pub(super) fn check_patience(
        &mut self,
        member: usize,
        turn: &Turn,
        spoke: Option<(Term, NodeId)>,
        ticked: bool,
    ) -> Result<(), Violation> {
        self.check_silence(member, turn, spoke.is_some(), ticked)?;
        // Who was removed is not listened to any more.
        let spoke = spoke.filter(|(_, by)| !self.hosts[index_of(*by)].dismissed);
        let least = self.election_timeout().0;
        let patience = &mut self.patience[member];
        if let Some((term, _)) = spoke {
            patience.heard = Some((term, patience.now));
        }
        patience.now += u64::from(ticked);
        let Turn { before, after } = turn;
        let turns_away =
            before.leader.is_some() && after.leader.is_none() && before.term == after.term;
        let Some((_, at)) = patience.heard.filter(|(term, _)| turns_away && *term == after.term)
        else {
            return Ok(());
        };
        let silence = patience.now - at;
        if silence >= least {
            return Ok(());
        }
        let what = format!(
            "{} turns away from the leader of term {} after {silence} ticks of silence, not {least}",
            Name(member),
            after.term
        );
        Violation::of(Invariant::Patience, what)
    }

    /// No election timer runs for two election timeouts. It stands still while the term and the vote are not durable.
    fn check_silence(
        &mut self,
        member: usize,
        turn: &Turn,
        spoke: bool,
        ticked: bool,
    ) -> Result<(), Violation> {
        let most = 2 * self.election_timeout().0 + SLACK;
        let counts = ticked && self.oracle.has_durable_term(member);
        let named = turn.after.leader.filter(|leader| *leader != super::id(member));
        let silent = &mut self.patience[member].silent;
        let before = silent.filter(|(leader, _)| !spoke && Some(*leader) == named);
        *silent = named.map(|it| (it, before.map_or(0, |(_, ticks)| ticks + u64::from(counts))));
        match silent {
            Some((leader, ticks)) if *ticks > most => {
                let what = format!("{} names {leader}, silent for {ticks} ticks", Name(member));
                Violation::of(Invariant::Patience, what)
            }
            _ => Ok(()),
        }
    }
}
