//! The sequential specification: how a store responds if it executes one request at a time.
//!
//! The model is as simple as possible, and has no clocks, members or failures. A checker tests
//! whether it could have produced the recorded responses.
//!
//! - `kv.rs`: the versioned keyspace, with puts, reads, deletes and compactions.
//! - `txn.rs`: transactions.
//! - `lease.rs`: leases and their attached keys.

mod digest;
mod error;
pub mod kv;
mod lease;
pub mod txn;
