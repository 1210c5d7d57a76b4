//! The hub against everything that a watcher is promised (semantics WA-1 to WA-21).
//!
//! `ledger.rs` is a history that knows what it should be told; `rig.rs` puts a hub beside it, with
//! clients that read when they like; `judge.rs` checks each message as a client would, knowing the
//! truth. `model.rs` runs all of it at random, `rules.rs` one rule at a time, `store.rs` with the
//! real store, `backlog.rs` a hub that falls behind, `work.rs` how often it reads the history,
//! `rights.rs` users whose rights change, `rest.rs` a hub that sleeps, `planted.rs` the bugs of the
//! past (in a planted build).

mod backlog;
mod judge;
mod ledger;
pub mod model;
#[cfg(planted)]
mod planted;
pub mod rest;
mod rig;
pub mod rights;
mod rules;
mod store;
mod work;
