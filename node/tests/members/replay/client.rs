//! A blocking client that sends any request as any user.

use prost::Message;
use quorate_core::api::etcdserverpb::alarm_request::AlarmAction;
use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::api::etcdserverpb::*;
use tokio::runtime::{Builder, Runtime};
use tonic::client::Grpc;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status};
use tonic_prost::ProstCodec;

use crate::common::{SOON, Server};

/// All passwords in these tests. `root` keeps the first.
pub(crate) const PASSWORDS: [&str; 2] = ["p", "q"];

pub(crate) struct Client {
    pub token: Option<String>,
    channel: Channel,
    runtime: Runtime,
}

impl Client {
    pub(crate) fn new(server: &Server) -> Self {
        let runtime = Builder::new_current_thread().enable_all().build().unwrap();
        let endpoint = Endpoint::from_shared(server.client_url.clone()).unwrap().timeout(SOON);
        Self { token: None, channel: runtime.block_on(endpoint.connect()).unwrap(), runtime }
    }

    /// Returns all responses.
    fn stream<R: Message + Default + 'static>(
        &self,
        method: &str,
        message: impl Message + 'static,
    ) -> Result<Vec<R>, Status> {
        let mut request = Request::new(message);
        if let Some(token) = &self.token {
            request.metadata_mut().insert("token", token.parse().unwrap());
        }
        let path = format!("/etcdserverpb.{method}").parse().unwrap();
        self.runtime.block_on(async {
            let (mut grpc, mut all) = (Grpc::new(self.channel.clone()), Vec::new());
            grpc.ready().await.unwrap();
            let mut stream = grpc.server_streaming(request, path, ProstCodec::default()).await?;
            while let Some(response) = stream.get_mut().message().await? {
                all.push(response);
            }
            Ok(all)
        })
    }

    pub(crate) fn call<R: Message + Default + 'static>(
        &self,
        method: &str,
        message: impl Message + 'static,
    ) -> Result<R, Status> {
        Ok(self.stream(method, message)?.remove(0))
    }

    /// Sends a request that must succeed.
    pub(crate) fn run(&self, method: &str, message: impl Message + 'static) {
        self.call::<()>(method, message).unwrap();
    }

    /// Returns whether it now has a token.
    pub(crate) fn authenticate(&mut self, user: &str, password: &str) -> bool {
        self.token = None;
        let request = AuthenticateRequest { name: user.into(), password: password.into() };
        let response = self.call::<AuthenticateResponse>("Auth/Authenticate", request);
        self.token = response.ok().map(|response| response.token);
        self.token.is_some()
    }

    /// Adds a user with a new role of the same name.
    pub(crate) fn add_user(&self, name: &str) {
        let (password, role) = (PASSWORDS[0].into(), name.into());
        self.run(
            "Auth/UserAdd",
            AuthUserAddRequest { name: name.into(), password, ..Default::default() },
        );
        self.run("Auth/RoleAdd", AuthRoleAddRequest { name: name.into() });
        self.run("Auth/UserGrantRole", AuthUserGrantRoleRequest { user: name.into(), role });
    }

    /// Returns the database file with everything that etcd has applied.
    pub(crate) fn database(&mut self) -> Vec<u8> {
        self.authenticate("root", PASSWORDS[0]);
        let mut parts: Vec<SnapshotResponse> = self.stream("Maintenance/Snapshot", ()).unwrap();
        parts.pop().expect("the last part is a checksum");
        parts.iter().map(|part| &part.blob[..]).collect::<Vec<_>>().concat()
    }
}

pub(crate) fn alarm(action: AlarmAction, alarm: i32, member_id: u64) -> AlarmRequest {
    AlarmRequest { action: action.into(), alarm, member_id }
}

pub(crate) fn list(operations: impl IntoIterator<Item = Op>) -> Vec<RequestOp> {
    operations.into_iter().map(|it| RequestOp { request: Some(it) }).collect()
}
