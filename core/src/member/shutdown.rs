//! A leader that is to stop hands its leadership over first, so that clients need not wait for an
//! election.
//!
//! ```text
//!   leads? --no--------------------------------------> stop
//!     yes --> asks to resign --> another one leads --> stop
//!                 \__ refused, or its time is over __/
//! ```
//! It does not wait for long: the other members may be down, or about to stop themselves. If a
//! member is killed instead, the cluster needs an election, and that is all.
//!
//! Not here: the choice of the next leader (`member.rs`), and the hand-over (`extensions/transfer.rs`).

use crate::api::Unavailable;
use crate::planted::Bug;
use crate::types::Ticks;

/// How long another member may take to lead.
const TIMEOUT: Ticks = Ticks::from_millis(2000);

/// How long it waits for the answers to its last calls: without a quorum there are none.
const PATIENCE: Ticks = Ticks::from_millis(500);
/// How long a call may take from its arrival until it counts as waiting.
const ARRIVAL: Ticks = Ticks::from_millis(50);

/// Everything that can happen.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ResignInput {
    /// It is to stop, and leads or does not.
    Told {
        /// Whether it leads.
        leads: bool,
    },
    /// Time has passed.
    Tick(Ticks),
    /// The request was answered.
    Answered(Result<(), Unavailable>),
}

/// What is to be done.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ResignStep {
    /// Ask to resign, and hand the answer in.
    Ask,
    /// Nothing, until there is an answer or so much time has passed.
    Wait(Ticks),
    /// Stop.
    Stop(Resigned),
}

/// How a member's leadership ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Resigned {
    /// It had none.
    Followed,
    /// Another member leads, or there is none.
    HandedOver,
    /// No other member could take over.
    Refused(Unavailable),
    /// No other member took over in time.
    Late,
}

/// The end of a member's leadership before it stops.
#[derive(Debug)]
pub struct Resign {
    left: Ticks,
}

impl Resign {
    /// For a member that is about to stop.
    #[must_use]
    pub const fn new(_: Option<Bug>) -> Self {
        Self { left: TIMEOUT }
    }

    /// Consumes one input; returns what to do.
    pub fn step(&mut self, input: ResignInput) -> ResignStep {
        match input {
            ResignInput::Told { leads: true } => ResignStep::Ask,
            ResignInput::Told { leads: false } => ResignStep::Stop(Resigned::Followed),
            ResignInput::Answered(Ok(())) => ResignStep::Stop(Resigned::HandedOver),
            ResignInput::Answered(Err(why)) => ResignStep::Stop(Resigned::Refused(why)),
            ResignInput::Tick(ticks) => {
                self.left.0 = self.left.0.saturating_sub(ticks.0);
                if self.left > Ticks(0) {
                    return ResignStep::Wait(self.left);
                }
                ResignStep::Stop(Resigned::Late)
            }
        }
    }
}

/// The calls that are under way when a member stops. It takes no new ones from then on, so these soon
/// have their answers.
#[derive(Debug)]
pub struct LastCalls {
    left: Ticks,
}

impl LastCalls {
    /// The member takes no new calls from now on.
    #[must_use]
    pub const fn new() -> Self {
        Self { left: PATIENCE }
    }

    /// So much time has passed, and so many calls wait. Returns whether the member waits for them, too.
    pub fn wait(&mut self, passed: Ticks, waiting: usize) -> bool {
        self.left = Ticks(self.left.0.saturating_sub(passed.0));
        let may_arrive = self.left.0 + ARRIVAL.0 > PATIENCE.0;
        (waiting > 0 || may_arrive) && self.left > Ticks(0)
    }
}

impl Default for LastCalls {
    fn default() -> Self {
        Self::new()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_calls_get_their_answers_if_there_are_any() {
        let mut calls = LastCalls::new();
        assert!(calls.wait(Ticks(0), 0), "one may be on its way");
        assert!(calls.wait(ARRIVAL, 1) && !calls.wait(Ticks(1), 0));
        assert!(!calls.wait(PATIENCE, 1), "without a quorum there is no answer");
    }

    #[test]
    fn it_waits_for_another_leader_and_not_for_ever() {
        let late = ResignStep::Stop(Resigned::Late);
        let refused = Err(Unavailable::Unhealthy);
        for (input, step) in [
            (ResignInput::Told { leads: false }, ResignStep::Stop(Resigned::Followed)),
            (ResignInput::Told { leads: true }, ResignStep::Ask),
            (ResignInput::Tick(Ticks(0)), ResignStep::Wait(TIMEOUT)),
            (ResignInput::Tick(Ticks(TIMEOUT.0 - 1)), ResignStep::Wait(Ticks(1))),
            (
                ResignInput::Answered(refused),
                ResignStep::Stop(Resigned::Refused(Unavailable::Unhealthy)),
            ),
            (ResignInput::Answered(Ok(())), ResignStep::Stop(Resigned::HandedOver)),
            (ResignInput::Tick(Ticks(5)), late),
        ] {
            let mut resign = Resign::new(None);
            if step == late {
                resign.step(ResignInput::Tick(Ticks(TIMEOUT.0 - 5)));
            }
            assert_eq!(resign.step(input), step, "{input:?}");
        }
    }
}
