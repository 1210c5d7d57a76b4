//! Ranges that a client reads page by page, while others write, compact and change permissions.
//!
//! The pages together must equal the same range read at once, and enter the history as its
//! response. The seed decides which ranges are streamed, so that stored plans keep their
//! operations.

use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::api::etcdserverpb::{RangeRequest, TxnRequest};
use quorate_core::api::mvccpb::KeyValue;
use quorate_core::api::{Failure, RequestError};
use quorate_core::router::{Request, Response, Route};
use quorate_core::store::Step;

use super::Clients;
use crate::base::counters::Counter;
use crate::base::spec;
use crate::base::time::Micros;
use crate::base::violation::{Invariant, Violation};
use crate::cluster::checker::Checker;
use crate::cluster::event::Event;
use crate::cluster::hooks::CallResult;
use crate::cluster::origin::CallOrigin;
use crate::cluster::reply::Reply;
use crate::cluster::{Cluster, Name};

/// The percentage of runs in which clients stream ranges.
const STREAMING_RUN_PERCENT: u64 = 25;
/// The share of ranges that are streamed in those runs. Also the share of read-only transactions
/// that get serializable ranges.
const STREAMED_RANGE_PPM: u32 = 700_000;
/// The maximum time that a slow client takes to read a page.
const MAX_PAGE_DELAY: Micros = 200_000;
/// The share of pages that are read slowly.
const SLOW_PAGE_PPM: u32 = 300_000;

impl Clients {
    /// Whether a snapshot has interrupted a stream of the current revision. The server reports that
    /// as `Unavailable`.
    pub(crate) fn is_interrupted(
        &self,
        cluster: &Cluster,
        member: usize,
        (client, number): (usize, u32),
        result: &CallResult,
    ) -> bool {
        let compacted = matches!(result, Err(Failure::Refused(RequestError::Compacted)));
        let sent = self.pending_call(client, number).map(|call| call.sent_at);
        compacted
            && cluster.hosts[member].as_running().is_some_and(|it| it.installed_at >= sent)
            && is_streamed(cluster, number)
            && matches!(self.client_call(client, number).pending, Some((Request::Range(range), _)) if range.revision <= 0)
    }

    /// Sends a page, and suspends the stream until the client has read it.
    pub(crate) fn send_page(
        &mut self,
        cluster: &mut Cluster,
        checker: &mut dyn Checker,
        member: usize,
        origin: CallOrigin,
        mut route: Route,
    ) {
        if let CallOrigin::InvalidRequest(_) = origin {
            let page = Ok(Response::Range(route.page()));
            return cluster.report(checker.on_response(cluster, member, origin, &page));
        }
        let CallOrigin::Client(client, number) = origin else { panic!("{origin:?} reads at once") };
        cluster.report(checker.on_client_read(cluster, member, self.client_call(client, number)));
        let page = route.page().response().kvs;
        let Some(pages) = self.receive_page(client, number, page) else { return };
        cluster.out.count(Counter::StreamedPages);
        let Some(boot) = cluster.hosts[member].boot() else { return };
        let Some(running) = cluster.hosts[member].running() else { return };
        running.open_pages.insert(number, (origin, route));
        let rng = cluster.keyed_rng("page").of(u64::from(number)).of(pages as u64);
        // A prober must not exhaust its own timeout by reading slowly, however many pages there
        // are.
        let near_deadline = self.all_probers().contains(&client)
            && pages as u64 * MAX_PAGE_DELAY > cluster.plan.settings.client_timeout / 2;
        let is_slow = rng.happens(SLOW_PAGE_PPM) && !near_deadline;
        let pause = if is_slow { rng.named("pause").below(MAX_PAGE_DELAY) } else { 1 };
        let taken = Event::PageRead { host: member, boot, number };
        cluster.schedule_after(cluster.plan.settings.scheduling_delay + pause, taken);
    }

    /// Compares the concatenated pages with the same range, read at once at the same revision.
    pub(crate) fn check_stream(
        &self,
        cluster: &mut Cluster,
        member: usize,
        client: usize,
        number: u32,
        last: &Reply,
    ) {
        let Reply::Range(last) = last else { return };
        let Some((Request::Range(range), _)) = self.client_call(client, number).pending else {
            return;
        };
        if !is_streamed(cluster, number) {
            return;
        }
        let pages = self.pages(client, number);
        let kvs: Vec<KeyValue> = pages.chain(&last.kvs).cloned().collect();
        let current = last.header.as_ref().map_or(0, |header| header.revision);
        let revision = if range.revision > 0 { range.revision } else { current };
        let Some(store) = cluster.hosts[member].store() else { return };
        let found =
            store.range_records(&RangeRequest { revision, ..range.clone() }, None, usize::MAX);
        let Ok(Step::Done(found)) = found else { return }; // It was compacted just now.
        let expected = found.response();
        if (&kvs, last.more, last.count) != (&expected.kvs, expected.more, expected.count) {
            let equal =
                kvs.iter().zip(&expected.kvs).take_while(|(one, other)| one == other).count();
            let describe = |kvs: &[KeyValue], count: i64, more: bool| {
                let differing = kvs.get(equal).map_or_else(String::new, |kv| {
                    let (key, value) = (kv.key.escape_ascii(), kv.value.escape_ascii());
                    format!(", with {key}=\"{value}\" of revision {}", kv.mod_revision)
                });
                format!("{} of {count} keys (more={more}){differing}", kvs.len())
            };
            let message = format!(
                "{} streamed {} for request #{number} at revision {revision}; expected {}",
                Name(member),
                describe(&kvs, last.count, last.more),
                describe(&expected.kvs, expected.count, expected.more)
            );
            cluster.fail(Violation::new(Invariant::RangeResults, message));
        }
    }
}

/// Randomly turns a range into a streamed range, or makes a transaction's ranges serializable.
pub(crate) fn vary_request(cluster: &Cluster, number: u32, request: Request) -> Request {
    match request {
        Request::Range(range) if is_streamed(cluster, number) => Request::RangeStream(range),
        Request::Txn(txn) => Request::Txn(mix_serializable_ranges(cluster, number, txn)),
        other => other,
    }
}

/// Randomly makes all but one of a read-only transaction's ranges serializable. One linearizable
/// range makes the whole transaction linearizable (KV-23), so the checker need not know.
fn mix_serializable_ranges(cluster: &Cluster, number: u32, mut txn: TxnRequest) -> TxnRequest {
    let rng = cluster.keyed_rng("content range").of(u64::from(number));
    if spec::is_linearizable_read(&txn) && rng.happens(STREAMED_RANGE_PPM) {
        let mut ranges = Vec::new();
        for operation in txn.success.iter_mut().chain(&mut txn.failure) {
            if let Some(Op::RequestRange(range)) = &mut operation.request
                && !range.serializable
            {
                ranges.push(range);
            }
        }
        let choices = if cluster.plan.settings.mixed_read_txns { ranges.len() } else { 1 };
        ranges.remove(rng.named("linearizable").below(choices as u64) as usize);
        ranges.into_iter().for_each(|range| range.serializable = true);
    }
    txn
}

fn is_streamed(cluster: &Cluster, number: u32) -> bool {
    cluster.keyed_rng("streaming run").below(100) < STREAMING_RUN_PERCENT
        && cluster.keyed_rng("streamed range").of(u64::from(number)).happens(STREAMED_RANGE_PPM)
}
