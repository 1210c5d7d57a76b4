//! Code coverage counters and a coverage-guided fuzzer.
//!
//! ```text
//!   sim/fuzz/rustc.sh   instruments each branch with a one-byte counter
//!   Reached                the counters that a run has hit
//!   fuzz::Fuzz             keeps and mutates inputs that hit new counters
//! ```
//! Only `make fuzz` builds with instrumentation and `--cfg reached`. In other builds, [`Reached`]
//! stays empty.
//!
//! This works like libFuzzer, but needs neither C++ nor a nightly compiler: every rustc includes
//! the instrumentation pass. The fuzz targets are in the tests of each crate.

mod counters;
pub mod fuzz;
mod memory;

pub use counters::{Reached, is_counting, places};
pub use memory::Memory;
