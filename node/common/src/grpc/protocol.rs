//! Status codes, headers and method classes of etcd's gRPC API.

use http::{HeaderMap, HeaderName, HeaderValue};
use quorate_core::api::{Code, Failure};
use tonic::metadata::MetadataMap;
use tonic::{Code as GrpcCode, Status};

/// The error message of a member that has no leader.
pub const NO_LEADER: &str = "etcdserver: no leader";

/// The response header of a backup that may lack acknowledged writes.
pub const BACKUP_IS_STALE: &str = "quorate-backup-is-stale";
/// The response header of a backup that omits existing v2 keys.
pub const BACKUP_OMITS_V2: &str = "quorate-backup-omits-v2";

/// Converts a failure to a gRPC status.
pub fn status(failure: impl Into<Failure>) -> Status {
    let (code, text) = failure.into().status();
    Status::new(grpc(code), text)
}

/// Returns whether the client set `hasleader`, which makes requests fail while there is no leader.
pub fn asks_for_leader(metadata: &MetadataMap) -> bool {
    metadata.get("hasleader").is_some_and(|value| value == "true")
}

/// Converts the core's status code to tonic's.
pub const fn grpc(code: Code) -> GrpcCode {
    GrpcCode::from_i32(code.number())
}

/// The header or trailer that carries a call's status code.
pub const GRPC_STATUS: HeaderName = HeaderName::from_static("grpc-status");

/// Returns the gRPC status code in `headers`, if any.
pub fn status_code(headers: &HeaderMap) -> Option<usize> {
    headers.get(GRPC_STATUS)?.to_str().ok()?.parse().ok()
}

/// The client-streaming methods.
pub const STREAMS: [&str; 2] = ["/etcdserverpb.Watch/Watch", "/etcdserverpb.Lease/LeaseKeepAlive"];

/// Methods that block on other clients. They may wait so long that their handlers must release
/// their share of the large-request budget themselves.
pub const WAITING: [&str; 3] =
    ["/v3lockpb.Lock/Lock", "/v3electionpb.Election/Campaign", "/v3electionpb.Election/Observe"];

/// Returns whether a request has a gRPC content type.
pub fn is_grpc(headers: &HeaderMap) -> bool {
    let kind = headers.get(http::header::CONTENT_TYPE);
    kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
}

/// Rewrites tonic's `OutOfRange` status for an oversized message to `ResourceExhausted`, as in
/// etcd. Other `OutOfRange` errors are unchanged. Returns the resulting code.
pub fn correct_too_large(headers: &mut HeaderMap, limit: usize) -> GrpcCode {
    const GRPC_MESSAGE: &str = "grpc-message";
    let message = headers.get(GRPC_MESSAGE).and_then(|text| text.to_str().ok());
    let Some(size) = message.and_then(parse_oversized_length) else { return GrpcCode::OutOfRange };
    let text =
        format!("grpc:%20received%20message%20larger%20than%20max%20({size}%20vs.%20{limit})");
    if let Ok(text) = HeaderValue::try_from(text) {
        let code = GrpcCode::ResourceExhausted as i32;
        headers.insert(GRPC_STATUS, HeaderValue::from(code));
        headers.insert(GRPC_MESSAGE, text);
    }
    GrpcCode::ResourceExhausted
}

fn parse_oversized_length(message: &str) -> Option<u64> {
    let rest =
        message.strip_prefix("Error,%20decoded%20message%20length%20too%20large:%20found%20")?;
    rest.split('%').next()?.parse().ok()
}
