//! Converts between the history's types and etcd's gRPC messages.
//!
//! Clients build requests as history types, and these are converted for sending. So the recorded
//! request is always the one that was sent.

#[allow(missing_docs, unused_qualifications, clippy::all)]
mod generated {
    pub mod authpb {
        tonic::include_proto!("authpb");
    }
    pub mod mvccpb {
        tonic::include_proto!("mvccpb");
    }
    pub mod etcdserverpb {
        tonic::include_proto!("etcdserverpb");
    }
    pub mod v3lockpb {
        tonic::include_proto!("v3lockpb");
    }
}

mod request;
mod response;

pub use generated::etcdserverpb as api;
pub use generated::mvccpb;
pub use generated::v3lockpb as locks;
pub use {request::*, response::*};
