//! Ranges that a client reads page by page, as slowly as it likes.
//!
//! ```text
//!   router --page--> client --takes it, soon or late--> router: the next page, or the end
//! ```
//! Between two pages others write, compact, and change rights. All pages together must be what the same
//! range finds at once, and go into the history as its answer, which must be linearizable like any other.
//!
//! Whether a client streams is a fate of the seed and the call, not a part of the plan: so plans that
//! were drawn or stored before keep all their other operations.
//!
//! Not here: what is on a page (core's `KeySpace::stream`).

use std::collections::BTreeMap;

use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::api::etcdserverpb::{RangeRequest, TxnRequest};
use quorate_core::api::mvccpb::KeyValue;
use quorate_core::api::{Failure, Refusal};
use quorate_core::router::{Request, Response, Route};
use quorate_core::store::Step;

use super::calls::CallOrigin;
use super::clients::Reply;
use super::{Event, Name, World};
use crate::clock::Micros;
use crate::counters::Counter;
use crate::spec;
use crate::verdict::{Invariant, Violation};

/// In so many of a hundred runs, clients read ranges page by page,
const RUNS: u64 = 25;
/// namely so many of a million ranges. As many transactions have ranges that may be old.
const RANGES: u32 = 700_000;
/// A slow client is one that takes up to so long for a page.
const SLOW: Micros = 200_000;
/// So many of a million pages are taken slowly.
const SLOW_PAGES: u32 = 300_000;

/// What a member tells at the end of a call.
type Told = Result<Response, Failure>;

/// The streams of one process whose client has not taken the last page yet, by the number of the call.
pub type OpenPages = BTreeMap<u32, (CallOrigin, Route)>;

impl World {
    /// The request as the client makes it.
    pub(super) fn perhaps_streamed(&self, number: u32, request: Request) -> Request {
        match request {
            Request::Range(range) if self.streams(number) => Request::RangeStream(range),
            Request::Txn(txn) => Request::Txn(self.perhaps_content(number, txn)),
            other => other,
        }
    }

    /// A transaction that only reads may say of some of its ranges that an older state will do. If one does not, the
    /// whole is as new as that must be (KV-23). So the judge need not know.
    fn perhaps_content(&self, number: u32, mut txn: TxnRequest) -> TxnRequest {
        let fate = self.fate("content range").of(u64::from(number));
        if spec::is_linearizable_read(&txn) && fate.happens(RANGES) {
            let mut ranges = Vec::new();
            for operation in txn.success.iter_mut().chain(&mut txn.failure) {
                if let Some(Op::RequestRange(range)) = &mut operation.request
                    && !range.serializable
                {
                    ranges.push(range);
                }
            }
            let choices = if self.plan.settings.has_extended_oddities() { ranges.len() } else { 1 };
            ranges.remove(fate.named("linearizable").below(choices as u64) as usize);
            ranges.into_iter().for_each(|range| range.serializable = true);
        }
        txn
    }

    fn streams(&self, number: u32) -> bool {
        self.fate("streaming run").below(100) < RUNS
            && self.fate("streamed range").of(u64::from(number)).happens(RANGES)
    }

    /// Whether a compaction ends this call without an answer. It reads what was current when it began,
    /// which no single range would refuse as compacted.
    pub(super) fn is_broken_off(&self, client: usize, number: u32, told: &Told) -> bool {
        let compacted = matches!(told, Err(Failure::Refused(Refusal::Compacted)));
        let asked = || self.clients.call(client, number).map(|(_, request, _)| request);
        compacted
            && self.streams(number)
            && matches!(asked(), Some(Request::Range(range)) if range.revision <= 0)
    }

    /// Sends a page to the client, and waits until it has taken that.
    pub(super) fn send_page(&mut self, member: usize, origin: CallOrigin, mut route: Route) {
        if let CallOrigin::Nonsense(number) = origin {
            return self.judge_nonsense(member, number, &Ok(Response::Range(route.page())));
        }
        let CallOrigin::Client(client, number) = origin else { panic!("{origin:?} reads at once") };
        self.judge_read_of(member, client, number);
        let page = route.page().response().kvs;
        let Some(pages) = self.clients.take_page(client, number, page) else { return };
        self.counters.count(Counter::StreamedPages);
        let Some(boot) = self.hosts[member].boot() else { return };
        let Some(running) = self.hosts[member].running() else { return };
        running.open_pages.insert(number, (origin, route));
        let fate = self.fate("page").of(u64::from(number)).of(pages as u64);
        // Whoever demands an answer in time does not use that time up itself, however many pages there are.
        let hurries = self.clients.all_probers().contains(&client)
            && pages as u64 * SLOW > self.plan.settings.patience / 2;
        let is_slow = fate.happens(SLOW_PAGES) && !hurries;
        let pause = if is_slow { fate.named("pause").below(SLOW) } else { 1 };
        let taken = Event::PageTaken { host: member, boot, number };
        self.schedule_after(self.plan.settings.service + pause, taken);
    }

    /// Holds all pages together against the same range, read at once at the same revision.
    pub(super) fn judge_stream(&mut self, member: usize, client: usize, number: u32, last: &Reply) {
        let Reply::Range(last) = last else { return };
        let Some((_, Request::Range(range), _)) = self.clients.call(client, number) else { return };
        if !self.streams(number) {
            return;
        }
        let pages = self.clients.pages(client, number);
        let kvs: Vec<KeyValue> = pages.chain(&last.kvs).cloned().collect();
        let current = last.header.as_ref().map_or(0, |header| header.revision);
        let revision = if range.revision > 0 { range.revision } else { current };
        let Some(store) = self.hosts[member].store() else { return };
        let found = store.find(&RangeRequest { revision, ..range.clone() }, None, usize::MAX);
        let Ok(Step::Done(found)) = found else { return }; // It was compacted just now.
        let (told, whole) = ((kvs, last.more, last.count), found.response());
        if told != (whole.kvs.clone(), whole.more, whole.count) {
            let what = format!(
                "{} tells in pages {told:?}, and at once {whole:?}: {range:?} at {revision}",
                Name(member)
            );
            self.fail(Violation { invariant: Invariant::ReadFields, what });
        }
    }

    /// The client has taken a page, and waits for the next one.
    pub(super) fn page_taken(&mut self, member: usize, number: u32) {
        let Some(running) = self.hosts[member].running() else { return };
        if let Some((origin, route)) = running.open_pages.remove(&number) {
            self.advance(member, origin, route);
        }
    }
}
