//! Members whose WAL is corrupted twice, without any recovery in between.
//!
//! ```text
//!   rot: entries are lost --> it hears leaders, and no leader hears it --> rot again: what had it promised?
//!                             new terms are written, and no entries
//! ```
//! As soon as it has an entry of a later leader, what it had promised before matters no more. So nobody may learn which
//! entries it lacks.
//!
//! Drawn as fates of its own (`base/fate.rs`), so that it does not change what else a seed draws.
//!
//! Not here: damage while entries come back (`wal_corruption.rs`).

use super::Draw;
use crate::base::fate::Fate;
use crate::base::time::{MILLI, SECOND};
use crate::plan::types::{Direction, FaultKind, Files, InFlight, Target, Trigger};

/// How many runs in a million have such members.
const RUNS: u32 = 60_000;

impl Draw {
    /// Adds such a member to a few runs.
    pub(super) fn wal_corrupted_twice(&mut self) {
        let fate = Fate::new(self.settings.seed, "damaged twice");
        if self.settings.members < 3 || !fate.happens(self.density.of(RUNS)) {
            return;
        }
        // What the store holds is not lost with the log. Without any of it the second damage is beyond repair.
        self.settings.backend_batch_interval = SECOND;
        let election = self.settings.election_timeout;
        let whom = Target::Member(fate.named("member").below(self.settings.members) as u8 + 1);
        let begin = 1900 * MILLI + fate.named("at").below(500) * MILLI;
        let rot = FaultKind::Rot(whom, Files::Entries);
        self.add(Trigger::At(begin), 20 * MILLI, rot.clone());
        // If the newest term is damaged, nothing can be mended: there must be others before it.
        let mut at = begin;
        for _ in 0..3 + fate.named("leaders").below(2) {
            at += 3 * election;
            self.add(Trigger::At(at), 10 * MILLI, FaultKind::Crash(Target::Leader));
        }
        at += 3 * election;
        self.add(Trigger::At(at), 20 * MILLI, rot);
        let silent = FaultKind::Isolate {
            target: whom,
            with: 0,
            direction: Direction::Out,
            in_flight: InFlight::Drops,
        };
        self.add(Trigger::At(begin), at + 100 * MILLI - begin, silent);
    }
}
