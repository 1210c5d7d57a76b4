//! `snapshot save`: downloads a backup of the cluster's data to a file.
//!
//! ```text
//!   chunks --> FILE.part --checksum verified--> fsync --> FILE
//! ```
//! The final name therefore never refers to a partial backup. A background thread syncs during the
//! download, so that little remains at the end.

use std::ffi::OsString;
use std::io::Write;
use std::os::unix::ffi::OsStringExt;
use std::path::Path;

use aws_lc_rs::digest::{Context, SHA256, SHA256_OUTPUT_LEN};
use bytes::Bytes;
use clap::Args;
use quorate_client::client::{Client, UserChannel};
use quorate_client::failure::{Exit, Failure};
use quorate_client::log::log;
use quorate_client::status::{error_text, refusal};
use quorate_common::grpc::protocol::{BACKUP_IS_STALE, BACKUP_OMITS_V2};
use quorate_common::grpc::stubs::etcdserverpb::maintenance_client::MaintenanceClient;
use quorate_common::runtime::wait_for_signal;
use quorate_core::api::etcdserverpb::{SnapshotRequest, SnapshotResponse, StatusRequest};
use tonic::Streaming;

use super::print::Printer;
use super::settings::Settings;
use super::user::string_args;
use crate::invocation::is_invoked_as;
use crate::partial_file::PartialFile;
use crate::progress;
use crate::utl;

/// The flags of `snapshot save`.
#[derive(Args)]
pub(crate) struct Save {
    /// Save the backup even if the member cannot confirm that it has all acknowledged writes
    #[arg(long)]
    allow_stale: bool,
}

/// `snapshot save <file>`
pub(crate) async fn save(
    flags: &Save,
    args: &[Vec<u8>],
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let [path] = string_args(args, "snapshot save expects one argument <filename>")?;
    if settings.endpoints.len() > 1 {
        let all = settings.endpoints.join(" ");
        return Err(Failure::new(
            Exit::Arguments,
            format!("snapshot must be requested to one selected node, not multiple [{all}]"),
        ));
    }
    let client = Client::new(settings)?;
    let mut file = PartialFile::create(Path::new(&path))?;
    let version = tokio::select! {
        version = receive(flags, &client, settings, &mut file) => version?,
        // Exit normally, so that the partial file is removed, but with the signal's usual exit
        // code.
        Ok(signal) = wait_for_signal() => {
            return Err(Failure::silent(if signal == "SIGINT" { Exit::CtrlC } else { Exit::Terminated }));
        }
    };
    file.finish()?;
    printer.line(&format!("Snapshot saved at {path}"))?;
    printer.line(&format!("Server version {version}"))
}

/// Downloads the backup and verifies its checksum. Returns the server's version.
async fn receive(
    flags: &Save,
    client: &Client,
    settings: &Settings,
    file: &mut PartialFile,
) -> Result<String, Failure> {
    let mut member = MaintenanceClient::new(connect(client, &settings.endpoints).await?);
    let response = client.in_time(member.snapshot(SnapshotRequest {})).await?;
    let response = response.map_err(|status| refusal(&status))?;
    let is_stale = response.metadata().contains_key(BACKUP_IS_STALE);
    if is_stale {
        check_stale_is_allowed(flags)?;
    }
    if response.metadata().contains_key(BACKUP_OMITS_V2) {
        utl::warn_of_v2_keys();
    }
    let mut chunks: Streaming<SnapshotResponse> = response.into_inner();
    let progress = progress::bar(0, progress::BYTES);
    let (mut sum, mut version, mut last) = (Context::new(&SHA256), String::new(), Bytes::new());
    let interrupted = |status| Failure::new(Exit::Interrupted, error_text(&status));
    while let Some(chunk) = chunks.message().await.map_err(interrupted)? {
        // The last chunk is the checksum of the preceding ones.
        sum.update(&last);
        last = chunk.blob;
        file.write(&last)?;
        progress.inc(last.len() as u64);
        progress.set_length(progress.position() + chunk.remaining_bytes);
        version = chunk.version;
    }
    progress.finish_and_clear();
    if last.len() != SHA256_OUTPUT_LEN || sum.finish().as_ref() != last {
        return Err(Failure::new(
            Exit::Interrupted,
            "the backup is truncated or does not match its checksum",
        ));
    }
    if !is_stale {
        warn_of_member_errors(client, &mut member).await;
    }
    Ok(version)
}

/// Under the name `etcdctl` it only warns, because recovery playbooks need a backup without a quorum.
fn check_stale_is_allowed(flags: &Save) -> Result<(), Failure> {
    let cause = "the backup may lack recent writes, because the member has no quorum or is lagging";
    if !flags.allow_stale && !is_invoked_as("etcdctl") {
        let remedy = "use another member, or add --allow-stale to save what this one has";
        return Err(Failure::new(Exit::Error, format!("{cause}; nothing was saved: {remedy}")));
    }
    log("warn", cause);
    Ok(())
}

/// etcd does not mark a stale backup, but its status shows that it has no leader.
async fn warn_of_member_errors(client: &Client, member: &mut MaintenanceClient<UserChannel>) {
    let Ok(Ok(status)) = client.in_time(member.status(StatusRequest {})).await else { return };
    for error in status.get_ref().errors.iter().filter(|error| !error.contains("alarm:")) {
        log("warn", &format!("the backup may lack recent writes; the member reports: {error}"));
    }
}

/// Connects to the only endpoint. The error names it, since it may be a default that the user did
/// not choose.
async fn connect(client: &Client, endpoints: &[String]) -> Result<UserChannel, Failure> {
    let reason = match client.in_time(client.connect(0)).await {
        Ok(Ok(connected)) => return Ok(connected.channel),
        Ok(Err(status)) => error_text(&status),
        Err(timeout) => timeout.into_text(),
    };
    Err(Failure::new(Exit::Connection, format!("{}: {reason}", endpoints.concat())))
}

/// `snapshot status <file>`, which etcd 3.5 moved to etcdutl.
pub(crate) fn status(args: &[Vec<u8>], settings: &Settings) -> Result<(), Failure> {
    let files = args.iter().map(|file| OsString::from_vec(file.clone()).into()).collect();
    utl::snapshot(utl::Snapshot::Status { files }, settings.format)
}

/// `snapshot restore <file>`, which etcd 3.5 moved to etcdutl.
pub(crate) fn restore(flags: utl::Restore, settings: &Settings) -> Result<(), Failure> {
    utl::snapshot(utl::Snapshot::Restore(flags), settings.format)
}
