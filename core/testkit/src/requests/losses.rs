//! Loses some request messages between a follower and a healthy leader, while clients keep calling.
//!
//! ```text
//!   follower --request--x    retry --> leader     every call must succeed (KV-38, LE-8)
//! ```
//! Few enough are lost that the retries fit within the request timeout. The calls continue for
//! longer than that timeout, to detect later calls postponing the retry of an earlier one.

use quorate_core::raft::Message;
use quorate_core::types::Ticks;

use crate::faults::{Part, Stalls, one_in};
use crate::requests::{Cluster, Kind};

const LOSSES: u64 = 2;
/// The number of time steps, and the length of each.
const LEAPS: (u64, Ticks) = (30, Ticks(20));

/// Returns whether a message serves client requests rather than replication.
pub fn is_about_requests(message: &Message) -> bool {
    matches!(
        message,
        Message::Forward { .. }
            | Message::Returned { .. }
            | Message::AskReadIndex { .. }
            | Message::ReadIndex { .. }
            | Message::AskLeases { .. }
            | Message::TellLeases { .. }
    )
}

impl Cluster {
    pub(super) fn call_through_losses(&mut self) {
        let (leader, listed) = (self.leader(), self.listed());
        let Some(at) = listed.into_iter().find(|at| *at != leader) else { return };
        let kind = [Kind::Put, Kind::LargePut, Kind::Read, Kind::Renew][self.below(4)];
        let writes = matches!(kind, Kind::Put | Kind::LargePut);
        let mut losses = LOSSES;
        for leap in 0..LEAPS.0 {
            // A leader with a lagging store may drop forwards too.
            self.stalls =
                if leap < 2 { Stalls::of(leader, Part::Store) } else { Stalls::default() };
            // The leader may remember as few as three forwards.
            if leap < 3 || !writes {
                self.call(at, kind);
            }
            while self.move_all() {
                self.wire.queue.retain(|envelope| {
                    let may_be_lost = losses > 0 && is_about_requests(&envelope.message);
                    let is_lost = may_be_lost && one_in(&mut self.random, 3);
                    if is_lost {
                        narrate!("drop {envelope}");
                    }
                    losses -= u64::from(is_lost);
                    !is_lost
                });
            }
            self.judge.now.0 += LEAPS.1.0;
        }
    }
}
