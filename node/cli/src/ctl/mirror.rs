//! `make-mirror`: copies keys to another cluster, and then their changes until it is stopped.
//!
//! ```text
//!   source                                             destination
//!   all keys at revision r, in pages       --------->  puts, many in one transaction
//!   changes from r + 1 on, by a watch      --------->  one transaction for each revision
//! ```
//!
//! Invariants:
//! - Changes are written in order, each after the previous one is acknowledged.
//! - A write with an unknown outcome is retried, which is idempotent. Broken connections therefore
//!   do not affect the copy, unless the first attempt takes effect late (CO-6).
//!
//! The mirror exits with an error if the source compacts changes that it has not copied yet. The
//! deletes among them are then unknown, so `--prune` compares each page with the destination.
//!
//! Difference from etcd: with `--rev`, etcdctl does not default the destination prefix to
//! `--prefix`.

use std::cell::Cell;
use std::collections::HashSet;
use std::ffi::OsString;
use std::io::Write;
use std::os::unix::ffi::OsStrExt;
use std::time::Duration;

use bytes::Bytes;
use clap::{Args, ValueHint};
use quorate_client::client::{self, Client, UserChannel};
use quorate_client::credentials::Login;
use quorate_client::failure::{Exit, Failure};
use quorate_client::log::log;
use quorate_client::settings::Settings as ClientSettings;
use quorate_client::status::refusal;
use quorate_client::watchers::Watchers;
use quorate_common::go;
use quorate_common::grpc::stubs::etcdserverpb::kv_client::KvClient;
use quorate_core::api::etcdserverpb::request_op::Request;
use quorate_core::api::etcdserverpb::{
    DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, ResponseHeader, TxnRequest,
    WatchCreateRequest,
};
use quorate_core::api::mvccpb::event::EventType;
use quorate_core::api::mvccpb::{Event, KeyValue};

use super::print::Printer;
use super::settings::{Settings, Transport};
use super::user::string_args;
use super::{kv, watch};

/// The flags of `make-mirror`.
#[derive(Args)]
pub(crate) struct Flags {
    /// CA bundle for verifying the destination cluster
    #[arg(long, default_value_t, value_hint = ValueHint::FilePath)]
    dest_cacert: String,
    /// TLS client certificate for the destination cluster
    #[arg(long, default_value_t, value_hint = ValueHint::FilePath)]
    dest_cert: String,
    /// Like --insecure-transport, for the destination
    #[arg(long)]
    dest_insecure_transport: Option<bool>,
    /// Private key for --dest-cert
    #[arg(long, default_value_t, value_hint = ValueHint::FilePath)]
    dest_key: String,
    /// Password for --dest-user
    #[arg(long, default_value_t)]
    dest_password: String,
    /// Prefix that replaces --prefix at the destination
    #[arg(long, default_value = "")]
    dest_prefix: OsString,
    /// NAME or NAME:PASSWORD for authentication at the destination
    #[arg(long, default_value_t)]
    dest_user: String,
    /// Maximum operations per transaction
    #[arg(long, default_value_t = 128)]
    max_txn_ops: u64,
    /// Strip --prefix from keys at the destination
    #[arg(long)]
    no_dest_prefix: bool,
    /// Mirror only keys with this prefix
    #[arg(long, default_value = "")]
    prefix: OsString,
    /// In the initial copy, delete the keys under the destination's prefix that the source lacks
    #[arg(long)]
    prune: bool,
    /// Skip the initial copy and mirror from this revision
    #[arg(long, default_value_t)]
    rev: i64,
}

/// How often the count of copied keys is shown.
const REPORT_INTERVAL: Duration = Duration::from_secs(30);
/// How many keys are read at once.
const PAGE_SIZE: i64 = 1000;
/// The default limit of a member for the operations in a transaction.
pub(crate) const MAX_BATCH_PUTS: usize = 128;
/// The size limit for the keys and values of a transaction with more than one put.
pub(crate) const MAX_BATCH_BYTES: usize = 1 << 20;

/// `make-mirror <destination>`
pub(crate) async fn make_mirror(
    flags: &Flags,
    args: &[Vec<u8>],
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let [endpoint] = string_args(args, "make-mirror takes one destination argument")?;
    let prefix = flags.prefix.as_bytes();
    let dest_prefix = match (flags.no_dest_prefix, flags.dest_prefix.as_bytes()) {
        (true, []) => &[],
        (true, _) => {
            let text = "`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, \
                        choose one";
            return Err(Failure::new(Exit::Arguments, text));
        }
        (false, []) => prefix,
        (false, other) => other,
    };
    if flags.prune && flags.rev > 1 {
        let text = "--prune needs the initial copy, which --rev skips; remove one of them";
        return Err(Failure::new(Exit::Arguments, text));
    }
    // If both passwords are missing, prompt for the destination's first.
    let destination = destination_settings(flags, endpoint, settings)?;
    let destination = Client::with_given_timeout(&destination)?;
    let source = Client::with_given_timeout(settings)?;
    let copied = Cell::new(0);
    let max_txn_ops = match usize::try_from(flags.max_txn_ops) {
        Ok(0) | Err(_) => usize::MAX,
        Ok(max) => max,
    };
    let mut mirror = Mirror {
        source,
        prefix,
        destination: Destination { client: destination, channel: None },
        dest_prefix,
        prunes: flags.prune,
        max_txn_ops,
        copied: &copied,
    };
    let result = tokio::select! {
        result = mirror.run(flags.rev) => result,
        result = report_progress(&copied, printer) => result,
    };
    if result.as_ref().is_err_and(|failure| failure.text == watch::COMPACTED) {
        log("warn", &compaction_advice(dest_prefix));
    }
    result.map_err(|failure| failure.partial_if(copied.get() > 0))
}

fn compaction_advice(dest_prefix: &[u8]) -> String {
    let keys = match dest_prefix {
        [] => "every key".to_owned(),
        prefix => format!("every key with the prefix {}", go::quote(prefix)),
    };
    format!(
        "the source compacted revisions that were not mirrored yet: start again with --prune and \
         without --rev. That copies all keys, and deletes {keys} at the destination that it did \
         not copy. If other writers have such keys, mirror to an unused --dest-prefix instead"
    )
}

/// Returns how to connect to the destination. The timeouts are those of the source.
fn destination_settings(
    flags: &Flags,
    endpoint: String,
    source: &Settings,
) -> Result<ClientSettings, Failure> {
    let transport = Transport {
        flag_prefix: "dest-",
        cacert: &flags.dest_cacert,
        cert: &flags.dest_cert,
        key: &flags.dest_key,
        is_insecure: flags.dest_insecure_transport,
    };
    let login = Login::new(&flags.dest_user, &flags.dest_password);
    let endpoints = vec![endpoint];
    Ok(ClientSettings {
        tls: transport.tls()?,
        is_secure: transport.is_secure(),
        plaintext_needs: transport.requires_tls(&endpoints).then_some("--dest-insecure-transport"),
        endpoints,
        login: login.map(|login| login.with_prompt("Destination Password: ")),
        ..source.client.clone()
    })
}

async fn report_progress(
    copied: &Cell<u64>,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    loop {
        tokio::time::sleep(REPORT_INTERVAL).await;
        printer.line(&copied.get().to_string())?;
    }
}

struct Mirror<'a> {
    source: Client,
    /// The prefix of the mirrored keys.
    prefix: &'a [u8],
    destination: Destination,
    /// Replaces `prefix` at the destination.
    dest_prefix: &'a [u8],
    /// Whether the initial copy deletes the other keys under `dest_prefix`.
    prunes: bool,
    max_txn_ops: usize,
    /// How many puts and deletes were copied.
    copied: &'a Cell<u64>,
}

impl Mirror<'_> {
    /// Mirrors until an error occurs.
    async fn run(&mut self, revision: i64) -> Result<(), Failure> {
        self.source.log_in().await?;
        self.destination.client.log_in().await?;
        let first = if revision > 1 { revision } else { self.copy_keys().await? + 1 };
        self.copy_changes(first).await
    }

    /// Copies all keys as they are at one revision, which it returns.
    async fn copy_keys(&mut self) -> Result<i64, Failure> {
        let (mut key, range_end) = kv::prefix(self.prefix);
        let (mut dest_start, dest_end) = kv::prefix(self.dest_prefix);
        let mut revision = 0;
        loop {
            let range_end = range_end.clone();
            let request = RangeRequest {
                key,
                range_end,
                limit: PAGE_SIZE,
                revision,
                ..RangeRequest::default()
            };
            let page = kv::range(&self.source, request).await?;
            if revision == 0 {
                self.check_prune(page.header).await?;
                revision = client::revision(page.header);
            }
            for batch in batches(&page.kvs, self.max_txn_ops) {
                let puts = batch.iter().map(|kv| self.put(kv)).collect();
                self.write(puts).await?;
            }
            let Some(last) = page.kvs.last().filter(|_| page.more) else {
                self.prune(dest_start, dest_end, &page.kvs).await?;
                return Ok(revision);
            };
            key = successor(&last.key);
            let page_end = successor(&self.key(last));
            self.prune(dest_start, page_end.clone(), &page.kvs).await?;
            dest_start = page_end;
        }
    }

    /// Rejects a `--prune` that would delete the source's own keys, given a header of the source.
    async fn check_prune(&self, source: Option<ResponseHeader>) -> Result<(), Failure> {
        let contains_source =
            self.prefix != self.dest_prefix && self.prefix.starts_with(self.dest_prefix);
        if !self.prunes || !contains_source {
            return Ok(());
        }
        let (key, _) = kv::prefix(self.dest_prefix);
        let request = RangeRequest { key, count_only: true, ..RangeRequest::default() };
        let destination = kv::range(&self.destination.client, request).await?.header;
        if source.map(|it| it.cluster_id) != destination.map(|it| it.cluster_id) {
            return Ok(());
        }
        let text = "--prune would delete the source's keys: both sides have the same cluster ID, \
                    and the destination's prefix contains --prefix; choose another --dest-prefix";
        Err(Failure::new(Exit::Arguments, text))
    }

    /// With `--prune`, deletes the destination's keys in a range, except the copies of `originals`.
    async fn prune(
        &mut self,
        key: Bytes,
        range_end: Bytes,
        originals: &[KeyValue],
    ) -> Result<(), Failure> {
        if !self.prunes {
            return Ok(());
        }
        let copies: HashSet<Vec<u8>> = originals.iter().map(|kv| self.key(kv).into()).collect();
        let mut request = RangeRequest {
            key,
            range_end,
            limit: PAGE_SIZE,
            keys_only: true,
            ..RangeRequest::default()
        };
        loop {
            let mut page = kv::range(&self.destination.client, request.clone()).await?;
            if let Some(last) = page.kvs.last() {
                request.key = successor(&last.key);
            }
            page.kvs.retain(|kv| !copies.contains(&kv.key[..]));
            for batch in batches(&page.kvs, self.max_txn_ops) {
                self.write(batch.iter().map(|kv| delete(kv.key.clone())).collect()).await?;
            }
            if !page.more {
                return Ok(());
            }
        }
    }

    async fn copy_changes(&mut self, start_revision: i64) -> Result<(), Failure> {
        let (key, range_end) = kv::prefix(self.prefix);
        let request =
            WatchCreateRequest { key, range_end, start_revision, ..WatchCreateRequest::default() };
        let mut changes = Watchers::lasting(self.source.clone(), request);
        loop {
            let response = changes.next().await.answer;
            if response.canceled {
                return Err(Failure::new(Exit::Error, watch::reason(&response)));
            }
            for revision in response.events.chunk_by(|a, b| revision_of(a) == revision_of(b)) {
                for events in last_of_each_key(revision).chunks(self.max_txn_ops) {
                    let changes = events.iter().filter_map(|event| self.change(event)).collect();
                    self.write(changes).await?;
                }
            }
        }
    }

    async fn write(&mut self, success: Vec<RequestOp>) -> Result<(), Failure> {
        let count = success.len() as u64;
        self.destination.write(TxnRequest { success, ..TxnRequest::default() }).await?;
        self.copied.set(self.copied.get() + count);
        Ok(())
    }

    fn change(&self, event: &Event) -> Option<RequestOp> {
        let kv = event.kv.as_ref()?;
        Some(match event.r#type() {
            EventType::Put => self.put(kv),
            EventType::Delete => delete(self.key(kv)),
        })
    }

    /// Builds a put without the lease, which does not exist at the destination.
    fn put(&self, kv: &KeyValue) -> RequestOp {
        let (key, value) = (self.key(kv), kv.value.clone());
        let request = PutRequest { key, value, ..PutRequest::default() };
        RequestOp { request: Some(Request::RequestPut(request)) }
    }

    /// Returns the destination key.
    fn key(&self, kv: &KeyValue) -> Bytes {
        [self.dest_prefix, &kv.key[self.prefix.len()..]].concat().into()
    }
}

fn delete(key: Bytes) -> RequestOp {
    let request = DeleteRangeRequest { key, ..DeleteRangeRequest::default() };
    RequestOp { request: Some(Request::RequestDeleteRange(request)) }
}

/// Returns the first key after `key`.
fn successor(key: &[u8]) -> Bytes {
    [key, kv::ZERO].concat().into()
}

/// Keeps the last event of each key. A revision can change a key twice (TX-17), but the destination
/// rejects a transaction that names it twice.
fn last_of_each_key(events: &[Event]) -> Vec<&Event> {
    let mut seen = HashSet::new();
    let mut last = Vec::new();
    for event in events.iter().rev() {
        if seen.insert(event.kv.as_ref().map(|kv| &kv.key[..])) {
            last.push(event);
        }
    }
    last.reverse();
    last
}

/// Splits key-values into transactions of at most `max` operations.
fn batches(mut kvs: &[KeyValue], max: usize) -> Vec<&[KeyValue]> {
    let mut batches = Vec::new();
    while !kvs.is_empty() {
        let (batch, rest) = kvs.split_at(batch_len(kvs, max));
        batches.push(batch);
        kvs = rest;
    }
    batches
}

/// Returns how many of the leading key-values fit in one transaction, and at least one.
fn batch_len(kvs: &[KeyValue], max: usize) -> usize {
    let mut bytes = 0;
    let fit = kvs.iter().take_while(|kv| {
        bytes += kv.key.len() + kv.value.len();
        bytes <= MAX_BATCH_BYTES
    });
    fit.count().clamp(1, max.min(MAX_BATCH_PUTS))
}

fn revision_of(event: &Event) -> Option<i64> {
    event.kv.as_ref().map(|kv| kv.mod_revision)
}

/// The destination cluster. Writes reuse one connection until it fails.
struct Destination {
    client: Client,
    channel: Option<UserChannel>,
}

impl Destination {
    async fn write(&mut self, request: TxnRequest) -> Result<(), Failure> {
        let mut token_rejected = false;
        loop {
            let channel = match self.channel.take() {
                Some(channel) => channel,
                None => {
                    let connected = self.client.connect(0).await;
                    connected.map_err(|status| refusal(&status))?.channel
                }
            };
            match KvClient::new(channel.clone()).txn(request.clone()).await {
                Ok(_) => {
                    self.channel = Some(channel);
                    return Ok(());
                }
                Err(status)
                    if !token_rejected && self.client.drop_refused_token(status.message()) =>
                {
                    token_rejected = true;
                }
                // A member reports an exceeded deadline if it had no leader.
                Err(status)
                    if self.client.is_transient(&status)
                        || status.code() == tonic::Code::DeadlineExceeded =>
                {
                    tokio::time::sleep(client::PAUSE).await;
                }
                Err(status) => return Err(refusal(&status)),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batches_are_limited_by_size_and_count() {
        let kvs = |sizes: &[usize]| {
            let kv =
                |size: &usize| KeyValue { value: vec![0; *size].into(), ..KeyValue::default() };
            sizes.iter().map(kv).collect::<Vec<_>>()
        };
        let half = MAX_BATCH_BYTES / 2;
        let table: [(&[usize], usize, usize); 5] = [
            (&[half, half, half], 99, 2),
            (&[3 * half, 1], 99, 1),
            (&[1, 3 * half], 99, 1),
            (&[1; 200], usize::MAX, MAX_BATCH_PUTS),
            (&[1; 200], 7, 7),
        ];
        for (sizes, max, expected) in table {
            assert_eq!(batch_len(&kvs(sizes), max), expected, "{max}");
        }
    }
}
