//! Loses some request messages between a follower and a healthy leader, while clients keep calling.
//!
//! ```text
//!   follower --request--x    retry --> leader     every call must succeed (KV-38, LE-8)
//! ```
//! Few enough are lost that the retries fit within the request timeout. The calls continue for
//! longer than that timeout, to detect later calls postponing the retry of an earlier one.

use quorate_core::raft::{Custom, Message};
use quorate_core::types::Ticks;

use crate::faults::{Part, Stalls, one_in};
use crate::requests::{Cluster, Kind};

const LOSSES: u64 = 2;
/// The number of time steps, and the length of each.
const TIME_STEPS: (u64, Ticks) = (30, Ticks(20));

/// Returns whether a message serves client requests rather than replication.
pub(crate) fn is_request_message(message: &Message) -> bool {
    matches!(
        message,
        Message::Custom(Custom::Forward { .. })
            | Message::Custom(Custom::Returned { .. })
            | Message::ReadIndex { .. }
            | Message::ReadIndexResponse { .. }
            | Message::Custom(Custom::LeaseRequests { .. })
            | Message::Custom(Custom::LeaseResponses { .. })
    )
}

impl Cluster {
    pub(super) fn call_under_message_loss(&mut self) {
        let (leader, members) = (self.leader(), self.members());
        let Some(at) = members.into_iter().find(|at| *at != leader) else { return };
        let kind = [Kind::Put, Kind::LargePut, Kind::Read, Kind::Renew][self.below(4)];
        let writes = matches!(kind, Kind::Put | Kind::LargePut);
        let mut losses = LOSSES;
        for step in 0..TIME_STEPS.0 {
            // A leader with a lagging store may drop forwards too.
            self.stalls =
                if step < 2 { Stalls::of(leader, Part::Store) } else { Stalls::default() };
            // The leader may remember as few as three forwards.
            if step < 3 || !writes {
                self.call(at, kind);
            }
            while self.process_queues() {
                self.wire.queue.retain(|envelope| {
                    let may_be_lost = losses > 0 && is_request_message(&envelope.message);
                    let is_lost = may_be_lost && one_in(&mut self.random, 3);
                    if is_lost {
                        narrate!("drop {envelope}");
                    }
                    losses -= u64::from(is_lost);
                    !is_lost
                });
            }
            self.checker.now.0 += TIME_STEPS.1.0;
        }
    }
}
