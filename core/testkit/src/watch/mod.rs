//! The watch hub with simulated clients, and a checker for every message that they receive.

pub mod checker;
pub mod harness;
pub mod idle;
pub mod ledger;
pub mod model;
pub mod permissions;
