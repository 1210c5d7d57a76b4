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

use crate::base::time::{MILLI, Micros};
use crate::plan::generator::draft::Draft;
use crate::plan::generator::draws::Draws;
use crate::plan::generator::parts::{put, watch};
use crate::plan::{Keys, Request};

/// The watched keys, which other clients rarely use.
const FIRST: u8 = 20;
const KEYS: u64 = 40;
/// The number of open watches before any is canceled.
const MIN_OPEN_WATCHES: usize = 20;
const MAX_PAUSE: Micros = 40 * MILLI;

/// Adds a client that watches, and one that changes the watched keys.
pub(crate) fn add(draft: &mut Draft, draws: &mut Draws) {
    let plan = &mut draft.plan;
    let watcher = plan.add_client();
    let mut open = Vec::new();
    let mut elapsed = 0;
    while elapsed < plan.settings.duration {
        let think = draws.span(MILLI, MAX_PAUSE);
        elapsed += think;
        if open.len() >= MIN_OPEN_WATCHES && draws.chance(50) {
            let canceled = open.swap_remove(draws.below(open.len() as u64) as usize);
            plan.add_op(watcher, think, Request::Cancel(canceled));
        } else {
            open.push(plan.add_op(watcher, think, watch_a_range(draws)));
        }
    }
    plan.add_steady_client(draws, MAX_PAUSE, |draws, _| {
        Request::Put(put(FIRST + draws.below(KEYS) as u8, 8))
    });
}

fn watch_a_range(draws: &mut Draws) -> Request {
    let start = draws.below(KEYS - 1);
    let end = draws.between(start + 1, KEYS);
    Request::Watch(watch(Keys::Span(FIRST + start as u8, FIRST + end as u8), None))
}
