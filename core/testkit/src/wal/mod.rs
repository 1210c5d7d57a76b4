//! The WAL on a simulated disk with torn writes, power loss and corruption.

pub mod crash;
pub mod disk;
pub mod model;
pub mod repair;
