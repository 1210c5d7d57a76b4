//! How members talk: over plain TCP, on whichever connection between them is open.
//!
//! ```text
//!   consensus --> link/mod.rs --> link/writer.rs ======= TCP =======> reader.rs --> inbox
//!                    ^        writes, or queues              checks       link/frames.rs
//!                    | which connection
//!   core's link --> connections.rs --> dial.rs ------------> acceptor.rs
//!                                      greets                answers      handshake.rs
//!
//!   each second: a probe <-----------> its answer                         probe.rs
//!   a new data directory ------------> join_request.rs                    directory_headers.rs
//!   is either of us stale? ----------> identity_check.rs                  evidence_header.rs
//!   is either of us a running copy? -> deferral.rs
//!   do we hold the same keys? -------> hash_request.rs
//!   who are the members? ------------> members_request.rs
//! ```
//! A connection begins as HTTP, so that whoever connects by mistake is told so, and is then
//! upgraded to a stream of envelopes. Three members spend a fifth less CPU on a small transaction
//! than with gRPC between them.
//!
//! Messages may get lost, as the core expects of a network: nothing here repeats or acknowledges
//! them.
//!
//! Not here: the messages (core's `raft/`); when to dial, and which connection is used (core's
//! `link/`).

pub mod acceptor;
mod connections;
mod deferral;
pub mod dial;
mod directory_headers;
pub mod error;
mod evidence_header;
pub mod handshake;
pub mod hash_request;
pub mod http_request;
mod identity_check;
pub mod join_request;
pub mod members_request;
pub mod migration_request;
mod probe;
mod reader;
mod release_headers;
#[cfg(test)]
mod tests;
