//! `revert`: returns the keys that changed after revision N, and up to M, to their state at N.
//!
//! It compares the prefix at N, at M and now. Each write is guarded by the key's state at M, so it
//! never overwrites a later value, and both a transaction and the whole command can be repeated.

mod archive;
mod history;
mod proof;

use std::collections::HashMap;
use std::ffi::OsString;
use std::io::Write;
use std::os::unix::ffi::OsStrExt;

use bytes::Bytes;
use clap::Args;
use quorate_client::client::{Client, RetryPolicy};
use quorate_client::failure::{Exit, Failure};
use quorate_common::go;
use quorate_common::grpc::stubs::etcdserverpb::kv_client::KvClient;
use quorate_common::grpc::stubs::etcdserverpb::lease_client::LeaseClient;
use quorate_core::api::etcdserverpb::compare::{CompareTarget, TargetUnion};
use quorate_core::api::etcdserverpb::request_op::Request;
use quorate_core::api::etcdserverpb::{
    Compare, DeleteRangeRequest, LeaseTimeToLiveRequest, PutRequest, RangeRequest, RangeResponse,
    RequestOp, TxnRequest,
};
use quorate_core::api::mvccpb::KeyValue;

use self::archive::Query;
use self::history::{History, is_compacted, latest_revision};
use super::kv;
use super::mirror::{MAX_BATCH_BYTES, MAX_BATCH_PUTS};
use super::print::Printer;
use super::settings::Settings;
use crate::output::Format;

/// The flags of `revert`.
#[derive(Args)]
pub(crate) struct Flags {
    /// Revert the keys with this prefix; '' means all keys
    #[arg(long)]
    prefix: Option<OsString>,
    /// Revision to return to: the last one before the accident
    #[arg(long, default_value_t)]
    rev: i64,
    /// Last revision to undo; a preview defaults to the latest
    #[arg(long)]
    through: Option<i64>,
    /// Read compacted revisions from this --backup-url
    #[arg(long)]
    archive: Option<String>,
    /// Use only this generation of a forked --archive
    #[arg(long)]
    generation: Option<String>,
    /// Write the changes instead of previewing them; requires --through
    #[arg(long)]
    yes: bool,
}

/// Parts of the errors with which a server rejects a transaction for its size.
const TOO_LARGE: [&str; 3] = ["too many operations", "request is too large", "larger than max"];
const LEASE_EXPIRED: &str = "its lease has expired or was revoked";

/// `revert --prefix P --rev N [--archive URL] [--through M [--yes]]`
pub(crate) async fn revert(
    flags: &Flags,
    args: &[Vec<u8>],
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let invalid = |text: &str| Err(Failure::new(Exit::Arguments, text));
    let (target, through, writes) = (flags.rev, flags.through, flags.yes);
    let prefix = match &flags.prefix {
        Some(prefix) if args.is_empty() && target >= 1 => prefix.as_bytes(),
        Some(_) | None => {
            return invalid(
                "revert requires --prefix and a positive --rev, and takes no arguments",
            );
        }
    };
    if writes && through.is_none() {
        return invalid("--yes requires --through; the preview without --yes prints its value");
    }
    if through.is_some_and(|through| through < target) {
        return invalid("--through must not be less than --rev");
    }
    let generation = flags.generation.as_deref().map(str::parse);
    let Ok(generation) = generation.transpose() else {
        return invalid("--generation must be an ID from `quorate utl archive list`");
    };
    if generation.is_some() && flags.archive.is_none() {
        return invalid("--generation requires --archive");
    }
    if settings.format != Format::Simple {
        return Err(Failure::new(Exit::Feature, "revert supports only the simple output format"));
    }
    let client = &Client::new(settings)?;
    let latest = latest_revision(client, prefix).await?;
    let through = through.unwrap_or(latest);
    if target.max(through) > latest {
        return invalid(&format!("--rev and --through must not exceed the revision, {latest}"));
    }
    let mut revert = Revert { client, printer, through, writes, counts: Counts::default() };
    let history = if let Some(url) = &flags.archive {
        let (url, prefix) = (url.clone(), prefix.to_vec());
        Query { url, generation, prefix, target, through }.history(client).await?
    } else {
        let history = History::of_cluster(client, prefix, [target, through, latest]).await;
        history.map_err(|failure| revert.explain(failure))?
    };
    let result = revert.run(prefix, history).await;
    result.map_err(|failure| revert.explain(failure))?;
    let Counts { restored, deleted, already, skipped } = revert.counts;
    let others = format!("{already} already reverted, {skipped} skipped");
    printer.line(&if writes {
        format!("Reverted to revision {target}: {restored} restored, {deleted} deleted, {others}")
    } else {
        format!(
            "Preview: {restored} to restore, {deleted} to delete, {others}\n\
             Nothing was changed. To apply this, add: --through {through} --yes"
        )
    })?;
    if writes && skipped > 0 {
        let text = "the revert is incomplete: each line that begins with `skip` names a key that \
                    was not reverted, and the reason";
        return Err(Failure::new(Exit::Partial, text));
    }
    Ok(())
}

/// The value and lease of a key, or `None` if it does not exist.
type State = Option<(Bytes, i64)>;

/// Copies the value, which would otherwise keep its whole page in memory.
fn state(kv: Option<&KeyValue>) -> State {
    kv.map(|kv| (Bytes::copy_from_slice(&kv.value), kv.lease))
}

/// The write that reverts one key.
struct Undo {
    key: Bytes,
    wanted: State,
    /// The key's `mod_revision` at M. A comparison treats that of a missing key as 0.
    guard: i64,
}

impl Undo {
    fn bytes(&self) -> usize {
        2 * self.key.len() + self.wanted.as_ref().map_or(0, |(value, _)| value.len())
    }

    fn lease(&self) -> Option<i64> {
        self.wanted.as_ref().map(|(_, lease)| *lease).filter(|lease| *lease != 0)
    }

    fn operation(&self) -> (Compare, RequestOp) {
        let key = self.key.clone();
        let guard = Compare {
            key: key.clone(),
            target: CompareTarget::Mod.into(),
            target_union: Some(TargetUnion::ModRevision(self.guard)),
            ..Compare::default()
        };
        let request = match self.wanted.clone() {
            Some((value, lease)) => {
                Request::RequestPut(PutRequest { key, value, lease, ..PutRequest::default() })
            }
            None => Request::RequestDeleteRange(DeleteRangeRequest { key, ..Default::default() }),
        };
        (guard, RequestOp { request: Some(request) })
    }
}

#[derive(Default)]
struct Counts {
    restored: u64,
    deleted: u64,
    already: u64,
    skipped: u64,
}

struct Revert<'a, W> {
    client: &'a Client,
    printer: &'a mut Printer<W>,
    through: i64,
    writes: bool,
    counts: Counts,
}

impl<W: Write> Revert<'_, W> {
    async fn run(&mut self, prefix: &[u8], history: History<'_>) -> Result<(), Failure> {
        let History { mut before, mut after, mut now, changed } = history;
        let (mut batch, mut batch_bytes, mut leases) = (Vec::new(), 0, HashMap::new());
        let mut from = kv::prefix(prefix).0;
        loop {
            let next = [before.seek(&from).await?, after.seek(&from).await?];
            let Some(key) = next.into_iter().flatten().min() else { break };
            from = [&key, kv::ZERO].concat().into();
            let wanted = state(before.take(&key).await?.as_ref());
            let accident = after.take(&key).await?;
            if wanted == state(accident.as_ref()) {
                continue;
            }
            let current = now.take(&key).await?;
            let guard = accident.as_ref().map_or(0, |kv| kv.mod_revision);
            let undo = Undo { key: Bytes::copy_from_slice(&key), wanted, guard };
            if current != accident || changed.contains(&key) {
                self.report_changed(&undo, current.as_ref())?;
            } else if self.has_lost_lease(&undo, &mut leases).await? {
                self.report_skipped(&undo, LEASE_EXPIRED)?;
            } else {
                batch_bytes += undo.bytes();
                if batch.len() == MAX_BATCH_PUTS || batch_bytes > MAX_BATCH_BYTES {
                    self.write(&std::mem::take(&mut batch)).await?;
                    batch_bytes = undo.bytes();
                }
                batch.push(undo);
            }
        }
        self.write(&batch).await
    }

    /// Adds the remedy to an error, and what has been written.
    fn explain(&self, mut failure: Failure) -> Failure {
        let written = if self.writes { self.counts.restored + self.counts.deleted } else { 0 };
        // A closed pipe has no message.
        if failure.text.is_empty() {
            if written == 0 {
                return failure;
            }
            failure.text += "the output was closed";
        }
        if is_compacted(&failure) {
            failure.text += "; `quorate utl archive export` can restore it from an archive, or \
                             add --archive with the members' --backup-url to revert in place";
        } else if failure.text.contains("space exceeded") {
            failure.text += "; raise the quota, or compact no further than --rev, then disarm the \
                             alarm and repeat the same command";
        } else if self.writes {
            failure.text += "; once that is resolved, repeat the same command";
        }
        if written > 0 {
            failure.text += &format!(". The revert is incomplete, after {written} keys");
            failure.exit = Exit::Partial;
        }
        failure
    }

    /// Writes a batch. If the server rejects it, bisects it to find the keys that are the cause.
    async fn write(&mut self, batch: &[Undo]) -> Result<(), Failure> {
        let mut pending = vec![batch];
        while let Some(batch) = pending.pop().filter(|batch| !batch.is_empty()) {
            let result = if self.writes { self.commit(batch).await } else { Ok(true) };
            let reason = match result {
                Ok(true) => {
                    self.report_written(batch)?;
                    continue;
                }
                Ok(false) => None,
                Err(error) if error.text.contains("lease not found") => Some(LEASE_EXPIRED),
                Err(error) if TOO_LARGE.iter().any(|part| error.text.contains(part)) => {
                    Some("its transaction exceeds the server's --max-request-bytes")
                }
                // Attaching a key requires write permission for all keys of the lease (LE-15).
                Err(error)
                    if error.text.contains("permission denied")
                        && batch.iter().any(|undo| undo.lease().is_some()) =>
                {
                    Some("permission denied for it, or for another key of its lease")
                }
                Err(error) => return Err(error),
            };
            match (batch, reason) {
                ([undo], Some(reason)) => self.report_skipped(undo, reason)?,
                ([undo], None) => {
                    let current = get(self.client, undo.key.clone()).await?;
                    self.report_changed(undo, current.kvs.first())?;
                }
                _ => pending.extend(batch.rchunks(batch.len().div_ceil(2))),
            }
        }
        Ok(())
    }

    /// Returns whether all guards held.
    async fn commit(&self, batch: &[Undo]) -> Result<bool, Failure> {
        let (compare, success) = batch.iter().map(Undo::operation).unzip();
        let request = &TxnRequest { compare, success, failure: Vec::new() };
        let send = |channel| async move { KvClient::new(channel).txn(request.clone()).await };
        Ok(self.client.call(RetryPolicy::Harmless, send).await?.succeeded)
    }

    async fn has_lost_lease(
        &self,
        undo: &Undo,
        known: &mut HashMap<i64, bool>,
    ) -> Result<bool, Failure> {
        let Some(id) = undo.lease() else { return Ok(false) };
        if let Some(is_lost) = known.get(&id) {
            return Ok(*is_lost);
        }
        let request = LeaseTimeToLiveRequest { id, keys: false };
        let send =
            |channel| async move { LeaseClient::new(channel).lease_time_to_live(request).await };
        let is_lost = self.client.call(RetryPolicy::Harmless, send).await?.ttl < 0;
        known.insert(id, is_lost);
        Ok(is_lost)
    }

    /// Counts the whole batch first, because the output may fail.
    fn report_written(&mut self, batch: &[Undo]) -> Result<(), Failure> {
        let restored = batch.iter().filter(|undo| undo.wanted.is_some()).count();
        self.counts.restored += restored as u64;
        self.counts.deleted += (batch.len() - restored) as u64;
        for undo in batch {
            let action = if undo.wanted.is_some() { "restore" } else { "delete" };
            self.printer.line(&format!("{action} {}", go::quote(&undo.key)))?;
        }
        Ok(())
    }

    /// Reports a key that changed after M, which an earlier attempt may have done.
    fn report_changed(&mut self, undo: &Undo, current: Option<&KeyValue>) -> Result<(), Failure> {
        if state(current) == undo.wanted {
            self.counts.already += 1;
            return Ok(());
        }
        self.report_skipped(undo, &format!("it changed after revision {}", self.through))
    }

    fn report_skipped(&mut self, undo: &Undo, reason: &str) -> Result<(), Failure> {
        self.counts.skipped += 1;
        self.printer.line(&format!("skip {}: {reason}", go::quote(&undo.key)))
    }
}

async fn get(client: &Client, key: Bytes) -> Result<RangeResponse, Failure> {
    kv::range(client, RangeRequest { key, ..RangeRequest::default() }).await
}
