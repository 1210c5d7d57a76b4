//! The generated gRPC services. The messages of etcd's are in `quorate_core::api`.

/// The etcd v3 services: clients of them, and what a server must implement.
#[allow(missing_docs, unused_qualifications, clippy::all, clippy::pedantic)]
pub mod etcdserverpb {
    include!(concat!(env!("OUT_DIR"), "/etcdserverpb.rs"));
    include!(concat!(env!("OUT_DIR"), "/server/etcdserverpb.rs"));
}

/// The service of locks.
#[allow(missing_docs, unused_qualifications, clippy::all, clippy::pedantic)]
pub mod v3lockpb {
    include!(concat!(env!("OUT_DIR"), "/server/v3lockpb.rs"));
}

/// The service of elections.
#[allow(missing_docs, unused_qualifications, clippy::all, clippy::pedantic)]
pub mod v3electionpb {
    include!(concat!(env!("OUT_DIR"), "/server/v3electionpb.rs"));
}

/// The service that tells whether a server serves, with its messages.
#[allow(missing_docs, unused_qualifications, clippy::all, clippy::pedantic)]
pub mod health {
    include!(concat!(env!("OUT_DIR"), "/grpc.health.v1.rs"));
}

/// Quorate's own services, with their messages.
#[allow(missing_docs, unused_qualifications, clippy::all, clippy::pedantic)]
pub mod quoratepb {
    include!(concat!(env!("OUT_DIR"), "/quoratepb.rs"));
}
