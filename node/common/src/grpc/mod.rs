//! The gRPC stubs, and the parts of the protocol that members and proxies both implement.

pub mod codec;
pub mod deadline;
pub mod framing;
mod gzip;
pub mod methods;
pub mod protocol;
pub mod request_body;
pub mod stubs;
