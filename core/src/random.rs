//! Seeded random numbers that are identical on every platform.

pub use quorate_raft::Random;
