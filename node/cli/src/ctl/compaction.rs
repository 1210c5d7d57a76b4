//! `compaction`: discards the history before a revision.

use clap::Args;
use quorate_client::client::{Client, RetryPolicy};
use quorate_client::failure::{Exit, Failure};
use quorate_common::go;
use quorate_common::grpc::stubs::etcdserverpb::kv_client::KvClient;
use quorate_core::api::etcdserverpb::CompactionRequest;

use super::print::Printer;
use super::settings::Settings;

/// The flags of `compaction`.
#[derive(Args)]
pub(crate) struct Flags {
    /// Wait until the compacted revisions are removed from the backend
    #[arg(long)]
    physical: bool,
}

/// `compaction <revision>`
pub(crate) async fn compaction(
    flags: &Flags,
    args: &[Vec<u8>],
    settings: &Settings,
    printer: &mut Printer<impl std::io::Write>,
) -> Result<(), Failure> {
    let [revision] = args else {
        return Err(Failure::new(Exit::Arguments, "compaction command needs 1 argument"));
    };
    let revision = go::parse_decimal(&String::from_utf8_lossy(revision))
        .map_err(|error| Failure::new(Exit::Error, error))?;
    let request = CompactionRequest { revision, physical: flags.physical };
    Client::new(settings)?
        .call(
            RetryPolicy::Never,
            |channel| async move { KvClient::new(channel).compact(request).await },
        )
        .await?;
    // This output is the same in every format.
    printer.line(&format!("compacted revision {revision}"))
}
