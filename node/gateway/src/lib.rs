//! The JSON gateway, which serves etcd's v3 API to HTTP clients.
//!
//! ```text
//!   POST /v3/kv/put   {"key":"Zm9v",..}  --requests.rs-->  /etcdserverpb.KV/Put   the same service,
//!                     {"header":{..}}   <--responses.rs--  message                limits and metrics
//! ```
//! Each request is transcoded to an in-process gRPC call, and so behaves exactly like one. Only the
//! path table names individual methods.
//!
//! `Grpc-Timeout` sets a deadline, by which the client gets a response. A call that is still
//! waiting for other clients is canceled, and an open stream fails.
//!
//! The server and the simulated cluster share this crate, so it has no TLS. Only Quorate's own crates
//! use it, so its items are hidden and may change.

mod call;
mod decode;
mod drained_body;
mod encode;
mod frame_limit;
mod integer;
mod paths;
mod requests;
mod responses;
mod schema;
#[cfg(test)]
mod tests;
pub mod version;

pub use self::{
    call::Call,
    drained_body::DrainedBody,
    frame_limit::{FrameLimit, FramePermit},
    paths::is_gateway_path,
    requests::{Budget, JsonRequests, max_json_bytes},
    responses::{json_response, rejection},
};

/// A gRPC message starts with a compression flag and its length.
const PREFIX: usize = 5;

/// Lets the fuzz test measure how much memory the decoder allocates.
#[cfg(test)]
#[global_allocator]
static ALLOCATOR: quorate_fuzz::Memory = quorate_fuzz::Memory::SYSTEM;
