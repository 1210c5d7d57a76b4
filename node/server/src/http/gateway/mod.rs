//! The JSON gateway: etcd's API for whoever speaks HTTP and no gRPC.
//!
//! ```text
//!   POST /v3/kv/put   {"key":"Zm9v",..}  --requests.rs-->  /etcdserverpb.KV/Put   the same service,
//!                     {"header":{..}}   <--responses.rs--  message                limits and metrics
//! ```
//! A request becomes the gRPC call that it stands for, inside of this process, and so everything that
//! holds for that call holds for it. No method and no field is named here but in the table of the paths.
//!
//! `Grpc-Timeout` says how long the client waits: there is a response by then, and a call that waits for others
//! gives up. A stream that goes on until then ends with a failure.
//!
//! **Departure**: etcd refuses clients with a certificate that names a user, because its gateway would lose
//! the name. Here it counts as with gRPC, unless a web site asks (`Origin`): a browser may send the
//! certificate of its user along with the request of any site.
//!
//! Not here: what a call does (`grpc/`), which web sites may read the responses (`http/mod.rs`).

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

pub use self::paths::is_of_gateway;

/// The response of a member that carries out no request.
pub fn refusal(why: &Status) -> Response<Body> {
    responses::failure(why, false)
}
