//! The watch workload: writers put keys, and watchers receive the events.
//!
//! ```text
//!   writers --puts--> store --events--> streams, each with its share of the watchers
//!    value = the time of the put, padded        latency = now - that time
//! ```
//! An operation is one event delivered to one watcher, so throughput measures events, not puts.
//! Responses are scanned instead of decoded, so that a thousand watchers on the same machine use
//! less CPU than the server.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use prost::Message;
use prost::encoding::decode_varint;
use quorate_core::api::etcdserverpb::watch_request::RequestUnion;
use quorate_core::api::etcdserverpb::{
    PutRequest, WatchCreateRequest, WatchRequest, WatchResponse,
};
use tokio::task::JoinSet;

use super::access::Access;
use super::load::{Outcome, PROGRESS_INTERVAL, Progress, STALL_TIMEOUT, Tally};
use super::pace::{self, Rate};
use super::request::{Keys, write_decimal};
use super::wire::{Connection, Failure, Incoming, Outgoing, frame};

const WATCH: &str = "/etcdserverpb.Watch/Watch";
const PUT: &str = "/etcdserverpb.KV/Put";
/// Each value starts with the time of its put, in microseconds since the start of the run.
const TIMESTAMP_DIGITS: usize = 12;
/// Field numbers on the way from a `WatchResponse` to the value of an event.
const EVENTS: u64 = 11;
const EVENT_KV: u64 = 2;
const KV_VALUE: u64 = 5;

/// The parameters of the watch workload.
#[derive(Clone, Debug)]
pub(crate) struct WatchLoad {
    /// The servers, as `host:port`.
    pub endpoints: Vec<String>,
    /// TLS and authentication.
    pub access: Access,
    /// Connections of the watchers; the writers have as many of their own.
    pub conns: usize,
    /// The number of watchers. Watcher n watches key n, modulo the keyspace.
    pub watchers: u64,
    /// Streams that they share.
    pub streams: u64,
    /// The number of concurrent puts.
    pub writers: u64,
    /// The total number of puts. Put n writes key n, modulo the keyspace.
    pub puts: u64,
    /// The keys, which are always used sequentially.
    pub keys: Keys,
    /// The value size in bytes.
    pub value_size: usize,
    /// The target rate of puts.
    pub rate: Rate,
}

/// Streams on which every watcher was acknowledged.
pub(crate) struct Watchers(Vec<Connected>);

struct Connected {
    incoming: Incoming,
    /// Kept because dropping it would end the stream.
    outgoing: Outgoing,
}

struct RunState {
    plan: WatchLoad,
    start: Instant,
    next_ticket: AtomicU64,
    delivered: AtomicU64,
}

impl WatchLoad {
    /// Returns the expected number of events.
    pub(crate) fn events(&self) -> u64 {
        let space = self.keys.space;
        let watchers = |key: u64| self.watchers / space + u64::from(key < self.watchers % space);
        let rounds = self.puts / space;
        rounds * self.watchers + (0..self.puts % space).map(watchers).sum::<u64>()
    }

    /// Opens all streams and creates all watchers, so that none of it is measured.
    pub(crate) async fn connect(&self) -> Result<Watchers, String> {
        let mut connections = Vec::with_capacity(self.conns);
        for authority in self.endpoints.iter().cycle().take(self.conns) {
            connections.push(Connection::open(authority, WATCH, &self.access).await?);
        }
        let mut streams = Vec::new();
        for (number, connection) in (0..self.streams).zip(connections.iter().cycle()) {
            let opened = self.open(connection.clone(), number).await;
            streams.push(opened.map_err(|failure| format!("cannot watch: {failure}"))?);
        }
        Ok(Watchers(streams))
    }

    /// Opens a stream and creates its share of the watchers on it.
    async fn open(&self, mut connection: Connection, number: u64) -> Result<Connected, Failure> {
        let (mut outgoing, mut incoming) = connection.stream().await?;
        let mut missing = 0_u64;
        for watcher in (number..self.watchers).step_by(self.streams as usize) {
            let key = self.key(watcher);
            let create = WatchCreateRequest { key, ..WatchCreateRequest::default() };
            let request_union = Some(RequestUnion::CreateRequest(create));
            outgoing.send(frame(&WatchRequest { request_union }))?;
            missing += 1;
        }
        while missing > 0 {
            let response = WatchResponse::decode(incoming.next().await?);
            let created = response.is_ok_and(|response| response.created && !response.canceled);
            if !created {
                return Err(Failure::Rejected("cannot create a watcher".to_owned()));
            }
            missing -= 1;
        }
        Ok(Connected { incoming, outgoing })
    }

    /// Runs the workload until the last event is delivered.
    pub(crate) async fn run(self, watchers: Watchers, show: Progress) -> Result<Outcome, String> {
        let mut writers = Vec::new();
        for authority in self.endpoints.iter().cycle().take(self.conns) {
            writers.push(Connection::open(authority, PUT, &self.access).await?);
        }
        let run = Arc::new(RunState {
            plan: self,
            start: Instant::now(),
            next_ticket: AtomicU64::new(0),
            delivered: AtomicU64::new(0),
        });
        let mut tasks = JoinSet::new();
        for stream in watchers.0 {
            tasks.spawn(listen(Arc::clone(&run), stream));
        }
        for (_, connection) in (0..run.plan.writers).zip(writers.iter().cycle()) {
            tasks.spawn(write(Arc::clone(&run), connection.clone()));
        }
        let tally = run.join_all(&mut tasks, &show).await?;
        Ok(Outcome { tally, elapsed: run.start.elapsed() })
    }

    fn key(&self, number: u64) -> Bytes {
        let mut key = vec![b'0'; self.keys.size];
        write_decimal(&mut key, number % self.keys.space);
        key.into()
    }
}

impl RunState {
    /// Waits for all tasks. The watchers' tasks exit after the last event.
    async fn join_all(&self, tasks: &mut JoinSet<Tally>, show: &Progress) -> Result<Tally, String> {
        let mut tally = Tally::new();
        let mut last_progress = (0, Instant::now());
        loop {
            match tokio::time::timeout(PROGRESS_INTERVAL, tasks.join_next()).await {
                Ok(Some(task_tally)) => tally.add(&task_tally.expect("a task does not panic")),
                Ok(None) => return Ok(tally),
                Err(_) => {
                    let delivered = self.delivered.load(Ordering::Relaxed);
                    if delivered != last_progress.0 {
                        last_progress = (delivered, Instant::now());
                    } else if last_progress.1.elapsed() >= STALL_TIMEOUT {
                        let (all, wait) = (self.plan.events(), STALL_TIMEOUT.as_secs());
                        return Err(format!(
                            "no event for {wait} s, after {delivered} of {all} events"
                        ));
                    }
                    show(delivered);
                }
            }
        }
    }
}

async fn write(run: Arc<RunState>, mut connection: Connection) -> Tally {
    let (plan, all, mut tally) = (&run.plan, run.plan.events(), Tally::new());
    loop {
        let ticket = run.next_ticket.fetch_add(1, Ordering::Relaxed);
        // With more keys than watchers, the last puts may produce no events.
        if ticket >= plan.puts || run.delivered.load(Ordering::Relaxed) >= all {
            return tally;
        }
        let mut value = vec![b'0'; plan.value_size.max(TIMESTAMP_DIGITS)];
        let due = pace::due(run.start, plan.rate, ticket).await.duration_since(run.start);
        write_decimal(
            &mut value[..TIMESTAMP_DIGITS],
            u64::try_from(due.as_micros()).unwrap_or(u64::MAX),
        );
        let put =
            PutRequest { key: plan.key(ticket), value: value.into(), ..PutRequest::default() };
        if let Err(failure) = connection.call(frame(&put)).await {
            tally.record_failure(failure.to_string());
        }
    }
}

async fn listen(run: Arc<RunState>, mut stream: Connected) -> Tally {
    let (all, mut tally) = (run.plan.events(), Tally::new());
    let mut delivered = run.delivered.load(Ordering::Relaxed);
    while delivered < all {
        // Use a timeout, because the last event may arrive on another stream.
        let message = match tokio::time::timeout(PROGRESS_INTERVAL, stream.incoming.next()).await {
            Ok(Ok(message)) => message,
            Ok(Err(failure)) => {
                tally.record_failure(failure.to_string());
                break;
            }
            Err(_) => {
                delivered = run.delivered.load(Ordering::Relaxed);
                continue;
            }
        };
        let now = run.start.elapsed();
        let stamps = stamps(&message);
        for stamp in &stamps {
            tally.record_response(now.saturating_sub(Duration::from_micros(*stamp)));
        }
        let count = stamps.len() as u64;
        delivered = run.delivered.fetch_add(count, Ordering::Relaxed) + count;
    }
    drop(stream.outgoing);
    tally
}

/// Returns the put timestamps of the events in a message.
fn stamps(message: &[u8]) -> Vec<u64> {
    let events = Fields(message).filter(|(field, _)| *field == EVENTS);
    events.filter_map(|(_, event)| stamp(event)).collect()
}

fn stamp(event: &[u8]) -> Option<u64> {
    let inner = |bytes, wanted| Fields(bytes).find(|(field, _)| *field == wanted);
    let (_, kv) = inner(event, EVENT_KV)?;
    let (_, value) = inner(kv, KV_VALUE)?;
    std::str::from_utf8(value.get(..TIMESTAMP_DIGITS)?).ok()?.parse().ok()
}

/// The length-delimited fields of a message, by number. Ends early where it is malformed.
struct Fields<'a>(&'a [u8]);

impl<'a> Iterator for Fields<'a> {
    type Item = (u64, &'a [u8]);

    fn next(&mut self) -> Option<Self::Item> {
        while !self.0.is_empty() {
            let key = decode_varint(&mut self.0).ok()?;
            let number = decode_varint(&mut self.0).ok()?;
            if key & 7 == 2 {
                let (content, rest) = self.0.split_at_checked(usize::try_from(number).ok()?)?;
                self.0 = rest;
                return Some((key >> 3, content));
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use quorate_core::api::etcdserverpb::ResponseHeader;
    use quorate_core::api::mvccpb::{Event, KeyValue};

    use super::*;

    fn plan(watchers: u64, puts: u64, space: u64) -> WatchLoad {
        let keys = Keys { size: 4, space, sequential: true };
        let endpoints = Vec::new();
        WatchLoad {
            endpoints,
            access: Access::default(),
            conns: 1,
            watchers,
            streams: 1,
            writers: 1,
            puts,
            keys,
            value_size: 0,
            rate: None,
        }
    }

    #[test]
    fn expects_one_event_per_put_and_matching_watcher() {
        assert_eq!(plan(1000, 7, 1).events(), 7000);
        // Keys 0 and 1 have two watchers each, key 2 has one.
        assert_eq!(plan(5, 3, 3).events(), 5);
        assert_eq!(plan(5, 4, 3).events(), 7);
        assert_eq!(plan(2, 9, 3).events(), 6);
    }

    #[test]
    fn a_message_is_scanned_for_the_times_of_its_puts() {
        let event = |value: &'static [u8]| {
            let kv =
                KeyValue { key: "k".into(), value: value.into(), version: 3, ..Default::default() };
            Event { kv: Some(kv), ..Event::default() }
        };
        let message = WatchResponse {
            header: Some(ResponseHeader { revision: 9, ..Default::default() }),
            watch_id: 5,
            events: vec![event(b"000000000042xx"), event(b"000000000043")],
            ..WatchResponse::default()
        };
        assert_eq!(stamps(&message.encode_to_vec()), [42, 43]);
        assert_eq!(stamps(&WatchResponse::default().encode_to_vec()), Vec::<u64>::new());
        assert_eq!(stamps(&[0x5a, 0xff]), Vec::<u64>::new());
    }
}
