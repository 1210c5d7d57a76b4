//! `endpoint status`, `endpoint health` and `endpoint hashkv`, which query each member separately.

use std::io::Write;
use std::time::{Duration, Instant};

use clap::Args;
use quorate_client::client::{Client, RetryPolicy};
use quorate_client::failure::{Exit, Failure};
use quorate_common::grpc::stubs::etcdserverpb::kv_client::KvClient;
use quorate_common::grpc::stubs::etcdserverpb::maintenance_client::MaintenanceClient;
use quorate_common::to_stderr;
use quorate_common::url::Url;
use quorate_core::api::etcdserverpb::alarm_request::AlarmAction;
use quorate_core::api::etcdserverpb::{
    AlarmRequest, HashKvRequest, HashKvResponse, Member, RangeRequest, StatusRequest,
    StatusResponse,
};
use quorate_core::store::alarm_name;
use tokio::task::JoinSet;

use super::print::Printer;
use super::settings::Settings;
use super::{hint, member, status};
use crate::output::Format;

/// The flag that selects the members that a command queries.
#[derive(Args)]
pub(crate) struct Scope {
    /// Query all cluster members instead of --endpoints
    #[arg(long, global = true)]
    cluster: bool,
}

/// The flags of `endpoint hashkv`.
#[derive(Args)]
pub(crate) struct HashKv {
    /// Maximum revision to hash; 0 means the latest
    #[arg(long, default_value_t)]
    rev: i64,
}

/// The key that is read to see whether there is a quorum. It need not exist.
const PROBE: &str = "health";
const DENIED: &str = "etcdserver: permission denied";

/// The status of one endpoint.
pub(crate) struct EndpointStatus {
    /// The endpoint, as the user wrote it.
    pub endpoint: String,
    /// The endpoint's response.
    pub status: StatusResponse,
}

/// The result of one health check.
pub(crate) struct EndpointHealth {
    /// The endpoint, as the user wrote it.
    pub endpoint: String,
    /// The duration of the check.
    pub took: Duration,
    /// The error, if the endpoint is unhealthy.
    pub error: Option<String>,
}

/// The hash of the key-value history on one endpoint.
pub(crate) struct EndpointHash {
    /// The endpoint, as the user wrote it.
    pub endpoint: String,
    /// The endpoint's response.
    pub hash: HashKvResponse,
}

/// `endpoint status`
pub(crate) async fn status(
    scope: &Scope,
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    authenticate(settings).await?;
    let mut list = Vec::new();
    let mut failed = false;
    let query = |endpoint: String, settings| async move {
        (status_of(&endpoint, &settings).await, endpoint)
    };
    for (result, endpoint) in query_each(scope, settings, query).await? {
        match result {
            Ok(status) => list.push(EndpointStatus { endpoint, status }),
            Err(failure) => {
                hint::explain(&failure.text);
                to_stderr!("Failed to get the status of endpoint {endpoint} ({})", failure.text);
                failed = true;
            }
        }
    }
    printer.endpoint_status(&list)?;
    if failed { Err(Failure::silent(Exit::Error).partial_if(!list.is_empty())) } else { Ok(()) }
}

/// `endpoint health`
pub(crate) async fn health(
    scope: &Scope,
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let query = |endpoint, settings| async move { health_of(endpoint, &settings).await };
    let list = query_each(scope, settings, query).await?;
    printer.endpoint_health(&list)?;
    if settings.format == Format::Simple {
        for EndpointHealth { endpoint, error, .. } in &list {
            if let Some(error) = error {
                to_stderr!("{endpoint} is unhealthy: failed to commit proposal: {error}");
            }
        }
    }
    list.iter().filter_map(|health| health.error.as_deref()).for_each(hint::explain);
    if list.iter().any(|health| health.error.is_some()) {
        return Err(Failure::new(Exit::Error, "unhealthy cluster"));
    }
    Ok(())
}

/// `endpoint hashkv`
pub(crate) async fn hash_kv(
    flags: &HashKv,
    scope: &Scope,
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    authenticate(settings).await?;
    let mut list = Vec::new();
    let mut failed = Ok(());
    for endpoint in endpoints(scope, settings).await? {
        match hash_of(&endpoint, flags.rev, settings).await {
            Ok(hash) => list.push(EndpointHash { endpoint, hash }),
            Err(failure) => {
                to_stderr!("Failed to get the hash of endpoint {endpoint} ({})", failure.text);
                failed = Err(failure);
            }
        }
    }
    printer.endpoint_hash_kv(&list)?;
    failed.map_err(|failure| failure.partial_if(!list.is_empty()))
}

/// Queries all endpoints concurrently, since each unresponsive one takes the full timeout.
async fn query_each<T: Send + 'static, F: Future<Output = T> + Send + 'static>(
    scope: &Scope,
    settings: &Settings,
    query: impl Fn(String, Settings) -> F,
) -> Result<Vec<T>, Failure> {
    let mut queries = JoinSet::new();
    for (index, endpoint) in endpoints(scope, settings).await?.into_iter().enumerate() {
        let result = query(endpoint, settings.clone());
        queries.spawn(async move { (index, result.await) });
    }
    let mut results = queries.join_all().await;
    results.sort_by_key(|(index, _)| *index);
    Ok(results.into_iter().map(|(_, result)| result).collect())
}

/// Authenticates up front, so that bad credentials fail the command once, not once per endpoint.
async fn authenticate(settings: &Settings) -> Result<(), Failure> {
    if settings.login.is_some() {
        authenticated_client(&settings.endpoints, settings).await?;
    }
    Ok(())
}

async fn authenticated_client(
    endpoints: &[String],
    settings: &Settings,
) -> Result<Client, Failure> {
    let client = Client::to(endpoints, settings)?;
    client.log_in().await?;
    Ok(client)
}

/// Returns the configured endpoints, or all members' client URLs with `--cluster`.
pub(crate) async fn endpoints(scope: &Scope, settings: &Settings) -> Result<Vec<String>, Failure> {
    if !scope.cluster {
        return Ok(settings.endpoints.clone());
    }
    // A member that has restarted without a quorum holds `MemberList`, but serves its view.
    let from_views = async {
        tokio::time::sleep(settings.command_timeout / 3).await;
        status::known_members(settings).await
    };
    let members = tokio::select! {
        response = member::latest_members(settings) => response.map(|it| it.members),
        Some(members) = from_views => Ok(members),
    };
    let members = members.map_err(|failure| {
        let reason = failure.text;
        Failure::new(
            Exit::Error,
            format!("failed to fetch endpoints from etcd cluster member list: {reason}"),
        )
    })?;
    Ok(members.iter().flat_map(|member| client_urls(member, settings)).collect())
}

/// Returns a member's client URLs. If TLS is required and the member offers it, the others are
/// omitted.
pub(crate) fn client_urls(member: &Member, settings: &Settings) -> Vec<String> {
    let is_secure = |text: &String| text.parse::<Url>().is_ok_and(|url| url.is_secure());
    let mut urls = member.client_ur_ls.clone();
    if settings.plaintext_needs.is_some() && urls.iter().any(is_secure) {
        urls.retain(is_secure);
    }
    urls
}

async fn hash_of(
    endpoint: &str,
    revision: i64,
    settings: &Settings,
) -> Result<HashKvResponse, Failure> {
    Client::to(&[endpoint.to_owned()], settings)?
        .call(RetryPolicy::Harmless, |channel| async move {
            MaintenanceClient::new(channel).hash_kv(HashKvRequest { revision }).await
        })
        .await
}

/// Fetches the status of one endpoint.
pub(crate) async fn status_of(
    endpoint: &str,
    settings: &Settings,
) -> Result<StatusResponse, Failure> {
    Client::to(&[endpoint.to_owned()], settings)?
        .call(RetryPolicy::Harmless, |channel| async move {
            MaintenanceClient::new(channel).status(StatusRequest {}).await
        })
        .await
}

/// Checks the health of one endpoint.
pub(crate) async fn health_of(endpoint: String, settings: &Settings) -> EndpointHealth {
    let mut start = Instant::now();
    let error = match authenticated_client(std::slice::from_ref(&endpoint), settings).await {
        Ok(client) => {
            // Exclude authentication, which takes much longer than the check.
            start = Instant::now();
            check_health(&client).await.err()
        }
        Err(failure) => Some(failure.text),
    };
    EndpointHealth { endpoint, took: start.elapsed(), error }
}

/// A member is healthy if it can read through a quorum and no alarm is raised.
async fn check_health(client: &Client) -> Result<(), String> {
    let read = client
        .call(RetryPolicy::Harmless, |channel| async move {
            let request = RangeRequest { key: PROBE.into(), ..RangeRequest::default() };
            KvClient::new(channel).range(request).await
        })
        .await;
    match read {
        Ok(_) => {}
        // A permission error also shows that there is a quorum.
        Err(failure) if failure.text == DENIED => {}
        Err(failure) => return Err(failure.text),
    }
    let request = AlarmRequest { action: AlarmAction::Get.into(), ..AlarmRequest::default() };
    let response = client
        .call(RetryPolicy::Harmless, |channel| async move {
            MaintenanceClient::new(channel).alarm(request).await
        })
        .await
        .map_err(|failure| format!("Unable to fetch the alarm list: {}", failure.text))?;
    if response.alarms.is_empty() {
        return Ok(());
    }
    let mut text = "Active Alarm(s): ".to_owned();
    for alarm in &response.alarms {
        text.push_str(alarm_name(alarm.alarm));
        text.push(' ');
    }
    Err(text)
}
