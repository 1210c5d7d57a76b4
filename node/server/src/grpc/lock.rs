//! The Lock service: Lock and Unlock.

use std::sync::Arc;

use quorate_common::grpc::stubs::v3lockpb::lock_server;
use quorate_core::api::v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse};
use quorate_core::lock::{Request as LockCall, Response as LockResult};
use tonic::{Request, Response, Status, async_trait};

use super::lock_task::serve;
use crate::member::Member;

/// The Lock service.
pub(crate) struct Lock(pub Arc<Member>);

#[async_trait]
impl lock_server::Lock for Lock {
    async fn lock(&self, request: Request<LockRequest>) -> Result<Response<LockResponse>, Status> {
        match serve(&self.0, request, LockCall::Lock).await? {
            LockResult::Lock(locked) => Ok(Response::new(locked)),
            other => panic!("unexpected response to Lock: {other:?}"),
        }
    }

    async fn unlock(
        &self,
        request: Request<UnlockRequest>,
    ) -> Result<Response<UnlockResponse>, Status> {
        match serve(&self.0, request, LockCall::Unlock).await? {
            LockResult::Unlock(unlocked) => Ok(Response::new(unlocked)),
            other => panic!("unexpected response to Unlock: {other:?}"),
        }
    }
}
