//! Which code a run has reached, and inputs that reach more of it.
//!
//! ```text
//!   sim/reached/rustc.sh   each branch of the program gets a counter: one byte, where the linker puts
//!                          all of them side by side
//!   Reached                the counters that a run has moved
//!   fuzz::Fuzz             inputs that move counters which no earlier one has moved are kept and varied
//! ```
//! Only `make fuzz` builds that way, with `--cfg reached`. In any other build nothing
//! counts, and [`Reached`] stays empty.
//!
//! It is what libFuzzer does, without its C++ and without a nightly compiler: the pass that adds the
//! counters is in every rustc.
//!
//! Not here: Quorate. What is read, and what must hold of it, is said in the tests of each crate.

mod counters;
pub mod fuzz;
mod memory;

pub use counters::{Reached, is_counting, places};
pub use memory::Memory;
