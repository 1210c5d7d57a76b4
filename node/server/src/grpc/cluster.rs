//! The Cluster service, which lists and changes the membership.

use std::sync::Arc;

use quorate_common::grpc::protocol::status;
use quorate_common::grpc::stubs::etcdserverpb::cluster_server;
use quorate_common::url::Url;
use quorate_core::api::etcdserverpb::{
    Member as MemberInfo, MemberAddRequest, MemberAddResponse, MemberListRequest,
    MemberListResponse, MemberPromoteRequest, MemberPromoteResponse, MemberRemoveRequest,
    MemberRemoveResponse, MemberUpdateRequest, MemberUpdateResponse, ResponseHeader,
};
use quorate_core::api::wire::MemberChange;
use quorate_core::api::wire::member_change::Change;
use quorate_core::api::{RequestError, Response as Applied};
use quorate_core::router::{Request as RouterRequest, Response as RouterResponse};
use tonic::{Request, Response, Status, async_trait};

use super::{serve, unexpected};
use crate::config::membership::MembershipRules;
use crate::member::Member;
use crate::member::threads::random_id;

/// The Cluster service.
pub(crate) struct Cluster(pub Arc<Member>);

/// The result of a change: the header, the affected member and all members.
type ChangeResult = (Option<ResponseHeader>, Option<MemberInfo>, Vec<MemberInfo>);

impl Cluster {
    async fn change<T>(
        &self,
        request: Request<T>,
        change: impl FnOnce(T) -> Change,
    ) -> Result<ChangeResult, Status> {
        let changes = self.0.member_changes;
        let translate =
            |request| RouterRequest::ChangeMembers(member_change(change(request), changes));
        match serve(&self.0, request, translate).await? {
            RouterResponse::Applied(Applied::Members { header, member, members }) => {
                Ok((header, member, members))
            }
            other => unexpected("membership change", &other),
        }
    }
}

#[async_trait]
impl cluster_server::Cluster for Cluster {
    async fn member_list(
        &self,
        request: Request<MemberListRequest>,
    ) -> Result<Response<MemberListResponse>, Status> {
        let translate =
            |MemberListRequest { linearizable }| RouterRequest::Members { linearizable };
        match serve(&self.0, request, translate).await? {
            RouterResponse::Members(members) => Ok(Response::new(members)),
            other => unexpected("list of members", &other),
        }
    }

    async fn member_add(
        &self,
        request: Request<MemberAddRequest>,
    ) -> Result<Response<MemberAddResponse>, Status> {
        check_urls(&request.get_ref().peer_ur_ls)?;
        let add = |add: MemberAddRequest| addition(add.peer_ur_ls, add.is_learner);
        let (header, member, members) = self.change(request, add).await?;
        Ok(Response::new(MemberAddResponse { header, member, members }))
    }

    async fn member_remove(
        &self,
        request: Request<MemberRemoveRequest>,
    ) -> Result<Response<MemberRemoveResponse>, Status> {
        let (header, _, members) = self.change(request, |it| Change::Remove(it.id)).await?;
        Ok(Response::new(MemberRemoveResponse { header, members }))
    }

    async fn member_update(
        &self,
        request: Request<MemberUpdateRequest>,
    ) -> Result<Response<MemberUpdateResponse>, Status> {
        check_urls(&request.get_ref().peer_ur_ls)?;
        let update = |MemberUpdateRequest { id, peer_ur_ls }| {
            Change::Update(MemberInfo { id, peer_ur_ls, ..MemberInfo::default() })
        };
        let (header, _, members) = self.change(request, update).await?;
        Ok(Response::new(MemberUpdateResponse { header, members }))
    }

    async fn member_promote(
        &self,
        request: Request<MemberPromoteRequest>,
    ) -> Result<Response<MemberPromoteResponse>, Status> {
        let (header, _, members) = self.change(request, |it| Change::Promote(it.id)).await?;
        Ok(Response::new(MemberPromoteResponse { header, members }))
    }
}

/// Combines a change with this member's validation settings.
pub(crate) fn member_change(change: Change, flags: MembershipRules) -> MemberChange {
    let MembershipRules { strict, most_learners } = flags;
    MemberChange { change: Some(change), strict, most_learners, ..MemberChange::default() }
}

/// Builds the change that adds a member with these URLs.
pub(crate) fn addition(peer_ur_ls: Vec<String>, is_learner: bool) -> Change {
    // A random ID is unused even if this member has not applied the latest removal yet.
    Change::Add(MemberInfo { id: random_id(), peer_ur_ls, is_learner, ..MemberInfo::default() })
}

/// Checks that there is at least one peer URL, and that all are valid.
pub(crate) fn check_urls(urls: &[String]) -> Result<(), Status> {
    let is_valid = |url: &String| url.parse::<Url>().is_ok();
    let all_valid = !urls.is_empty() && urls.iter().all(is_valid);
    if all_valid { Ok(()) } else { Err(status(RequestError::InvalidMemberUrls)) }
}
