//! `workload N`, which stands for N `op` lines. What it generates is part of the format.

use crate::base::keyed_rng::KeyedRng;
use crate::base::time::{MILLI, Span};
use crate::plan::Settings;

pub(crate) const MAX_OPERATIONS: u64 = 10_000;
const KEYS: u64 = 5;

/// Returns the lines of `count` operations, spread over all clients and the plan's duration.
pub(crate) fn lines(count: u64, settings: &Settings) -> Vec<String> {
    let (clients, rng) = (settings.clients, KeyedRng::new(settings.seed, "workload"));
    // A client's pauses add up to at most the duration, and to three quarters of it on average.
    let max_pause = settings.duration / (count.div_ceil(clients) + 1);
    let line = |index: u64| {
        let rng = rng.of(index);
        let key = rng.named("key").below(KEYS);
        let request = match rng.named("request").below(20) {
            _ if index == 0 => "watch s1 k0.. prev".to_owned(),
            0..6 => format!("put k{key} size 100"),
            6..11 => format!("range k{key}"),
            11..13 => "range k0..".to_owned(),
            13..16 => format!("txn if mod k{key} = seen then put k{key} else range k{key} end"),
            16 => format!("delete k{key} prev"),
            17 => "compact back 5".to_owned(),
            18 => "grant l1 ttl 2".to_owned(),
            _ => format!("put k{key} lease l1"),
        };
        let pause = (max_pause - rng.named("pause").below(max_pause / 2 + 1)) / MILLI * MILLI;
        format!("op client {} think {} {request}", index % clients, Span(pause))
    };
    (0..count).map(line).collect()
}
