//! The gRPC health service, as load balancers and probes use it.

use std::collections::HashMap;

use quorate_core::api::etcdserverpb::DefragmentRequest;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status, Streaming};
use tonic_prost::ProstCodec;

use crate::common::cluster::started;
use crate::common::{SOON, Server};
use crate::users::{Caller, set_up};

const SERVING: i32 = 1;
const NOT_SERVING: i32 = 2;
const SERVICE_UNKNOWN: i32 = 3;

#[derive(Clone, PartialEq, prost::Message)]
struct HealthCheckRequest {
    #[prost(string, tag = "1")]
    service: String,
}

#[derive(Clone, PartialEq, prost::Message)]
struct HealthCheckResponse {
    #[prost(int32, tag = "1")]
    status: i32,
}

#[derive(Clone, PartialEq, prost::Message)]
struct List {
    #[prost(map = "string, message", tag = "1")]
    statuses: HashMap<String, HealthCheckResponse>,
}

struct Probe(Channel);

impl Probe {
    fn of(server: &Server) -> Self {
        Self(Endpoint::from_shared(server.client_url.clone()).unwrap().connect_lazy())
    }

    async fn call<T: prost::Message + Default + 'static>(
        &self,
        method: &'static str,
        service: &str,
    ) -> Result<Streaming<T>, Status> {
        let mut client = tonic::client::Grpc::new(self.0.clone());
        client.ready().await.unwrap();
        let mut request = Request::new(HealthCheckRequest { service: service.to_owned() });
        request.set_timeout(SOON);
        let path = PathAndQuery::from_static(method);
        let codec = ProstCodec::<HealthCheckRequest, T>::default();
        Ok(client.server_streaming(request, path, codec).await?.into_inner())
    }

    async fn check(&self, service: &str) -> Result<i32, Status> {
        let mut responses =
            self.call::<HealthCheckResponse>("/grpc.health.v1.Health/Check", service).await?;
        Ok(responses.message().await?.unwrap().status)
    }

    async fn watch(&self, service: &str) -> Streaming<HealthCheckResponse> {
        self.call("/grpc.health.v1.Health/Watch", service).await.unwrap()
    }
}

async fn next(responses: &mut Streaming<HealthCheckResponse>) -> i32 {
    responses.message().await.unwrap().unwrap().status
}

#[tokio::test(flavor = "multi_thread")]
async fn a_probe_needs_no_token_and_no_leader() {
    let mut members = started(&["--bcrypt-cost=4"]);
    set_up(&Caller::connect(&members[0].client_url)).await;
    members[1].kill();
    members[2].kill();
    let probe = Probe::of(&members[0]);
    assert_eq!(probe.check("").await.unwrap(), SERVING);
    let unknown = probe.check("etcdserverpb.KV").await.unwrap_err();
    assert_eq!((unknown.code(), unknown.message()), (Code::NotFound, "unknown service"));
    let mut list = probe.call::<List>("/grpc.health.v1.Health/List", "").await.unwrap();
    let statuses = list.message().await.unwrap().unwrap().statuses;
    assert_eq!(statuses, HashMap::from([(String::new(), HealthCheckResponse { status: SERVING })]));
    assert_eq!(next(&mut probe.watch("etcdserverpb.KV").await).await, SERVICE_UNKNOWN);

    let mut watch = probe.watch("").await;
    assert_eq!(next(&mut watch).await, SERVING);
    assert!(members[0].stop("TERM").success(), "an open stream does not keep it from stopping");
    assert_eq!(watch.message().await.unwrap_err().code(), Code::Unavailable);
}

#[tokio::test(flavor = "multi_thread")]
async fn defragmentation_reports_not_serving_only_with_the_flag() {
    for (flag, stops) in [
        ("--experimental-stop-grpc-service-on-defrag", true),
        ("--experimental-stop-grpc-service-on-defrag=false", false),
    ] {
        let mut server = Server::single().with(flag);
        server.run();
        let mut maintenance = server.client().await.maintenance;
        let mut watch = Probe::of(&server).watch("").await;
        assert_eq!(next(&mut watch).await, SERVING);
        if stops {
            // Repeat, because one defragmentation may finish before the watcher is notified.
            let defragmenting = tokio::spawn(async move {
                while maintenance.defragment(DefragmentRequest {}).await.is_ok() {}
            });
            assert_eq!(next(&mut watch).await, NOT_SERVING);
            defragmenting.abort();
            while next(&mut watch).await != SERVING {}
        } else {
            for _ in 0..20 {
                maintenance.defragment(DefragmentRequest {}).await.unwrap();
            }
            server.stop("TERM");
            assert!(watch.message().await.is_err(), "the status never changed");
        }
    }
}
