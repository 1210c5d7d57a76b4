//! Client and peer message types.
//!
//! The messages are generated from `core/proto`. Their names and field numbers must match what etcd
//! clients expect. Where the wire format uses sentinels (a range end of one zero byte, a negative
//! limit), the rest of the core uses a typed view.

mod error;
mod method;
mod range;
mod response;
mod subject;
mod timeout;
mod v2;

pub use error::{Code, Failure, RequestError, Unavailable};
pub use method::{METHODS, Method, Right};
pub use range::KeyRange;
pub use response::{Header, Response, field_len, short_header};
pub use subject::{Credentials, Login, Subject, TokenId};
pub use timeout::read_timeout;
pub use v2::{V2Error, V2Reason, V2Response, v2_path};

/// The etcd v3 API.
#[allow(missing_docs, clippy::all, clippy::pedantic)]
pub mod etcdserverpb {
    include!(concat!(env!("OUT_DIR"), "/etcdserverpb.rs"));
}

/// Keys and events.
#[allow(missing_docs, clippy::all, clippy::pedantic)]
pub mod mvccpb {
    include!(concat!(env!("OUT_DIR"), "/mvccpb.rs"));
}

/// Permissions.
#[allow(missing_docs, clippy::all, clippy::pedantic)]
pub mod authpb {
    include!(concat!(env!("OUT_DIR"), "/authpb.rs"));
}

/// The lock service.
#[allow(missing_docs, clippy::all, clippy::pedantic)]
pub mod v3lockpb {
    include!(concat!(env!("OUT_DIR"), "/v3lockpb.rs"));
}

/// The election service.
#[allow(missing_docs, clippy::all, clippy::pedantic)]
pub mod v3electionpb {
    include!(concat!(env!("OUT_DIR"), "/v3electionpb.rs"));
}

/// What members observe, for the diagnosis.
#[allow(missing_docs, clippy::all, clippy::pedantic)]
pub mod diagnosispb {
    include!(concat!(env!("OUT_DIR"), "/diagnosispb.rs"));
}

/// Log entries and messages between members.
#[allow(missing_docs, clippy::all, clippy::pedantic)]
pub mod wire {
    include!(concat!(env!("OUT_DIR"), "/quorate.rs"));
}
