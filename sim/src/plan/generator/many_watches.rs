//! Many watches of small ranges on one member, which are created and canceled while their keys
//! change.
//!
//! ```text
//!   k20 ....................................... k60
//!     [-----)   [---)      [--------------)              about twenty at a time
//!         [-----------------)    [--)   [-----)          every change is looked up among them
//! ```
//! A member finds the watchers of a key in an interval tree, which must keep the bounds of its
//! subtrees up to date. Watches of the whole keyspace would match even in a broken tree.

use super::PlanBuilder;
use crate::base::keyed_rng::KeyedRng;
use crate::base::time::MILLI;
use crate::plan::{Keys, Op, Put, PutLease, Request, Stream, Watch};

/// How many plans in a million have many watches.
const SHARE_PPM: u32 = 40_000;
/// The watched keys, which other clients rarely use.
const FIRST: u8 = 20;
const KEYS: u64 = 40;
/// The number of open watches before any is canceled.
const MIN_OPEN_WATCHES: usize = 20;

impl PlanBuilder {
    /// Adds many watches to a few plans, and a client that changes their keys.
    pub(super) fn many_watches(&mut self, ops: &mut Vec<Op>) {
        let rng = KeyedRng::new(self.settings.seed, "many watches");
        if !rng.happens(self.density.scale(SHARE_PPM)) {
            return;
        }
        let watcher = self.settings.clients as u8;
        self.settings.clients += 2;
        let first = ops.iter().map(|op| op.number).max().unwrap_or(0) + 1;
        let (mut open, mut left) = (Vec::new(), [self.settings.duration; 2]);
        for number in first.. {
            let rng = rng.of(u64::from(number - first));
            let watches = number % 2 == 0;
            let request = match watches {
                false => Request::Put(put(rng)),
                true if open.len() >= MIN_OPEN_WATCHES && rng.named("ends").below(2) == 0 => {
                    let which = rng.named("which").below(open.len() as u64) as usize;
                    Request::Cancel(open.swap_remove(which))
                }
                true => {
                    open.push(number);
                    Request::Watch(watch(rng))
                }
            };
            let think = (1 + rng.named("think").below(40)) * MILLI;
            let Some(rest) = left[usize::from(watches)].checked_sub(think) else { break };
            left[usize::from(watches)] = rest;
            ops.push(Op { number, client: watcher + u8::from(!watches), think, request });
        }
    }
}

fn put(rng: KeyedRng) -> Put {
    let key = FIRST + rng.named("key").below(KEYS) as u8;
    Put { key, size: Some(8), lease: PutLease::None, prev: false }
}

fn watch(rng: KeyedRng) -> Watch {
    let first = rng.named("first").below(KEYS - 1);
    let end = first + 1 + rng.named("end").below(KEYS - first);
    Watch {
        stream: Stream(0),
        keys: Keys::Span(FIRST + first as u8, FIRST + end as u8),
        from: None,
        id: None,
        without: None,
        prev: false,
        fragment: false,
        progress: false,
    }
}
