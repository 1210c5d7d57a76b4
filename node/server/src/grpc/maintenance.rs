//! The Maintenance service.
//!
//! Status, Hash, HashKV, Defragment and Snapshot are served locally, with or without a leader
//! (MA-4). Snapshot first waits briefly for a read index. Without one, it marks its response instead
//! of failing, because recovery tools take a backup of a member that has lost its quorum.

use std::sync::Arc;
use std::time::Instant;

use quorate_common::grpc::deadline;
use quorate_common::grpc::protocol::{BACKUP_IS_STALE, BACKUP_OMITS_V2, status};
use quorate_common::grpc::stubs::etcdserverpb::maintenance_server;
use quorate_common::net::remote::Remote;
use quorate_common::version;
use quorate_core::api::etcdserverpb::alarm_request::AlarmAction;
use quorate_core::api::etcdserverpb::{
    AlarmRequest, AlarmResponse, DefragmentRequest, DefragmentResponse, DowngradeRequest,
    DowngradeResponse, HashKvRequest, HashKvResponse, HashRequest, HashResponse, MoveLeaderRequest,
    MoveLeaderResponse, SnapshotRequest, SnapshotResponse, StatusRequest, StatusResponse,
};
use quorate_core::api::{Method, Response as Applied};
use quorate_core::router::{Request as RouterRequest, Response as RouterResponse};
use quorate_core::types::NodeId;
use tokio::task::spawn_blocking;
use tonic::codegen::BoxStream;
use tonic::metadata::MetadataValue;
use tonic::{Request, Response, Status, async_trait};

use super::backup::{self, BackupStream};
use super::{serve, unexpected};
use crate::diagnostics::waiting::STARTING;
use crate::member::Member;
use crate::responses::{FailureMode, Supervision};

/// The Maintenance service.
pub(crate) struct Maintenance(pub Arc<Member>);

#[async_trait]
impl maintenance_server::Maintenance for Maintenance {
    async fn status(
        &self,
        request: Request<StatusRequest>,
    ) -> Result<Response<StatusResponse>, Status> {
        // This comes first, so that a status without it has a current revision.
        let starting = (!self.0.waiters.is_ready()).then(|| STARTING.to_owned());
        match serve(&self.0, request, |_| RouterRequest::Status).await? {
            RouterResponse::Status(status) => Ok(Response::new(StatusResponse {
                errors: (status.errors.into_iter())
                    .chain(starting)
                    .chain(self.0.snapshot_progress.describe())
                    .chain(self.0.disk_problem().map(str::to_owned))
                    .collect(),
                version: version::ETCD.to_owned(),
                db_size: i64::try_from(self.0.space.size(&self.0.store()))
                    .unwrap_or(i64::MAX)
                    .max(status.db_size_in_use),
                db_size_quota: self.0.space.quota(),
                is_learner: self.0.is_learner(),
                ..status
            })),
            other => unexpected("status", &other),
        }
    }

    async fn move_leader(
        &self,
        request: Request<MoveLeaderRequest>,
    ) -> Result<Response<MoveLeaderResponse>, Status> {
        let req = |req: MoveLeaderRequest| RouterRequest::MoveLeader(NodeId(req.target_id));
        match serve(&self.0, request, req).await? {
            RouterResponse::Moved => Ok(Response::new(MoveLeaderResponse { header: None })),
            other => unexpected("leadership transfer", &other),
        }
    }

    async fn hash(&self, request: Request<HashRequest>) -> Result<Response<HashResponse>, Status> {
        let start = Instant::now();
        match serve(&self.0, request, |_| RouterRequest::Hash).await? {
            RouterResponse::Hash(hash) => {
                self.0.metrics.keys.hashes.observe(start.elapsed().as_secs_f64());
                Ok(Response::new(hash))
            }
            other => unexpected("hash", &other),
        }
    }

    async fn hash_kv(
        &self,
        request: Request<HashKvRequest>,
    ) -> Result<Response<HashKvResponse>, Status> {
        let start = Instant::now();
        match serve(&self.0, request, |req| RouterRequest::HashKv(req.revision)).await? {
            RouterResponse::HashKv(hash) => {
                self.0.metrics.keys.revision_hashes.observe(start.elapsed().as_secs_f64());
                Ok(Response::new(hash))
            }
            other => unexpected("keyspace hash", &other),
        }
    }

    async fn alarm(
        &self,
        request: Request<AlarmRequest>,
    ) -> Result<Response<AlarmResponse>, Status> {
        if request.get_ref().action == AlarmAction::Get as i32 {
            return match serve(&self.0, request, |req| RouterRequest::Alarms(req.alarm)).await? {
                RouterResponse::Alarms(alarms) => Ok(Response::new(alarms)),
                other => unexpected("list of alarms", &other),
            };
        }
        match serve(&self.0, request, RouterRequest::Alarm).await? {
            RouterResponse::Applied(Applied::Alarm(changed)) => Ok(Response::new(changed)),
            other => unexpected("alarm change", &other),
        }
    }

    async fn downgrade(
        &self,
        request: Request<DowngradeRequest>,
    ) -> Result<Response<DowngradeResponse>, Status> {
        match serve(&self.0, request, RouterRequest::Downgrade).await? {
            RouterResponse::Applied(Applied::Downgrade(response)) => Ok(Response::new(response)),
            other => unexpected("downgrade", &other),
        }
    }

    async fn snapshot(
        &self,
        request: Request<SnapshotRequest>,
    ) -> Result<Response<BoxStream<SnapshotResponse>>, Status> {
        let from = Remote::ip_in(request.extensions()).map(tracing::field::display);
        let client = request.extensions().get().cloned();
        let deadline = deadline::timeout(request.metadata().as_ref());
        match serve(&self.0, request, |_| RouterRequest::Permit(Method::Snapshot)).await? {
            RouterResponse::Permitted => {}
            other => unexpected("backup", &other),
        }
        let is_current = backup::catch_up(&self.0, deadline).await;
        let ticket = client.map(|client| self.0.responses.open(client));
        if let Some(ticket) = &ticket {
            let acquired = ticket.acquire(backup::MEMORY).await;
            acquired.map_err(|canceled| FailureMode::Retryable.status(canceled))?;
        }
        tracing::info!(from, "sending a backup to a client");
        let backup: BoxStream<_> = Box::pin(BackupStream::start(Arc::clone(&self.0)));
        let mut response = Response::new(backup);
        // etcd's clients ignore these headers, so the member logs them too.
        if !is_current {
            tracing::warn!(from, "the backup may lack recent writes: no quorum has confirmed it");
            response.metadata_mut().insert(BACKUP_IS_STALE, MetadataValue::from_static("true"));
        }
        if self.0.store().has_v2_keys() {
            tracing::warn!(from, "the backup omits the v2 keys");
            response.metadata_mut().insert(BACKUP_OMITS_V2, MetadataValue::from_static("true"));
        }
        if let Some(ticket) = ticket {
            response.extensions_mut().insert(Supervision { ticket, pins_history: true });
        }
        Ok(response)
    }

    async fn defragment(
        &self,
        request: Request<DefragmentRequest>,
    ) -> Result<Response<DefragmentResponse>, Status> {
        match serve(&self.0, request, |_| RouterRequest::Permit(Method::Defragment)).await? {
            RouterResponse::Permitted => {}
            other => unexpected("defragmentation", &other),
        }
        self.0.wait_for_compaction().await.map_err(status)?;
        let member = Arc::clone(&self.0);
        let merged = spawn_blocking(move || {
            let in_use = member.store().size_in_use();
            let merged = member.space.defragment(in_use, &member.metrics);
            member.space.refresh_tables(|| member.store());
            merged
        });
        match merged.await {
            Ok(Ok(())) => Ok(Response::new(DefragmentResponse { header: None })),
            Ok(Err(error)) => Err(Status::unknown(error.to_string())),
            Err(error) => Err(Status::unknown(error.to_string())),
        }
    }
}
