//! A plan: all that decides a run, as lines of text that a person can read and edit.
//!
//! ```text
//!   quorate plan 2
//!   seed 42
//!   members 3
//!   election 300ms
//!   ...
//!   fault 1 at 2500ms for 800ms isolate leader with 0 both drops
//!   fault 2 when 2 accepts nth 3 after 1200ms for 500ms power-loss it
//!   op 1 client 0 think 120ms put k1 size 24
//!   op 2 client 0 think 50ms range k0..k5 limit 3
//!   expect at least 1 power losses
//! ```
//! A plan is drawn from a seed, written by hand, or what shrinking has left of a larger one. Faults
//! and operations keep their numbers when others are taken out, and random decisions refer to them
//! by number (`base/fate.rs`). So a shorter plan is the same run with something left out. Rates are in
//! millionths.
//!
//! Invariants:
//! - P1. A plan's text reads back as the same plan.
//!
//! Not here: what clients ask (`op.rs`), the text (`text.rs`), what a stored plan must reach
//! (`expect.rs`), how a plan is drawn from a seed (`generator/mod.rs`), what a fault does
//! (`faults/mod.rs`).

mod generator;
pub mod text;
pub mod types;
