//! Publishes a started member's name and client URLs through the Raft log (BO-10).
//!
//! ```text
//!             a leader is known             applied
//!   Waiting --------------------> Proposed ---------> Published --+
//!      ^                            |                   |  ^      | periodic check
//!      +------- after a delay ------+ failed            |  +------+
//!      +------------- listed with other URLs -----------+
//! ```
//! Until the entry is applied, MemberList returns this member's old URLs, so it retries until it
//! succeeds. It keeps checking the list afterwards, because a delayed proposal from its previous
//! process can overwrite the new URLs.

use crate::planted::Bug;
use crate::types::Ticks;

const PAUSE: Ticks = Ticks::from_millis(200);
/// The interval between checks of the member list.
const CHECK_INTERVAL: Ticks = Ticks::from_millis(2000);

/// An input to `Publish`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PublishInput {
    /// Time has passed.
    Tick(Ticks),
    /// Whether a leader is known.
    Led(bool),
    /// The result of the proposal: whether it was applied.
    Answered(bool),
    /// The list was checked: whether it contains this member's name and URLs.
    Listed(bool),
}

/// The next action for the driver.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PublishStep {
    /// Propose the name and URLs, and pass in the result.
    Ask,
    /// Check the member list, and pass in the result.
    Look,
    /// Wait until a leader is lost or found, or until this timeout.
    Wait(Option<Ticks>),
}

/// The state machine that publishes a member's attributes.
#[derive(Debug)]
pub struct Publish {
    led: bool,
    stage: Stage,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    /// Holds the remaining retry delay.
    Waiting(Ticks),
    Asked,
    /// Holds the time until the next check.
    Known(Ticks),
}

impl Publish {
    /// Creates the state machine, with no known leader.
    #[must_use]
    pub const fn new(_: Option<Bug>) -> Self {
        Self { led: false, stage: Stage::Waiting(Ticks(0)) }
    }

    /// Consumes one input; returns what to do.
    pub fn step(&mut self, input: PublishInput) -> PublishStep {
        self.stage = match (input, self.stage) {
            (PublishInput::Led(led), stage) => {
                self.led = led;
                stage
            }
            (PublishInput::Tick(ticks), Stage::Waiting(left)) => Stage::Waiting(less(left, ticks)),
            (PublishInput::Tick(ticks), Stage::Known(left)) => Stage::Known(less(left, ticks)),
            (PublishInput::Tick(_), Stage::Asked) => Stage::Asked,
            (PublishInput::Answered(true), Stage::Asked)
            | (PublishInput::Listed(true), Stage::Known(_)) => Stage::Known(CHECK_INTERVAL),
            (PublishInput::Answered(false), Stage::Asked) => Stage::Waiting(PAUSE),
            (PublishInput::Listed(false), Stage::Known(_)) => Stage::Waiting(Ticks(0)),
            (PublishInput::Answered(_) | PublishInput::Listed(_), stage) => {
                panic!("an answer without a request, in {stage:?}")
            }
        };
        match self.stage {
            Stage::Waiting(Ticks(0)) if self.led => {
                self.stage = Stage::Asked;
                PublishStep::Ask
            }
            Stage::Known(Ticks(0)) => PublishStep::Look,
            Stage::Waiting(Ticks(0)) | Stage::Asked => PublishStep::Wait(None),
            Stage::Waiting(left) | Stage::Known(left) => PublishStep::Wait(Some(left)),
        }
    }
}

fn less(left: Ticks, ticks: Ticks) -> Ticks {
    Ticks(left.0.saturating_sub(ticks.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_asks_as_often_as_it_takes_and_sees_that_it_stays_known() {
        let mut publish = Publish::new(None);
        let left = |left| PublishStep::Wait(Some(Ticks(left)));
        for (input, step) in [
            (PublishInput::Tick(Ticks(500)), PublishStep::Wait(None)),
            (PublishInput::Led(true), PublishStep::Ask),
            (PublishInput::Led(true), PublishStep::Wait(None)),
            (PublishInput::Answered(false), left(PAUSE.0)),
            (PublishInput::Tick(Ticks(PAUSE.0 - 1)), left(1)),
            (PublishInput::Led(false), left(1)),
            (PublishInput::Tick(Ticks(9)), PublishStep::Wait(None)),
            (PublishInput::Led(true), PublishStep::Ask),
            (PublishInput::Led(false), PublishStep::Wait(None)),
            (PublishInput::Answered(true), left(CHECK_INTERVAL.0)),
            (PublishInput::Led(true), left(CHECK_INTERVAL.0)),
            (PublishInput::Tick(CHECK_INTERVAL), PublishStep::Look),
            (PublishInput::Listed(true), left(CHECK_INTERVAL.0)),
            (PublishInput::Tick(CHECK_INTERVAL), PublishStep::Look),
            (PublishInput::Listed(false), PublishStep::Ask),
        ] {
            assert_eq!(publish.step(input), step, "{input:?}");
        }
    }
}
