//! Watches that start now, at old revisions, at compacted ones and at future ones, by fast and slow
//! readers.
//!
//! There are few streams with several watches each, because watches disturb each other only on one
//! stream.

use super::PlanBuilder;
use super::ops::Workload;
use crate::base::time::MILLI;
use crate::plan::{Filter, Keys, Op, Request, Stream, Watch};

impl PlanBuilder {
    /// Generates a watch request. `assign_cancel_targets` fills in the target of a cancel later.
    pub(super) fn watch_request(&mut self, workload: &Workload) -> Request {
        let stream = Stream(self.pick(&[0, 0, 1]));
        match self.random.below(20) {
            0..10 => Request::Watch(self.watch(stream, workload)),
            10..13 => Request::Progress(stream),
            13..17 => {
                let slow = self.span(5 * MILLI, 600 * MILLI);
                Request::Pace(stream, self.pick(&[MILLI, slow, slow]))
            }
            17..19 => Request::Cancel(0),
            _ => Request::Close(stream),
        }
    }

    fn watch(&mut self, stream: Stream, workload: &Workload) -> Watch {
        let keys = if self.chance(50) { Keys::From(0) } else { self.keys(workload) };
        let from = if self.chance(60) { Some(self.read_revision()) } else { None };
        let without = if self.chance(20) { Some(self.pick(Filter::ALL)) } else { None };
        let id = if self.chance(15) { Some(self.between(1, 3) as i64) } else { None };
        Watch {
            stream,
            keys,
            from,
            id,
            without,
            prev: self.chance(40),
            fragment: self.chance(40),
            progress: self.chance(40),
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
                Request::Cancel(self.pick(&earlier))
            };
        }
    }
}
