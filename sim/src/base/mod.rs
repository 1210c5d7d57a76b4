//! What every other module uses: time, seeded randomness, IDs, counters and violations.

pub(crate) mod audits;
pub mod backtrace;
pub mod bug;
pub mod counters;
pub(crate) mod ddmin;
pub(crate) mod decimal;
pub(crate) mod engine;
pub(crate) mod fast_map;
pub(crate) mod ids;
pub mod keyed_rng;
pub mod overlaps;
pub(crate) mod panics;
pub mod shell;
pub(crate) mod spec;
pub(crate) mod subjects;
pub mod time;
pub mod trace;
pub mod usage;
pub mod violation;
pub mod watchdog;
pub(crate) mod wording;
