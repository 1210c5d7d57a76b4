//! Watches that start now, at old revisions, at compacted ones and at future ones, by fast and slow
//! readers.
//!
//! There are few streams with several watches each, because watches disturb each other only on one
//! stream.

use super::Requests;
use crate::base::time::MILLI;
use crate::plan::{Filter, Keys, Op, Request, Stream, Watch};

impl Requests<'_> {
    /// Generates a watch request. `assign_cancel_targets` fills in the target of a cancel later.
    pub(super) fn watch_request(&mut self) -> Request {
        let stream = Stream(self.draws.pick(&[0, 0, 1]));
        match self.draws.below(20) {
            0..10 => Request::Watch(self.watch(stream)),
            10..13 => Request::Progress(stream),
            13..17 => {
                let slow = self.draws.span(5 * MILLI, 600 * MILLI);
                Request::Pace(stream, self.draws.pick(&[MILLI, slow, slow]))
            }
            17..19 => Request::Cancel(0),
            _ => Request::Close(stream),
        }
    }

    fn watch(&mut self, stream: Stream) -> Watch {
        let keys = if self.draws.chance(50) { Keys::From(0) } else { self.keys() };
        let from = if self.draws.chance(60) { Some(self.read_revision()) } else { None };
        let without = if self.draws.chance(20) { Some(self.draws.pick(Filter::ALL)) } else { None };
        let id = if self.draws.chance(15) { Some(self.draws.between(1, 3) as i64) } else { None };
        Watch {
            stream,
            keys,
            from,
            id,
            without,
            prev: self.draws.chance(40),
            fragment: self.draws.chance(40),
            progress: self.draws.chance(40),
        }
    }

    /// Points each cancel at an earlier watch of its client. If there is none, it becomes a
    /// progress request.
    pub(super) fn assign_cancel_targets(&mut self, ops: &mut [Op]) {
        for at in 0..ops.len() {
            if ops[at].request != Request::Cancel(0) {
                continue;
            }
            let client = ops[at].client;
            let begun = |op: &&Op| op.client == client && matches!(op.request, Request::Watch(_));
            let earlier: Vec<u32> = ops[..at].iter().filter(begun).map(|op| op.number).collect();
            ops[at].request = if earlier.is_empty() {
                Request::Progress(Stream(0))
            } else {
                Request::Cancel(self.draws.pick(&earlier))
            };
        }
    }
}
