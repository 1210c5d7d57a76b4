//! Helpers for the Lease service and its keep-alive stream.

use quorate_core::api::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseLeasesRequest,
    LeaseRevokeRequest, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, PutRequest,
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::{Client, request};

pub(crate) async fn grant(client: &Client, id: i64, ttl: i64) -> Result<(i64, i64), Status> {
    let request = LeaseGrantRequest { id, ttl };
    let granted = client.lease.clone().lease_grant(request).await?.into_inner();
    Ok((granted.id, granted.ttl))
}

pub(crate) async fn revoke(client: &Client, id: i64) -> Result<i64, Status> {
    let response = client.lease.clone().lease_revoke(LeaseRevokeRequest { id }).await?;
    Ok(response.into_inner().header.unwrap().revision)
}

pub(crate) async fn put_with(client: &Client, key: &str, lease: i64) -> Result<(), Status> {
    let key = key.to_owned().into();
    let put = PutRequest { key, value: "value".into(), lease, ..PutRequest::default() };
    client.kv.clone().put(put).await.map(drop)
}

pub(crate) async fn lease_time_to_live(
    client: &Client,
    id: i64,
) -> Result<LeaseTimeToLiveResponse, Status> {
    let request = LeaseTimeToLiveRequest { id, keys: true };
    Ok(client.lease.clone().lease_time_to_live(request).await?.into_inner())
}

pub(crate) async fn list(client: &Client) -> Vec<i64> {
    let response = client.lease.clone().lease_leases(LeaseLeasesRequest {}).await.unwrap();
    response.into_inner().leases.iter().map(|lease| lease.id).collect()
}

/// A keep-alive stream.
pub(crate) struct KeepAlive {
    requests: mpsc::Sender<LeaseKeepAliveRequest>,
    responses: Streaming<LeaseKeepAliveResponse>,
}

impl KeepAlive {
    pub(crate) async fn open(client: &Client) -> Self {
        Self::open_with(client, false).await
    }

    pub(crate) async fn open_with(client: &Client, needs_leader: bool) -> Self {
        let (requests, outgoing) = mpsc::channel(1000);
        let request = request(ReceiverStream::new(outgoing), needs_leader);
        let responses = client.lease.clone().lease_keep_alive(request).await.unwrap().into_inner();
        Self { requests, responses }
    }

    pub(crate) async fn send(&self, id: i64) {
        self.requests.send(LeaseKeepAliveRequest { id }).await.unwrap();
    }

    pub(crate) async fn receive(&mut self) -> Result<(i64, i64), Status> {
        let response = self.responses.message().await?.expect("the stream is open");
        assert!(response.header.unwrap().member_id != 0);
        Ok((response.id, response.ttl))
    }

    /// Renews a lease, and returns its TTL.
    pub(crate) async fn renew(&mut self, id: i64) -> Result<i64, Status> {
        self.send(id).await;
        let (renewed, ttl) = self.receive().await?;
        assert_eq!(renewed, id);
        Ok(ttl)
    }
}
