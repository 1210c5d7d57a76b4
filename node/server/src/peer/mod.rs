//! The peer transport.
//!
//! ```text
//!   consensus --> link/mod.rs --> link/writer.rs ======= TCP =======> reader.rs --> inbox
//!                    ^
//!                    | selects the connection
//!   core's link --> connections.rs --> dial.rs --handshake.rs--> acceptor.rs
//!
//!   probe.rs             measures the round-trip time every second
//!   join_request.rs      registers a new data directory (directory_headers.rs)
//!   identity_check.rs    detects stale data directories (evidence_header.rs)
//!   deferral.rs          holds off a second process with the same member ID
//!   hash_request.rs      fetches keyspace hashes
//!   members_request.rs   fetches the member list
//!   report_request.rs    fetches the Raft state of a member without a connection
//! ```
//!
//! A connection starts as HTTP, so that a misdirected client gets a readable error, and is then
//! upgraded to a stream of envelopes. Compared with gRPC, this saves three members a fifth of their
//! CPU time on a small transaction.
//!
//! Messages may be lost, as Raft expects. The core's `link/` decides when to dial, which connection
//! to use, and how to pace and resume bulk messages.

pub(crate) mod acceptor;
mod connections;
mod deferral;
pub(crate) mod dial;
pub(crate) mod dial_failure;
mod directory_headers;
pub(crate) mod error;
mod evidence_header;
pub(crate) mod handshake;
pub(crate) mod hash_request;
pub(crate) mod http_request;
mod identity_check;
pub(crate) mod join_request;
pub(crate) mod members_request;
pub(crate) mod migration_request;
mod probe;
mod reader;
mod release_headers;
pub(crate) mod reload_check;
pub(crate) mod report_request;
#[cfg(test)]
mod tests;
