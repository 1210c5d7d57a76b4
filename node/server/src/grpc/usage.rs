//! The Usage method, which drives the core's [`UsageScan`] over this member's store.

use std::sync::Arc;

use quorate_common::grpc::stubs::quoratepb::usage_request::Order;
use quorate_common::grpc::stubs::quoratepb::{
    UsageEntry as Entry, UsageRequest, UsageResponse, keyspace_server,
};
use quorate_common::net::executor;
use quorate_core::api::Method;
use quorate_core::router::{Request as RouterRequest, Response as RouterResponse};
use quorate_core::store::{Usage, UsageEntry, UsageOrder, UsageQuery, UsageScan};
use tonic::{Request, Response, Status, async_trait};

use super::{serve, unexpected};
use crate::member::Member;

/// The number of records visited per acquisition of the store's lock.
const RECORDS_PER_STEP: usize = 1000;

/// Quorate's own service for inspecting the keyspace.
pub(crate) struct Keyspace(pub Arc<Member>);

#[async_trait]
impl keyspace_server::Keyspace for Keyspace {
    async fn usage(
        &self,
        request: Request<UsageRequest>,
    ) -> Result<Response<UsageResponse>, Status> {
        let mut scan = UsageScan::new(query(request.get_ref())?);
        // Like a hash, this needs the root role, but no leader and no quota.
        match serve(&self.0, request, |_| RouterRequest::Permit(Method::Hash)).await? {
            RouterResponse::Permitted => {}
            other => unexpected("usage request", &other),
        }
        let report = loop {
            let report = scan.step(&self.0.store(), RECORDS_PER_STEP);
            match report {
                Some(report) => break report,
                None => executor::leave_connection().await,
            }
        };
        Ok(Response::new(UsageResponse {
            revision: report.revision,
            compact_revision: report.compact_revision,
            db_size_in_use: report.size_in_use,
            db_size_quota: self.0.space.quota(),
            total: Some(unnamed(report.total)),
            prefixes: report.prefixes.into_iter().map(named).collect(),
            keys: report.keys.into_iter().map(named).collect(),
        }))
    }
}

fn query(request: &UsageRequest) -> Result<UsageQuery, Status> {
    let &[separator] = &request.separator[..] else {
        return Err(Status::invalid_argument("the separator must be one byte"));
    };
    let mut query = UsageQuery::new(request.prefix.clone());
    query.separator = separator;
    query.depth = request.depth as usize;
    query.top = request.top as usize;
    query.order = match request.order() {
        Order::Total => UsageOrder::Total,
        Order::Live => UsageOrder::Live,
        Order::History => UsageOrder::History,
    };
    Ok(query)
}

fn named(entry: UsageEntry) -> Entry {
    Entry { name: entry.name, truncated: entry.is_truncated, ..unnamed(entry.usage) }
}

fn unnamed(usage: Usage) -> Entry {
    let Usage { live_keys, live_bytes, history_versions, history_bytes, .. } = usage;
    Entry { live_keys, live_bytes, history_versions, history_bytes, ..Entry::default() }
}
