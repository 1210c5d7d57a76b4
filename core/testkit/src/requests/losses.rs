//! A healthy leader, and a follower whose clients go on calling while some of their requests are lost on the way.
//!
//! ```text
//!   follower --forward, question--x    repeated after a pause --> leader     each call must succeed (KV-38, LE-8)
//! ```
//! Few enough are lost for the repetitions to fit into a request's time. The calls last longer than that time, so
//! that later ones cannot put off the repetition of an earlier one unnoticed.
//!
//! Not here: faults that a client may notice (`mod.rs`).

use quorate_core::raft::Message;
use quorate_core::types::Ticks;

use crate::faults::{Part, Stalls, one_in};
use crate::requests::{Cluster, Kind};

const LOSSES: u64 = 2;
/// So many leaps of time, each of this length.
const LEAPS: (u64, Ticks) = (30, Ticks(20));

/// Whether a message is about requests, and not about the log.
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
            // A leader whose store is behind may drop forwards, too.
            self.stalls =
                if leap < 2 { Stalls::of(leader, Part::Store) } else { Stalls::default() };
            // It may remember only three of them.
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
