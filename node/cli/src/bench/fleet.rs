//! The steady load of a large Kubernetes cluster: few hot keys beside much cold data.
//!
//! Nodes send heartbeats in turn, each a compare-and-swap of the node's key. Every endpoint has one
//! connection, with a `prev_kv` watch on those keys. The first also lists a page of cold objects
//! every second, and compacts after every tenth list. A request is retried while the server is
//! unavailable, which counts toward its latency. Any other failure ends the run.

use std::convert::Infallible;
use std::fmt::Display;
use std::time::{Duration, Instant};

use bytes::Bytes;
use clap::{Args, value_parser};
use prost::Message;
use quorate_core::api::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::api::etcdserverpb::response_op::Response as OpResponse;
use quorate_core::api::etcdserverpb::watch_request::RequestUnion;
use quorate_core::api::etcdserverpb::{
    CompactionRequest, CompactionResponse, Compare, PutRequest, RangeRequest, RangeResponse,
    RequestOp, TxnRequest, TxnResponse, WatchCreateRequest, WatchRequest, WatchResponse,
};
use quorate_core::api::mvccpb::KeyValue;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::access::Access;
use super::load::{STALL_TIMEOUT, Tally};
use super::request::random_value;
use super::wire::{Connection, frame};
use super::{authority, pace, write_stdout};

const TXN: &str = "/etcdserverpb.KV/Txn";
const RANGE: &str = "/etcdserverpb.KV/Range";
const COMPACT: &str = "/etcdserverpb.KV/Compact";
const WATCH: &str = "/etcdserverpb.Watch/Watch";

/// Keys are as long as those of Kubernetes, but never collide with them.
const NODES: &str = "/quorate-bench/fleet/node-heartbeats";
const OBJECTS: &str = "/quorate-bench/objects";
const HEARTBEAT_BYTES: usize = 500;
const OBJECT_BYTES: usize = 4000;
/// Objects are created in all namespaces in turn, so those of one list are scattered on disk.
const NAMESPACES: u64 = 100;
const PAGE: i64 = 500;
const LISTS_PER_COMPACTION: u64 = 10;
const MAX_WRITERS: usize = 250;
const PUTS_PER_TXN: usize = 100;
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// The arguments of `bench fleet`.
#[derive(Args)]
pub(crate) struct Fleet {
    /// Comma-separated server endpoints: `host:port` or `http://host:port`.
    #[arg(long, value_delimiter = ',', default_value = "127.0.0.1:2379", value_parser = plaintext)]
    endpoints: Vec<String>,
    /// Create the keys and exit. Run this first.
    #[arg(long)]
    fill: bool,
    /// Number of keys that receive heartbeats of 500 bytes.
    #[arg(long, default_value_t = 10_000, requires = "fill")]
    nodes: u32,
    /// Number of objects of 4 kB that never change.
    #[arg(long, default_value_t = 100_000, requires = "fill")]
    objects: u32,
    /// Heartbeats per second.
    #[arg(long, default_value_t = 1000, conflicts_with = "fill", value_parser = value_parser!(u64).range(1..=1_000_000))]
    rate: u64,
    /// Duration of the load.
    #[arg(long, default_value_t = 300, conflicts_with = "fill", value_parser = value_parser!(u64).range(1..=1_000_000))]
    seconds: u64,
}

impl Fleet {
    /// Creates the keys, or runs the load and prints its latencies.
    pub(crate) async fn run(self) -> Result<(), String> {
        let mut connections = Vec::new();
        for endpoint in &self.endpoints {
            connections.push(Connection::open(endpoint, TXN, &Access::default()).await?);
        }
        if self.fill {
            self.fill(&mut connections[0]).await
        } else {
            self.measure(&connections).await
        }
    }

    async fn fill(&self, connection: &mut Connection) -> Result<(), String> {
        let node = |n| put(format!("{NODES}/{n:08}").into(), random_value(n, HEARTBEAT_BYTES));
        let object =
            |n| put(format!("{}/{n:08}", namespace(n)).into(), random_value(n, OBJECT_BYTES));
        let mut puts = (0..self.nodes.into()).map(node).chain((0..self.objects.into()).map(object));
        loop {
            let success: Vec<_> = puts.by_ref().take(PUTS_PER_TXN).collect();
            if success.is_empty() {
                return Ok(());
            }
            call::<TxnResponse>(connection, &TxnRequest { success, ..Default::default() }).await?;
        }
    }

    async fn measure(&self, connections: &[Connection]) -> Result<(), String> {
        let request = RangeRequest { keys_only: true, ..children(NODES) };
        let nodes: RangeResponse = call(&mut connections[0].with_method(RANGE), &request).await?;
        if nodes.kvs.is_empty() {
            return Err("the store has no nodes: run `quorate bench fleet --fill` first".to_owned());
        }
        let revision = nodes.header.unwrap_or_default().revision;
        let start = |connection: Connection| async move {
            let uri = connection.uri().clone();
            watch(connection).await.map_err(|error| format!("{uri} failed: {error}"))
        };
        let mut watchers: JoinSet<_> =
            connections.iter().map(|it| start(it.with_method(WATCH))).collect();
        let load = async {
            tokio::try_join!(
                self.write(connections, &nodes.kvs),
                self.list(&connections[0], revision)
            )
        };
        let (writes, lists) = tokio::select! {
            tallies = load => tallies?,
            Some(ended) = watchers.join_next() => {
                let Err(error) = ended.expect("a watcher does not panic");
                return Err(error);
            }
        };
        for (name, Tally { latencies, .. }) in [("writes", writes), ("lists", lists)] {
            let [p50, p99] = [0.5, 0.99].map(|it| latencies.value_at_quantile(it) as f64 / 1000.0);
            write_stdout(&format!("{name} {}  p50 {p50} ms  p99 {p99} ms\n", latencies.len()));
        }
        Ok(())
    }

    /// Sends all heartbeats. Each node has one writer, so only the comparison of a retry fails.
    async fn write(&self, connections: &[Connection], nodes: &[KeyValue]) -> Result<Tally, String> {
        let (start, rate, count) = (Instant::now(), self.rate, nodes.len().min(MAX_WRITERS));
        let mut writers = JoinSet::new();
        for (writer, mut connection) in connections.iter().cycle().take(count).cloned().enumerate()
        {
            let mut nodes: Vec<_> = nodes[writer..].iter().step_by(count).cloned().collect();
            let tickets = (writer as u64..rate * self.seconds).step_by(count);
            writers.spawn(async move {
                let mut tally = Tally::new();
                for (ticket, node) in tickets.zip((0..nodes.len()).cycle()) {
                    let since = pace::due(start, Some(rate), ticket).await;
                    heartbeat(&mut connection, &mut nodes[node], ticket).await?;
                    tally.record_response(since.elapsed());
                }
                Ok::<_, String>(tally)
            });
        }
        let mut tally = Tally::new();
        while let Some(writer) = writers.join_next().await {
            tally.add(&writer.expect("a writer does not panic")?);
        }
        Ok(tally)
    }

    /// Lists objects. Each compaction keeps the history since the previous one, or since `revision`.
    async fn list(&self, connection: &Connection, mut revision: i64) -> Result<Tally, String> {
        let (start, mut tally) = (Instant::now(), Tally::new());
        for second in 1..=self.seconds {
            let request = RangeRequest { limit: PAGE, ..children(&namespace(second)) };
            let since = pace::due(start, Some(1), second).await;
            let page: RangeResponse = call(&mut connection.with_method(RANGE), &request).await?;
            tally.record_response(since.elapsed());
            let current = page.header.unwrap_or_default().revision;
            if second.is_multiple_of(LISTS_PER_COMPACTION) && current > revision {
                let request = CompactionRequest { revision, physical: false };
                let mut compactor = connection.with_method(COMPACT);
                // The server or another client may have compacted already.
                if let Err(error) = call::<CompactionResponse>(&mut compactor, &request).await
                    && !error.contains("has been compacted")
                {
                    return Err(error);
                }
                revision = current;
            }
        }
        Ok(tally)
    }
}

async fn heartbeat(
    connection: &mut Connection,
    node: &mut KeyValue,
    seed: u64,
) -> Result<(), String> {
    let unchanged = Compare {
        result: CompareResult::Equal.into(),
        target: CompareTarget::Mod.into(),
        key: node.key.clone(),
        target_union: Some(TargetUnion::ModRevision(node.mod_revision)),
        range_end: Bytes::new(),
    };
    let get = RangeRequest { key: node.key.clone(), ..RangeRequest::default() };
    let txn = TxnRequest {
        compare: vec![unchanged],
        success: vec![put(node.key.clone(), random_value(seed, HEARTBEAT_BYTES))],
        failure: vec![RequestOp { request: Some(Op::RequestRange(get)) }],
    };
    let (response, is_retry): (TxnResponse, _) = call_with_retries(connection, &txn).await?;
    node.mod_revision = match response.responses.first().and_then(|it| it.response.as_ref()) {
        _ if response.succeeded => response.header.unwrap_or_default().revision,
        Some(OpResponse::ResponseRange(it)) if is_retry && !it.kvs.is_empty() => {
            it.kvs[0].mod_revision
        }
        _ => {
            return Err(format!(
                "another client writes to {NODES}/, or the endpoints belong to different clusters"
            ));
        }
    };
    Ok(())
}

/// Reads the events of all heartbeats.
async fn watch(mut connection: Connection) -> Result<Infallible, String> {
    let RangeRequest { key, range_end, .. } = children(NODES);
    let create = WatchCreateRequest { key, range_end, prev_kv: true, ..Default::default() };
    let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let (mut outgoing, mut incoming) = connection.stream().await.map_err(|it| it.to_string())?;
    outgoing.send(frame(&request)).map_err(|it| it.to_string())?;
    loop {
        let message = incoming.next().await.map_err(|it| it.to_string())?;
        if WatchResponse::decode(message).map_err(|it| it.to_string())?.canceled {
            return Err("the server canceled it".to_owned());
        }
    }
}

async fn call<R: Message + Default>(
    connection: &mut Connection,
    request: &impl Message,
) -> Result<R, String> {
    Ok(call_with_retries(connection, request).await?.0)
}

/// Also returns whether an earlier attempt may have been applied.
async fn call_with_retries<R: Message + Default>(
    connection: &mut Connection,
    request: &impl Message,
) -> Result<(R, bool), String> {
    let attempts = async {
        let mut is_retry = false;
        loop {
            match connection.call(frame(request)).await {
                Err(failure) if failure.is_unavailable() => sleep(RETRY_INTERVAL).await,
                result => return result.map(|response| (response, is_retry)),
            }
            is_retry = true;
        }
    };
    let result = timeout(STALL_TIMEOUT, attempts).await;
    let failed = |error: &dyn Display| format!("{} failed: {error}", connection.uri());
    let (response, is_retry) = result
        .map_err(|_| failed(&format_args!("unavailable for {} s", STALL_TIMEOUT.as_secs())))?
        .map_err(|it| failed(&it))?;
    Ok((R::decode(response).map_err(|it| failed(&it))?, is_retry))
}

fn plaintext(endpoint: &str) -> Result<String, String> {
    if endpoint.starts_with("https://") {
        return Err("this load does not support TLS".to_owned());
    }
    authority(endpoint)
}

fn namespace(number: u64) -> String {
    format!("{OBJECTS}/{:02}", number % NAMESPACES)
}

fn children(directory: &str) -> RangeRequest {
    let (key, range_end) = (format!("{directory}/").into(), format!("{directory}0").into());
    RangeRequest { key, range_end, ..RangeRequest::default() }
}

fn put(key: Bytes, value: Bytes) -> RequestOp {
    RequestOp { request: Some(Op::RequestPut(PutRequest { key, value, ..PutRequest::default() })) }
}
