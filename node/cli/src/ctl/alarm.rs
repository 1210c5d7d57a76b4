//! `alarm list`, `alarm disarm` and `defrag`: the commands for recovering from an exceeded storage
//! quota.

use std::io::Write;
use std::time::Instant;

use quorate_client::client::{Client, RetryPolicy};
use quorate_client::failure::{Exit, Failure};
use quorate_common::grpc::stubs::etcdserverpb::maintenance_client::MaintenanceClient;
use quorate_common::{go, to_stderr};
use quorate_core::api::etcdserverpb::alarm_request::AlarmAction;
use quorate_core::api::etcdserverpb::{AlarmRequest, AlarmResponse, DefragmentRequest};

use super::endpoint;
use super::print::Printer;
use super::settings::Settings;
use super::user::string_args;

/// `alarm list`
pub(crate) async fn list(
    args: &[Vec<u8>],
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let [] = string_args(args, "alarm list command accepts no arguments")?;
    let client = Client::new(settings)?;
    printer.alarms(&send(&client, AlarmRequest::default()).await?)
}

/// `alarm disarm`
///
/// Disarms all active alarms, and prints them as one response without a header.
pub(crate) async fn disarm(
    args: &[Vec<u8>],
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let [] = string_args(args, "alarm disarm command accepts no arguments")?;
    let client = Client::new(settings)?;
    let mut disarmed = AlarmResponse::default();
    for alarm in send(&client, AlarmRequest::default()).await?.alarms {
        let action = AlarmAction::Deactivate.into();
        let request = AlarmRequest { action, member_id: alarm.member_id, alarm: alarm.alarm };
        match send(&client, request).await {
            Ok(response) => disarmed.alarms.extend(response.alarms),
            Err(failure) => return Err(failure.partial_if(!disarmed.alarms.is_empty())),
        }
    }
    printer.alarms(&disarmed)
}

async fn send(client: &Client, request: AlarmRequest) -> Result<AlarmResponse, Failure> {
    // Disarming an alarm is idempotent.
    let response = client.call(RetryPolicy::Harmless, |channel| async move {
        MaintenanceClient::new(channel).alarm(request).await
    });
    response.await
}

/// `defrag`
pub(crate) async fn defragment(
    scope: &endpoint::Scope,
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let mut failed = false;
    let mut has_finished_one = false;
    for endpoint in endpoint::endpoints(scope, settings).await? {
        let begin = Instant::now();
        let client = Client::to(std::slice::from_ref(&endpoint), settings);
        let response = client
            .map_err(|failure| failure.partial_if(has_finished_one))?
            .call(RetryPolicy::Never, |channel| async move {
                MaintenanceClient::new(channel).defragment(DefragmentRequest {}).await
            })
            .await;
        has_finished_one |= response.is_ok();
        let took = go::duration(begin.elapsed());
        match response {
            Ok(_) => printer
                .line(&format!("Finished defragmenting etcd member[{endpoint}]. took {took}"))?,
            Err(Failure { text, .. }) => {
                super::hint::explain(&text);
                to_stderr!("Failed to defragment etcd member[{endpoint}]. took {took}. ({text})");
                failed = true;
            }
        }
    }
    if failed { Err(Failure::silent(Exit::Error).partial_if(has_finished_one)) } else { Ok(()) }
}
