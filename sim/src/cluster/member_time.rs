//! The time that has passed for one member. Invariants that bound a member's time measure it here.
//!
//! Virtual time is the wrong measure under faults. A member cannot act while it is down or paused,
//! or while its consensus thread is stalled or late, and its timers follow its own clock.
//!
//! | To check that a member | Use | Pause or forward jump | Stopped clock or downtime |
//! |---|---|---|---|
//! | is not late | [`MemberTime::usable_since`] | one tick | nothing |
//! | is not early | [`MemberTime::elapsed_since`] | its length | its length |
//! | follows its clock | [`MemberTime::clock_since`] | its length | nothing |
//!
//! Election timers run on usable time in both directions, because a member must not mistake its
//! own pause for the silence of another.

use quorate_core::types::Ticks;

use crate::base::time::{Micros, TICK};

/// An instant in the life of a member, across restarts. Compare only instants of the same member.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct MemberTime {
    usable: Micros,
    clock: Micros,
    virtual_time: Micros,
}

impl MemberTime {
    /// Records a turn of consensus, before which the member's clock had advanced by `ticks`.
    pub(crate) fn advance(&mut self, ticks: Ticks) {
        self.usable += ticks.0.min(1) * TICK;
        self.clock += ticks.0 * TICK;
    }

    /// The instant at `virtual_time`, if the member has had no turn since this one.
    pub(crate) fn at(self, virtual_time: Micros) -> Self {
        Self { virtual_time, ..self }
    }

    /// The time that the member could use: the ticks at which it ran.
    pub(crate) fn usable_since(self, earlier: Self) -> Micros {
        self.usable - earlier.usable
    }

    /// The time that the member has seen pass on its clock.
    pub(crate) fn clock_since(self, earlier: Self) -> Micros {
        self.clock - earlier.clock
    }

    /// The time that has passed by the member's clock or in reality, whichever is longer.
    pub(crate) fn elapsed_since(self, earlier: Self) -> Micros {
        self.clock_since(earlier).max(self.virtual_time - earlier.virtual_time)
    }

    /// Excludes the current tick from a span that starts at this instant.
    pub(crate) fn skip_tick(&mut self) {
        self.advance(Ticks(1));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn four_ticks_of_virtual_time_under_each_fault() {
        for (fault, turns, expected) in [
            ("none", &[1, 0, 1, 1, 1][..], [4, 4, 4]),
            ("downtime", &[], [0, 0, 4]),
            ("stopped clock", &[0, 0, 0], [0, 0, 4]),
            ("slow clock", &[1, 1], [2, 2, 4]),
            ("pause", &[4], [1, 4, 4]),
            ("forward jump", &[1, 50, 1, 1], [4, 53, 53]),
        ] {
            let start = MemberTime::default();
            let mut now = start.at(4 * TICK);
            turns.iter().for_each(|ticks| now.advance(Ticks(*ticks)));
            let spans = [now.usable_since(start), now.clock_since(start), now.elapsed_since(start)];
            assert_eq!(spans.map(|span| span / TICK), expected, "{fault}");
        }
    }
}
