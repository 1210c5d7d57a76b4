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
//! Difference from etcd: etcd rejects client certificates that name a user, because its gateway
//! would lose the name. Here they authenticate as with gRPC, unless the request has an `Origin`
//! header: a browser may attach its user's certificate to any site's request.

mod decode;
mod encode;
mod integer;
pub mod paths;
pub mod requests;
pub mod responses;
#[cfg(test)]
mod tests;

use http::Response;
use tonic::Status;
use tonic::body::Body;

pub use self::paths::is_gateway_path;

/// Builds the error response of a member that cannot serve requests.
pub fn rejection(status: &Status) -> Response<Body> {
    responses::failure(status, false)
}
