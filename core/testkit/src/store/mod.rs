//! The store: a harness with a Raft log and a backend, a reference model, and randomized tests.

pub mod auth;
pub mod backend;
pub mod cached;
pub mod generator;
pub mod harness;
pub mod history;
pub mod keyspace;
pub mod leases;
pub mod many_keys;
pub mod memory;
pub mod model;
pub(crate) mod responses;
pub mod usage;
pub mod v2;
