//! Fault injection for the `raft/` and `requests/` tests: stalled threads, and lost, delayed or
//! duplicated messages.

#[expect(dead_code, reason = "only the harness partitions single links")]
#[path = "../../raft-harness/src/faults/model.rs"]
mod model;

use quorate_core::raft::Envelope;
use quorate_core::random::Random;
use quorate_core::types::NodeId;

pub(crate) use self::model::{PARTS, Part, Stalls, Wire, one_in};

impl Stalls {
    /// Stalls a single component.
    pub(crate) fn of(at: usize, part: Part) -> Self {
        Self([(at, part)].into())
    }
}

fn on_lost(envelope: &Envelope) {
    narrate!("drop {envelope}");
}
