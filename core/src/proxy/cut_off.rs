//! Decides when the proxy gives up the calls that wait at a member, such as locks and watches.
//!
//! A partitioned member keeps these calls open, but can never complete them. So the proxy probes each
//! member that has some. Without a leader no member serves, and the calls must survive an election.

use crate::types::Ticks;

/// A member can learn of a new leader just after another one, so a single probe proves nothing.
const REQUIRED_PROBES: u32 = 2;

/// The result of a linearizable read at one member, and if that has failed, at the others.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Probe {
    /// The member has served it.
    Serves,
    /// It has not, but another member has.
    OnlyOthersServe,
    /// No member has, as during an election.
    NoneServes,
}

/// The evidence that one member is cut off from a quorum.
#[derive(Debug, Default)]
pub struct CutOffDetector {
    consecutive: u32,
}

impl CutOffDetector {
    /// The pause between two probes.
    pub const INTERVAL: Ticks = Ticks::from_millis(2000);

    /// Records a probe. Returns whether the member's waiting calls must end.
    pub fn on_probe(&mut self, probe: Probe) -> bool {
        self.consecutive = match probe {
            Probe::OnlyOthersServe => self.consecutive.saturating_add(1),
            Probe::Serves | Probe::NoneServes => 0,
        };
        self.consecutive >= REQUIRED_PROBES
    }
}
