//! `check`: runs a fixed workload on a cluster, evaluates the result, and deletes the test keys.
//!
//! Reading order: [`load`] (the puts), [`perf`] and [`datascale`] (the commands), [`memory`].
//!
//! A check always terminates, because each request times out after [`REQUEST_TIMEOUT`].
//!
//! Difference from etcd: an empty prefix is rejected, because the cleanup would delete every key in
//! the cluster.

pub(crate) mod datascale;
mod load;
mod memory;
pub(crate) mod perf;

use std::io::Write;
use std::time::Duration;

use clap::Args;
use quorate_client::client::{Client, RetryPolicy, revision};
use quorate_client::failure::{Exit, Failure};
use quorate_common::grpc::stubs::etcdserverpb::kv_client::KvClient;
use quorate_common::grpc::stubs::etcdserverpb::maintenance_client::MaintenanceClient;
use quorate_common::{go, shell};
use quorate_core::api::etcdserverpb::{
    CompactionRequest, DefragmentRequest, DeleteRangeRequest, RangeRequest,
};

use super::kv;
use super::print::Printer;
use super::settings::Settings;
use crate::bench::load::Tally;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// The values of `--load`, from smallest to largest.
const LOADS: [[&str; 2]; 4] = [["s", "small"], ["m", "medium"], ["l", "large"], ["xl", "xLarge"]];

/// The flags of both checks. Each has its own default prefix.
#[derive(Args)]
pub(crate) struct Flags {
    /// Compact the history after the check
    #[arg(long)]
    auto_compact: bool,
    /// Defragment the endpoints after the check
    #[arg(long)]
    auto_defrag: bool,
    /// Workload size: s (small), m (medium), l (large) or xl
    #[arg(long, default_value = "s", value_parser = ["s", "m", "l", "xl"])]
    load: String,
    /// Prefix for the test keys; no key may have it yet
    #[arg(long, required = false)]
    prefix: String,
}

/// The setup and cleanup that both checks share.
struct Check<'a> {
    client: Client,
    flags: &'a Flags,
    settings: &'a Settings,
}

impl<'a> Check<'a> {
    /// Fails if the prefix already has keys. The error suggests a command to delete them, enclosed
    /// in the given quote.
    async fn new(flags: &'a Flags, settings: &'a Settings, quote: &str) -> Result<Self, Failure> {
        let prefix = &flags.prefix;
        if prefix.is_empty() {
            let text = "--prefix must not be empty: the check deletes all keys with that prefix";
            return Err(Failure::new(Exit::Arguments, text));
        }
        let client = Client::new(settings)?;
        let (key, range_end) = kv::prefix(prefix.as_bytes());
        let request = RangeRequest { key, range_end, limit: 1, ..RangeRequest::default() };
        if !kv::range(&client, request).await?.kvs.is_empty() {
            let quoted = go::quote(prefix.as_bytes());
            let advice = format!("{quote}etcdctl del --prefix {}{quote}", shell::quote(prefix));
            let text = format!("prefix {quoted} has keys. Delete with {advice} first");
            return Err(Failure::new(Exit::Input, text));
        }
        Ok(Self { client: client.within(REQUEST_TIMEOUT), flags, settings })
    }

    /// Deletes the test keys, and compacts and defragments as the flags say.
    async fn clean_up(&self, printer: &mut Printer<impl Write>) -> Result<(), Failure> {
        let revision = self.delete_keys().await.map_err(|Failure { text, .. }| {
            let prefix = shell::quote(&self.flags.prefix);
            let text = format!(
                "cannot delete the test keys: {text}; remove them with `del --prefix {prefix}`"
            );
            Failure::new(Exit::Partial, text)
        })?;
        self.compact(revision, printer).await.map_err(|failure| failure.partial_if(true))?;
        self.defragment(printer).await.map_err(|failure| failure.partial_if(true))
    }

    /// Deletes the test keys, and returns the resulting revision.
    async fn delete_keys(&self) -> Result<i64, Failure> {
        let (key, range_end) = kv::prefix(self.flags.prefix.as_bytes());
        let request = DeleteRangeRequest { key, range_end, prev_kv: false };
        let response = self.client.call(RetryPolicy::Harmless, |channel| {
            let request = request.clone();
            async move { KvClient::new(channel).delete_range(request).await }
        });
        Ok(revision(response.await?.header))
    }

    /// Compacts the history if `--auto-compact` is set.
    async fn compact(
        &self,
        revision: i64,
        printer: &mut Printer<impl Write>,
    ) -> Result<(), Failure> {
        if !self.flags.auto_compact {
            return Ok(());
        }
        printer.line(&format!("Compacting with revision {revision}"))?;
        let request = CompactionRequest { revision, physical: true };
        let response = self.client.call(RetryPolicy::Never, |channel| async move {
            KvClient::new(channel).compact(request).await
        });
        response.await?;
        printer.line(&format!("Compacted with revision {revision}"))
    }

    /// Defragments each endpoint if `--auto-defrag` is set.
    async fn defragment(&self, printer: &mut Printer<impl Write>) -> Result<(), Failure> {
        if !self.flags.auto_defrag {
            return Ok(());
        }
        for endpoint in &self.settings.endpoints {
            let name = go::quote(endpoint.as_bytes());
            printer.line(&format!("Defragmenting {name}"))?;
            let client =
                Client::to(std::slice::from_ref(endpoint), self.settings)?.within(REQUEST_TIMEOUT);
            let response = client.call(RetryPolicy::Never, |channel| async move {
                MaintenanceClient::new(channel).defragment(DefragmentRequest {}).await
            });
            response.await?;
            printer.line(&format!("Defragmented {name}"))?;
        }
        Ok(())
    }
}

/// Returns the index of `--load` in [`LOADS`].
fn load_index(flags: &Flags) -> Result<usize, Failure> {
    let name = flags.load.as_str();
    let index = LOADS.iter().position(|names| names.contains(&name));
    index.ok_or_else(|| Failure::new(Exit::Feature, format!("unknown load option {name}")))
}

/// Returns the report lines for failed requests, if any.
fn error_lines(tally: &Tally) -> Vec<String> {
    let title = (!tally.errors.is_empty()).then(|| "FAIL: too many errors".to_owned());
    let errors = tally.errors.iter().map(|(text, count)| format!("FAIL: ERROR({text}) -> {count}"));
    title.into_iter().chain(errors).collect()
}
