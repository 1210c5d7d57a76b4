//! Converts between the history's types and etcd's gRPC messages.
//!
//! Clients build requests as history types, and these are converted for sending. So the recorded
//! request is always the one that was sent.

#[allow(missing_docs, unreachable_pub, unused_qualifications, clippy::all)]
mod generated {
    pub(crate) mod authpb {
        tonic::include_proto!("authpb");
    }
    pub(crate) mod mvccpb {
        tonic::include_proto!("mvccpb");
    }
    pub(crate) mod etcdserverpb {
        tonic::include_proto!("etcdserverpb");
    }
    pub(crate) mod v3lockpb {
        tonic::include_proto!("v3lockpb");
    }
}

mod request;
mod response;

pub(crate) use generated::etcdserverpb as api;
pub(crate) use generated::mvccpb;
pub(crate) use generated::v3lockpb as locks;
pub(crate) use {request::*, response::*};
