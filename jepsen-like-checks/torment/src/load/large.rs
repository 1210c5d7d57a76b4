//! Bursts of large values, which fill WAL segments quickly and stress their preallocation.
//!
//! Each value is a unique prefix padded with one repeated byte, so a saved history compresses well.
//! A round writes at most `BUDGET` bytes of padding, because the history is kept in memory.

use std::time::Duration;

use quorate_checks::history::{ByteString, Request};
use tokio::time::sleep;

use super::{LoadContext, put};
use crate::random::Random;

/// These sort after all other keys, so that the other workloads' range reads exclude them.
const KEYS: [&str; 2] = ["z0", "z1"];
const MAX_PADDING_BYTES: usize = 500_000;
/// The maximum number of padding bytes written in a round.
const BUDGET: usize = 32 << 20;
/// The limit on the puts in one burst.
const BURST: usize = 24;

/// Runs the workload until the round stops, within the budget.
pub(crate) async fn run(context: LoadContext, mut random: Random) {
    let mut client = context.client(random.fork());
    let mut remaining = BUDGET;
    let mut written = 0;
    while !context.is_stopping() {
        for _ in 0..random.below(BURST) {
            let size = random.below(MAX_PADDING_BYTES);
            if context.is_stopping() || size > remaining {
                break;
            }
            remaining -= size;
            written += 1;
            let mut value = format!("{}.{written}.", client.id().0).into_bytes();
            value.resize(value.len() + size, b'x');
            let key = *random.pick(&KEYS);
            client.call(Request::Put(put(key, ByteString::from(value)))).await;
        }
        // Sleep in short steps, so that stopping is quick.
        for _ in 0..random.below(40) {
            if !context.is_stopping() {
                sleep(Duration::from_millis(100)).await;
            }
        }
    }
}
