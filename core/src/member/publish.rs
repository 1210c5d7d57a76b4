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

use crate::types::Ticks;

const RETRY_INTERVAL: Ticks = Ticks::from_millis(200);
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
    has_leader: bool,
    stage: Stage,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    /// Holds the remaining retry delay.
    Waiting(Ticks),
    Proposed,
    /// Holds the time until the next check.
    Published(Ticks),
}

impl Default for Publish {
    /// Creates the state machine, with no known leader.
    fn default() -> Self {
        Self { has_leader: false, stage: Stage::Waiting(Ticks(0)) }
    }
}

impl Publish {
    /// Consumes one input; returns what to do.
    pub fn step(&mut self, input: PublishInput) -> PublishStep {
        self.stage = match (input, self.stage) {
            (PublishInput::Led(has_leader), stage) => {
                self.has_leader = has_leader;
                stage
            }
            (PublishInput::Tick(ticks), Stage::Waiting(left)) => {
                Stage::Waiting(saturating_sub(left, ticks))
            }
            (PublishInput::Tick(ticks), Stage::Published(left)) => {
                Stage::Published(saturating_sub(left, ticks))
            }
            (PublishInput::Tick(_), Stage::Proposed) => Stage::Proposed,
            (PublishInput::Answered(true), Stage::Proposed)
            | (PublishInput::Listed(true), Stage::Published(_)) => Stage::Published(CHECK_INTERVAL),
            (PublishInput::Answered(false), Stage::Proposed) => Stage::Waiting(RETRY_INTERVAL),
            (PublishInput::Listed(false), Stage::Published(_)) => Stage::Waiting(Ticks(0)),
            (PublishInput::Answered(_) | PublishInput::Listed(_), stage) => {
                panic!("an answer without a request, in {stage:?}")
            }
        };
        match self.stage {
            Stage::Waiting(Ticks(0)) if self.has_leader => {
                self.stage = Stage::Proposed;
                PublishStep::Ask
            }
            Stage::Published(Ticks(0)) => PublishStep::Look,
            Stage::Waiting(Ticks(0)) | Stage::Proposed => PublishStep::Wait(None),
            Stage::Waiting(left) | Stage::Published(left) => PublishStep::Wait(Some(left)),
        }
    }
}

fn saturating_sub(left: Ticks, ticks: Ticks) -> Ticks {
    Ticks(left.0.saturating_sub(ticks.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retries_until_applied_and_republishes_if_overwritten() {
        let mut publish = Publish::default();
        let left = |left| PublishStep::Wait(Some(Ticks(left)));
        for (input, step) in [
            (PublishInput::Tick(Ticks(500)), PublishStep::Wait(None)),
            (PublishInput::Led(true), PublishStep::Ask),
            (PublishInput::Led(true), PublishStep::Wait(None)),
            (PublishInput::Answered(false), left(RETRY_INTERVAL.0)),
            (PublishInput::Tick(Ticks(RETRY_INTERVAL.0 - 1)), left(1)),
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
