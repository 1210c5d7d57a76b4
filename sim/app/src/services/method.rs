//! The gRPC methods that are simulated, and the decoding of their requests.

use std::fmt::Debug;

use bytes::Bytes;
use http::Uri;
use http::request::Parts;
use prost::Message;
use quorate_core::api::RequestError;
use quorate_core::api::etcdserverpb::alarm_request::AlarmAction;
use quorate_core::api::etcdserverpb::{
    AlarmRequest, LeaseKeepAliveRequest, LeaseLeasesRequest, MemberListRequest, WatchRequest,
};
use quorate_core::lock::Request as Lock;
use quorate_core::request::RequestLimits;
use quorate_core::router::Request as Router;
use quorate_core::types::LeaseId;
use tonic::Status;

use super::failed;
use super::health::Request as Health;

pub(crate) const AUTHENTICATE: &str = "/etcdserverpb.Auth/Authenticate";
pub(crate) const MEMBER_LIST: &str = "/etcdserverpb.Cluster/MemberList";
pub(crate) const WATCH: &str = "/etcdserverpb.Watch/Watch";
pub(crate) const KEEP_ALIVE: &str = "/etcdserverpb.Lease/LeaseKeepAlive";
/// The server's default limit on a message.
pub(crate) const MAX_MESSAGE_BYTES: usize = RequestLimits::USUAL.bytes + (512 << 10);

/// The method that a call names, which may not exist.
#[derive(Clone)]
pub(crate) struct Method {
    uri: Uri,
    is_compressed: bool,
}

/// A request, by the part of the core that handles it.
pub(crate) enum Decoded {
    Router(Router),
    Lock(Lock),
    Watch(WatchRequest),
    Health(Health),
}

/// A report would show the router's request without its name.
#[derive(Debug)]
struct MemberList;

impl Decoded {
    pub(crate) fn fields(&self) -> &dyn Debug {
        match self {
            Self::Router(Router::Members { .. }) => &MemberList,
            Self::Router(request) => request,
            Self::Lock(request) => request,
            Self::Health(request) => request,
            Self::Watch(request) => &request.request_union,
        }
    }
}

impl Method {
    pub(crate) fn new(head: &Parts) -> Self {
        let is_compressed = head.headers.get("grpc-encoding").is_some_and(|it| it != "identity");
        Self { uri: head.uri.clone(), is_compressed }
    }

    pub(crate) fn path(&self) -> &str {
        self.uri.path()
    }

    /// Returns the path without the service.
    pub(crate) fn name(&self) -> &str {
        self.path().rsplit('/').next().unwrap_or_default()
    }

    pub(crate) fn decode(&self, bytes: Bytes) -> Result<Decoded, Status> {
        if self.is_compressed {
            return Err(Status::unimplemented("compression is not simulated"));
        }
        match self.path() {
            "/etcdserverpb.KV/Range" => router(bytes, Router::Range),
            "/etcdserverpb.KV/RangeStream" => router(bytes, Router::RangeStream),
            "/etcdserverpb.KV/Put" => router(bytes, Router::Put),
            "/etcdserverpb.KV/DeleteRange" => router(bytes, Router::DeleteRange),
            "/etcdserverpb.KV/Txn" => router(bytes, Router::Txn),
            "/etcdserverpb.KV/Compact" => router(bytes, Router::Compact),
            "/etcdserverpb.Lease/LeaseGrant" => router(bytes, Router::LeaseGrant),
            "/etcdserverpb.Lease/LeaseRevoke" => router(bytes, Router::LeaseRevoke),
            "/etcdserverpb.Lease/LeaseTimeToLive" => router(bytes, Router::TimeToLive),
            "/etcdserverpb.Lease/LeaseLeases" => {
                router(bytes, |_: LeaseLeasesRequest| Router::Leases)
            }
            KEEP_ALIVE => {
                router(bytes, |it: LeaseKeepAliveRequest| Router::KeepAlive(LeaseId(it.id)))
            }
            WATCH => decode(bytes).map(Decoded::Watch),
            "/v3lockpb.Lock/Lock" => lock(bytes, Lock::Lock),
            "/v3lockpb.Lock/Unlock" => lock(bytes, Lock::Unlock),
            "/v3electionpb.Election/Campaign" => lock(bytes, Lock::Campaign),
            "/v3electionpb.Election/Proclaim" => lock(bytes, Lock::Proclaim),
            "/v3electionpb.Election/Leader" => lock(bytes, Lock::Leader),
            "/v3electionpb.Election/Observe" => lock(bytes, Lock::Observe),
            "/v3electionpb.Election/Resign" => lock(bytes, Lock::Resign),
            MEMBER_LIST => {
                router(bytes, |MemberListRequest { linearizable }| Router::Members { linearizable })
            }
            "/etcdserverpb.Maintenance/Status" => router(bytes, |()| Router::Status),
            // `etcdctl endpoint health` lists the alarms.
            "/etcdserverpb.Maintenance/Alarm" => match decode::<AlarmRequest>(bytes)? {
                it if it.action == AlarmAction::Get as i32 => {
                    Ok(Decoded::Router(Router::Alarms(it.alarm)))
                }
                _ => Err(Status::unimplemented("changing an alarm is not simulated")),
            },
            // The request is not decoded, because it has a password.
            AUTHENTICATE => Err(failed(RequestError::AuthNotEnabled.into())),
            // prost decodes a `String` as a message with that one field.
            "/grpc.health.v1.Health/Check" => decode(bytes).map(Health::Check).map(Decoded::Health),
            "/grpc.health.v1.Health/Watch" => decode(bytes).map(Health::Watch).map(Decoded::Health),
            "/grpc.health.v1.Health/List" => Ok(Decoded::Health(Health::List)),
            path => Err(Status::unimplemented(format!(
                "{path} is not simulated; only Status, MemberList, and the KV, Watch, Lease, Lock, \
                 Election and Health services are"
            ))),
        }
    }
}

fn router<T: Message + Default>(bytes: Bytes, wrap: fn(T) -> Router) -> Result<Decoded, Status> {
    decode(bytes).map(wrap).map(Decoded::Router)
}

fn lock<T: Message + Default>(bytes: Bytes, wrap: fn(T) -> Lock) -> Result<Decoded, Status> {
    decode(bytes).map(wrap).map(Decoded::Lock)
}

fn decode<T: Message + Default>(bytes: Bytes) -> Result<T, Status> {
    T::decode(bytes).map_err(|error| Status::internal(error.to_string()))
}

pub(crate) fn check_size(bytes: usize) -> Result<(), Status> {
    if bytes > MAX_MESSAGE_BYTES {
        return Err(Status::resource_exhausted(format!(
            "grpc: received message larger than max ({bytes} vs. {MAX_MESSAGE_BYTES})"
        )));
    }
    Ok(())
}
