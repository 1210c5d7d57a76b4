//! Tests of the checkers.
//!
//! - `format.rs`, `fuzz.rs`: round trips and errors of the history file, and no panic on any input.
//! - `model.rs`: the model against a naive one that copies everything.
//! - `legal.rs`, `illegal.rs`: handwritten histories that must pass, or fail for a specific reason.
//! - `sessions.rs`: the revision rules that need no model.
//! - `watches.rs`, `leases.rs`: a violation of each rule, and random valid histories.
//! - `locks.rs`: mutual exclusion and fencing.
//! - `black_box.rs`: violations that are detected without server-side facts.
//! - `explaining.rs`: snapshots of the explanations.
//! - `both_checkers.rs`: both linearizability checkers on random valid and corrupted histories.
//! - `watched_writes.rs`: watch events that resolve indeterminate writes.
//!
//! Helpers:
//!
//! - `build.rs`: builders for handwritten histories.
//! - `arbitrary.rs`: records with arbitrary content.
//! - `generate.rs`, `mutate.rs`: valid histories from a seed, and corruptions of them.
//! - `random_watches.rs`: correct watches for a generated history.

mod arbitrary;
mod black_box;
mod both_checkers;
mod build;
mod explaining;
mod format;
mod fuzz;
mod generate;
mod illegal;
mod leases;
mod legal;
mod locks;
mod model;
mod mutate;
mod random_watches;
mod sessions;
mod watched_writes;
mod watches;

/// Tracks the memory use of each thread.
#[global_allocator]
static ALLOCATOR: quorate_fuzz::Memory = quorate_fuzz::Memory::SYSTEM;
