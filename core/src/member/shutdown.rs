//! Graceful shutdown. A leader transfers leadership before it stops, so that clients need not wait
//! for an election.
//!
//! The wait is short, because the other members may be down or stopping too. If the transfer fails
//! or the member is killed, the only cost is an election.

use crate::api::Unavailable;
use crate::types::Ticks;

/// The timeout for the leadership transfer.
const TIMEOUT: Ticks = Ticks::from_millis(2000);

/// The timeout for pending requests, which never complete without a quorum.
const DRAIN_TIMEOUT: Ticks = Ticks::from_millis(500);
/// The time that a received request may take to be registered as pending.
const MIN_DRAIN_TIME: Ticks = Ticks::from_millis(50);

/// An input to `Resign`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ResignInput {
    /// Shutdown was requested.
    Told {
        /// Whether the member is the leader.
        leads: bool,
    },
    /// Time has passed.
    Tick(Ticks),
    /// The result of the resign request.
    Answered(Result<(), Unavailable>),
}

/// The next action for the driver.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ResignStep {
    /// Submit a resign request, and pass in the result.
    Ask,
    /// Wait for the result, for at most this long.
    Wait(Ticks),
    /// Stop.
    Stop(Resigned),
}

/// How a member's leadership ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Resigned {
    /// The member was not the leader.
    Followed,
    /// Another member leads, or this is the only member.
    HandedOver,
    /// No other member could take over.
    Refused(Unavailable),
    /// No other member took over in time.
    Late,
}

/// The state machine that transfers leadership before shutdown.
#[derive(Debug)]
pub struct Resign {
    left: Ticks,
}

impl Default for Resign {
    /// Creates the state machine for a member that is about to stop.
    fn default() -> Self {
        Self { left: TIMEOUT }
    }
}

impl Resign {
    /// Consumes one input; returns what to do.
    pub fn step(&mut self, input: ResignInput) -> ResignStep {
        match input {
            ResignInput::Told { leads: true } => ResignStep::Ask,
            ResignInput::Told { leads: false } => ResignStep::Stop(Resigned::Followed),
            ResignInput::Answered(Ok(())) => ResignStep::Stop(Resigned::HandedOver),
            ResignInput::Answered(Err(error)) => ResignStep::Stop(Resigned::Refused(error)),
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

/// Decides how long a stopping member waits for its pending requests.
#[derive(Debug)]
pub struct RequestDrain {
    left: Ticks,
}

impl RequestDrain {
    /// Starts draining. The member must no longer accept requests.
    #[must_use]
    pub const fn new() -> Self {
        Self { left: DRAIN_TIMEOUT }
    }

    /// Advances time, and returns whether to keep waiting, given the number of `waiting` requests.
    pub fn wait(&mut self, elapsed: Ticks, waiting: usize) -> bool {
        self.left = Ticks(self.left.0.saturating_sub(elapsed.0));
        let may_arrive = self.left.0 + MIN_DRAIN_TIME.0 > DRAIN_TIMEOUT.0;
        (waiting > 0 || may_arrive) && self.left > Ticks(0)
    }
}

impl Default for RequestDrain {
    fn default() -> Self {
        Self::new()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn drain_waits_for_pending_requests_until_the_timeout() {
        let mut calls = RequestDrain::new();
        assert!(calls.wait(Ticks(0), 0), "one may be on its way");
        assert!(calls.wait(MIN_DRAIN_TIME, 1) && !calls.wait(Ticks(1), 0));
        assert!(!calls.wait(DRAIN_TIMEOUT, 1), "without a quorum there is no answer");
    }

    #[test]
    fn resign_waits_for_a_new_leader_until_the_timeout() {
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
            let mut resign = Resign::default();
            if step == late {
                resign.step(ResignInput::Tick(Ticks(TIMEOUT.0 - 5)));
            }
            assert_eq!(resign.step(input), step, "{input:?}");
        }
    }
}
