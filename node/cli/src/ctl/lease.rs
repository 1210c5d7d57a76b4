//! `lease grant`, `revoke`, `timetolive` and `list`.

use std::io::Write;

use clap::Args;
use quorate_client::client::{Client, RetryPolicy};
use quorate_client::failure::{Exit, Failure};
use quorate_common::go;
use quorate_common::grpc::stubs::etcdserverpb::lease_client::LeaseClient;
use quorate_core::api::etcdserverpb::{
    LeaseGrantRequest, LeaseLeasesRequest, LeaseRevokeRequest, LeaseTimeToLiveRequest,
};

use super::print::Printer;
use super::settings::Settings;

/// The flags of `lease timetolive`.
#[derive(Args)]
pub(crate) struct TimeToLive {
    /// Also list the keys attached to the lease
    #[arg(long)]
    keys: bool,
}

/// `lease grant <ttl>`
pub(crate) async fn grant(
    args: &[Vec<u8>],
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let [ttl] = args else {
        return Err(invalid_argument("lease grant command needs TTL argument"));
    };
    let ttl = go::parse_decimal(&String::from_utf8_lossy(ttl))
        .map_err(|error| invalid_argument(&format!("bad TTL ({error})")))?;
    let request = LeaseGrantRequest { ttl, id: 0 };
    let response = Client::new(settings)?
        .call(RetryPolicy::Never, |channel| async move {
            LeaseClient::new(channel).lease_grant(request).await
        })
        .await
        .map_err(|error| {
            Failure::new(Exit::Error, format!("failed to grant lease ({})", error.text))
        })?;
    printer.lease_grant(&response)
}

/// `lease revoke <id>`
pub(crate) async fn revoke(
    args: &[Vec<u8>],
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let id = id(args, "lease revoke command needs 1 argument")?;
    let request = LeaseRevokeRequest { id };
    let response = Client::new(settings)?
        .call(RetryPolicy::Never, |channel| async move {
            LeaseClient::new(channel).lease_revoke(request).await
        })
        .await
        .map_err(|error| {
            Failure::new(Exit::Error, format!("failed to revoke lease ({})", error.text))
        })?;
    printer.lease_revoke(id, &response)
}

/// `lease timetolive <id>`
pub(crate) async fn time_to_live(
    flags: &TimeToLive,
    args: &[Vec<u8>],
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let id = id(args, "lease timetolive command needs lease ID as argument")?;
    let request = LeaseTimeToLiveRequest { id, keys: flags.keys };
    let response = Client::with_given_timeout(settings)?
        .call(RetryPolicy::Harmless, |channel| async move {
            LeaseClient::new(channel)
                .max_decoding_message_size(usize::MAX)
                .lease_time_to_live(request)
                .await
        })
        .await
        .map_err(as_connection_error)?;
    printer.lease_time_to_live(&response, request.keys)
}

/// `lease list`
pub(crate) async fn list(
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let response = Client::with_given_timeout(settings)?
        .call(RetryPolicy::Local, |channel| async move {
            LeaseClient::new(channel)
                .max_decoding_message_size(usize::MAX)
                .lease_leases(LeaseLeasesRequest {})
                .await
        })
        .await
        .map_err(as_connection_error)?;
    printer.lease_list(&response)
}

/// Parses the only argument as a lease ID.
pub(crate) fn id(args: &[Vec<u8>], missing: &str) -> Result<i64, Failure> {
    let [id] = args else { return Err(invalid_argument(missing)) };
    go::parse_hex(&String::from_utf8_lossy(id)).map_err(|error| {
        invalid_argument(&format!("bad lease ID arg ({error}), expecting ID in Hex"))
    })
}

/// Sets the exit code to that of a connection error, which etcdctl uses for any failure of these
/// commands.
pub(crate) fn as_connection_error(failure: Failure) -> Failure {
    Failure { exit: Exit::Connection, ..failure }
}

fn invalid_argument(text: &str) -> Failure {
    Failure::new(Exit::Arguments, text)
}
