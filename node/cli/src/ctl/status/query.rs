//! Gets one member's view, or makes one from what etcd's API offers.
//!
//! Authentication and older releases can wait for a quorum, so each partial view is reported at once.
//! The command may wait for other members, so a complete view is refreshed until it exits.

use std::error::Error;
use std::pin::pin;
use std::time::Duration;

use quorate_client::connector::{Connector, DialTarget, LastTlsError};
use quorate_client::credentials::{Login, Token};
use quorate_common::causes::innermost;
use quorate_common::diagnosis::VIEW_PATH;
use quorate_common::grpc::codec::Codec;
use quorate_common::grpc::stubs::etcdserverpb::cluster_client::ClusterClient;
use quorate_common::grpc::stubs::etcdserverpb::maintenance_client::MaintenanceClient;
use quorate_core::api::Unavailable;
use quorate_core::api::diagnosispb::{Observation, View};
use quorate_core::api::etcdserverpb::{
    AlarmMember, AlarmType, MemberListRequest, StatusRequest, StatusResponse,
};
use tokio::sync::mpsc::UnboundedSender;
use tokio::time::sleep;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status};

const REFRESH_INTERVAL: Duration = Duration::from_millis(200);

pub(crate) enum Event {
    /// Replaces any earlier view.
    View(View),
    /// The first query has finished, or a later one has failed.
    Done(Result<(), String>),
}

pub(crate) struct Query {
    pub target: DialTarget,
    pub endpoint: Endpoint,
    pub login: Option<Login>,
    /// Takes the target's address with each event.
    pub events: UnboundedSender<(String, Event)>,
}

impl Query {
    pub(crate) async fn run(self) {
        let tls_error = LastTlsError::default();
        let connector = Connector::new(self.target.clone(), tls_error.clone());
        let reason = match connector.channel(&self.endpoint, None).await {
            Ok(channel) => match self.follow(&channel).await {
                Ok(()) => return,
                Err(status) => self.describe(&status),
            },
            Err(reason) => reason,
        };
        let prefix = format!("{}: ", self.target);
        let tls_error = tls_error.take().map(|it| it.trim_start_matches(&prefix).to_owned());
        self.report(Event::Done(Err(tls_error.unwrap_or(reason))));
    }

    fn describe(&self, status: &Status) -> String {
        match status.source() {
            Some(cause) if self.target.tls.is_none() => {
                format!("{}; if the port uses TLS, pass --cacert", innermost(cause))
            }
            Some(cause) => innermost(cause).to_string(),
            None => status.message().to_owned(),
        }
    }

    /// Reports views until the command has stopped waiting.
    async fn follow(&self, channel: &Channel) -> Result<(), Status> {
        let token = match (self.query_with(channel, Token::default()).await, &self.login) {
            (Ok(false) | Err(_), Some(login)) => {
                let token = self.authenticate(channel, login).await?;
                self.query_with(channel, token.clone()).await?;
                token
            }
            (result, _) => result.map(|_| Token::default())?,
        };
        self.report(Event::Done(Ok(())));
        self.refresh(channel, token).await
    }

    /// Gets a token, which needs a quorum. Meanwhile, the view without one stays current.
    async fn authenticate(&self, channel: &Channel, login: &Login) -> Result<Token, Status> {
        let mut token = pin!(login.token(channel.clone()));
        tokio::select! {
            token = &mut token => token,
            // Without a token, etcd may reject the query.
            _ = self.refresh(channel, Token::default()) => token.await,
        }
    }

    async fn refresh(&self, channel: &Channel, token: Token) -> Result<(), Status> {
        loop {
            sleep(REFRESH_INTERVAL).await;
            if self.events.is_closed() {
                return Ok(());
            }
            self.query_with(channel, token.clone()).await?;
        }
    }

    /// Returns whether the view is complete.
    async fn query_with(&self, channel: &Channel, token: Token) -> Result<bool, Status> {
        let channel = InterceptedService::new(channel.clone(), token);
        let (mut grpc, path) = (Grpc::new(channel.clone()), PathAndQuery::from_static(VIEW_PATH));
        grpc.ready().await.map_err(|error| Status::from_error(error.into()))?;
        let view = match grpc.unary(Request::new(()), path, Codec::<(), View>::default()).await {
            Ok(view) => view.into_inner(),
            // An older release that is starting rejects everything but `Status`.
            Err(status) if matches!(status.code(), Code::Unimplemented | Code::Unavailable) => {
                let status =
                    MaintenanceClient::new(channel.clone()).status(StatusRequest {}).await?;
                let view = view_of(status.get_ref());
                self.report(Event::View(view.clone()));
                let request = MemberListRequest { linearizable: false };
                let list = ClusterClient::new(channel).member_list(request).await?;
                let members = list.into_inner().members;
                if members.iter().all(|member| member.id == 0) {
                    return Err(Status::unimplemented(
                        "this is a gRPC proxy; use a member's client URL",
                    ));
                }
                View { members, ..view }
            }
            Err(status) => return Err(status),
        };
        let is_complete = !view.omits_urls;
        self.report(Event::View(view));
        Ok(is_complete)
    }

    fn report(&self, event: Event) {
        // This fails only after the command has stopped waiting.
        let _ = self.events.send((self.target.to_string(), event));
    }
}

fn view_of(status: &StatusResponse) -> View {
    let header = status.header.unwrap_or_default();
    let is_other =
        |error: &&String| alarm(error).is_none() && **error != Unavailable::NoLeader.status().1;
    let own = Observation {
        id: header.member_id,
        release: format!("etcd API {}", status.version),
        term: status.raft_term,
        leader: status.leader,
        commit: status.raft_index,
        applied: status.raft_applied_index,
        used_bytes: status.db_size_in_use.try_into().ok(),
        quota_bytes: status.db_size_quota.try_into().ok().filter(|quota| *quota > 0),
        alarms: status.errors.iter().filter_map(|error| alarm(error)).collect(),
        errors: status.errors.iter().filter(is_other).cloned().collect(),
        ..Observation::default()
    };
    let (cluster_id, member_id) = (header.cluster_id, header.member_id);
    View { cluster_id, member_id, observations: vec![own], ..View::default() }
}

/// Parses `memberID:1 alarm:NOSPACE`.
fn alarm(error: &str) -> Option<AlarmMember> {
    let field = |name| error.split_whitespace().find_map(|word| word.strip_prefix(name));
    let member_id = field("memberID:").and_then(|id| id.parse().ok()).unwrap_or(0);
    Some(AlarmMember { member_id, alarm: AlarmType::from_str_name(field("alarm:")?)?.into() })
}
