//! What every other module uses: time, seeded randomness, IDs, counters and violations.

pub mod bug;
pub mod counters;
pub mod cpu_time;
pub(crate) mod ddmin;
pub(crate) mod decimal;
pub(crate) mod fast_map;
pub(crate) mod ids;
pub mod keyed_rng;
pub mod overlaps;
pub(crate) mod panics;
pub mod shell;
pub(crate) mod spec;
pub mod time;
pub mod trace;
pub mod violation;
pub(crate) mod watchdog;
