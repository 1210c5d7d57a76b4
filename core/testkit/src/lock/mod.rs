//! Locks and elections on a single store.

pub mod harness;
pub mod world;
