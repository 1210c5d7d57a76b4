//! A plan is everything that decides a run, as text that a person can read and edit.
//!
//! ```text
//!   quorate plan 4
//!   members 5
//!   duration 30s
//!   workload 200
//!   fault at 2500ms for 2s isolate leader
//!   fault when leader commits nth 30 for 500ms power-loss it
//! ```
//! A plan is generated from a seed, written by hand, or shrunk from a larger one. Faults and
//! operations keep their numbers when others are removed, and random decisions refer to those
//! numbers (`base/keyed_rng.rs`). So a shorter plan is the same run with something left out.

pub mod generator;
pub(crate) mod lasting_fault;
pub mod text;
mod types;
pub(crate) mod upgrade;
pub(crate) mod validation;

pub use self::types::*;
