//! The generated gRPC services. etcd's message types are in `quorate_core::api`.

/// Clients and server traits for the etcd v3 services.
#[allow(missing_docs, unused_qualifications, clippy::all, clippy::pedantic)]
pub mod etcdserverpb {
    include!(concat!(env!("OUT_DIR"), "/etcdserverpb.rs"));
    include!(concat!(env!("OUT_DIR"), "/server/etcdserverpb.rs"));
}

/// The Lock service.
#[allow(missing_docs, unused_qualifications, clippy::all, clippy::pedantic)]
pub mod v3lockpb {
    include!(concat!(env!("OUT_DIR"), "/server/v3lockpb.rs"));
}

/// The Election service.
#[allow(missing_docs, unused_qualifications, clippy::all, clippy::pedantic)]
pub mod v3electionpb {
    include!(concat!(env!("OUT_DIR"), "/server/v3electionpb.rs"));
}

/// The gRPC health checking service and its messages.
#[allow(missing_docs, unused_qualifications, clippy::all, clippy::pedantic)]
pub mod health {
    include!(concat!(env!("OUT_DIR"), "/grpc.health.v1.rs"));
}

/// Quorate's own services, with their messages.
#[allow(missing_docs, unused_qualifications, clippy::all, clippy::pedantic)]
pub mod quoratepb {
    include!(concat!(env!("OUT_DIR"), "/quoratepb.rs"));
}
