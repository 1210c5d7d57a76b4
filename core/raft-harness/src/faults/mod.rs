//! Fault injection for the messages of `quorate-raft`.

mod model;

use quorate_raft::{Envelope, NodeId, Random};

pub(crate) use self::model::{PARTS, Part, Stalls, Wire, one_in};

/// A replay prints only the messages that arrive.
fn on_lost(_: &Envelope) {}
