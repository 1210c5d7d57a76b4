//! Reads and writes whose responses refer to their values, driven as the server drives them.
//!
//! The store has a tiny cache. Between any two steps of a response, other clients write and compact,
//! and the response may be denied its memory. A second store holds everything, and responds at once.
#![allow(clippy::wildcard_enum_match_arm)]

use std::task::Poll;

use prost::Message;
use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::api::etcdserverpb::{
    CompactionRequest, RangeRequest, RangeResponse, RequestOp, TxnRequest, TxnResponse,
};
use quorate_core::api::wire::command::Action;
use quorate_core::api::{RequestError, short_header};
use quorate_core::random::Random;
use quorate_core::request::RequestOutcome;
use quorate_core::router::{Call, Limits, Next, Request, Response, Route};
use quorate_core::store::{Image, LazyMessage, Left, OmittedPairs, RecordResponse, Store, Values};

use super::cached::{Cached, draw_action};
use super::generator::Draw;
use super::harness::{Node, outcome, pick, read, read_txn};
use crate::narration::brief;

/// The size at which a batch for the backend is full.
const BATCH_BYTES: usize = 2000;

struct Trial {
    cached: Cached,
    cache_bytes: u64,
    /// The size of the values that the backend does not have yet.
    unwritten_bytes: usize,
    plain: Node,
    draw: Draw,
    limits: Limits,
}

/// A decoded response to a read.
#[derive(PartialEq, Debug)]
enum Decoded {
    Range(RangeResponse),
    Txn(TxnResponse),
}

/// Runs one seed.
pub(crate) fn world(seed: u64) {
    let mut trial = Trial::new(seed);
    for _ in 0..12 {
        trial.write_and_respond();
        trial.put();
        trial.read();
    }
    trial.compare_hashes();
}

impl Trial {
    fn new(seed: u64) -> Self {
        let mut random = Random::new(seed);
        let cache_bytes = *pick(&mut random, &[0, 400, 4000]);
        let mut cached = Cached::new(Node::new(), cache_bytes, 1 + random.below(4) as usize);
        cached.applier.inline_bytes = *pick(&mut random, &[0, 400]);
        cached.node.image = Image::new(BATCH_BYTES);
        let page = 1 + random.below(4) as usize;
        narrate!("the cache holds {cache_bytes} bytes, and a page {page} keys");
        let keys = ["a", "b", "ba", "c", "d", "e", "f", "g"].map(Into::into).to_vec();
        Self {
            cached,
            cache_bytes,
            unwritten_bytes: 0,
            plain: Node::named("replica"),
            draw: Draw { random, keys },
            limits: Limits { page, ..crate::single_member::LIMITS },
        }
    }

    fn put(&mut self) {
        let put = Action::Put(self.draw.put());
        self.write(put);
    }

    /// Applies a write whose client does not wait for the response.
    fn write(&mut self, action: Action) {
        let step = self.cached.apply(action.clone(), |_| {});
        self.plain.run(action);
        let values = step.effects.rows.iter().filter_map(|row| row.value.as_ref());
        self.unwritten_bytes += values.map(|value| value.as_ref().len()).sum::<usize>();
        let is_full = self.cached.node.image.is_full();
        assert!(is_full || self.unwritten_bytes < BATCH_BYTES, "a batch exceeds its limit");
        if is_full {
            self.evict();
        }
    }

    fn evict(&mut self) {
        self.cached.evict();
        self.unwritten_bytes = 0;
        let store = &self.cached.node.store;
        let is_within_limit = store.cached_bytes() <= self.cache_bytes;
        assert!(is_within_limit && !store.has_to_evict(), "the cache exceeds its limit");
    }

    fn write_and_respond(&mut self) {
        let action = draw_action(&mut self.draw, self.plain.store.revision());
        let mut step = self.cached.apply(action.clone(), |_| {});
        let expected = outcome(&self.plain.run(action.clone()));
        let mut response = outcome(&step.effects);
        if let (Some((_, omitted)), Ok(partial)) = (step.omitted_pairs.pop(), &response) {
            drop(step);
            let (count, bytes) = omitted.size();
            let message = omitted.into_message(partial);
            assert!(count <= bytes && bytes <= message.len(), "it omits {count} of {bytes} bytes");
            response = Ok(OmittedPairs::decode(partial, self.send(message).into()));
        }
        expect_eq!(response, expected, "the response to {}", brief(&action));
    }

    /// Does what other clients and the member's own threads do between two steps of a response.
    fn disturb(&mut self) {
        match self.draw.random.below(12) {
            0 => self.put(),
            1 => {
                let delete = Action::DeleteRange(self.draw.delete());
                self.write(delete);
            }
            2 => {
                let revision = self.plain.store.revision();
                self.write(Action::Compact(CompactionRequest { revision, physical: false }));
                self.remove_compacted();
            }
            3 => self.evict(),
            _ => {}
        }
    }

    fn remove_compacted(&mut self) {
        narrate!("remove compacted history");
        loop {
            let (swept, spill) = self.cached.node.store.remove_or_retain_compacted(9, u64::MAX);
            spill.run();
            self.cached.node.image.push(swept.rows);
            self.evict();
            if swept.left != Left::More {
                return;
            }
        }
    }

    fn draw_read(&mut self) -> Request {
        let revision = self.plain.store.revision();
        match self.draw.random.below(3) {
            0 => Request::Range(self.draw.range(revision)),
            1 => {
                let RangeRequest { key, range_end, limit, revision, keys_only, .. } =
                    self.draw.range(revision);
                let unsorted = RangeRequest::default();
                Request::RangeStream(RangeRequest {
                    key,
                    range_end,
                    limit,
                    revision,
                    keys_only,
                    ..unsorted
                })
            }
            _ => {
                let mut txn = TxnRequest::default();
                for _ in 0..3 {
                    let range = Op::RequestRange(self.draw.range(revision));
                    txn.success.push(RequestOp { request: Some(range) });
                }
                Request::Txn(txn)
            }
        }
    }

    /// Checks that a read returns what the other store did at some step before its first page.
    fn read(&mut self) {
        let request = self.draw_read();
        narrate!("read {}", brief(&request));
        let mut route = Route::new(Call::of_client(request.clone()), false, &self.limits).unwrap();
        *route.values() = match request {
            Request::RangeStream(_) => Values::deferred().streaming_pages(),
            _ => Values::deferred().streaming_after(*pick(&mut self.draw.random, &[0, 400, 4000])),
        };
        let (mut possible, mut sent, mut reserved) = (Vec::new(), Vec::new(), 0);
        let actual = loop {
            match route.next() {
                Next::Consensus => route.on_outcome(RequestOutcome::Readable).unwrap(),
                Next::ReadStore => {
                    if sent.is_empty() {
                        possible.push(respond_at_once(&self.plain.store, &request));
                    }
                    if let Err(error) = self.read_page(&mut route, &mut reserved) {
                        break Err(error);
                    }
                    self.disturb();
                }
                Next::Send => sent.extend(self.send(route.page().into_message(None))),
                Next::Done => break Ok(self.finish(route.finish(), sent, reserved)),
                Next::Verify => unreachable!("a read has no password"),
            }
        };
        if !possible.contains(&actual) {
            expect_eq!(actual, possible[0], "the response to {}", brief(&request));
        }
    }

    fn read_page(&mut self, route: &mut Route, reserved: &mut usize) -> Result<(), RequestError> {
        let store = &mut self.cached.node.store;
        route.values().load();
        store.cache(route.values());
        let is_denied = self.draw.one_in(20);
        let reserve = |bytes| {
            narrate!(
                "  it needs {bytes} bytes, and {}",
                if is_denied { "waits" } else { "gets them" }
            );
            *reserved = bytes;
            !is_denied
        };
        route.read_store(
            store,
            |_| None,
            || unreachable!("it needs no view"),
            &self.limits,
            reserve,
        )
    }

    /// Sends a response, or the last page after those that were `sent`, and decodes the whole.
    fn finish(&mut self, response: Response, mut sent: Vec<u8>, reserved: usize) -> Decoded {
        let check_memory = |held| assert!(held <= reserved, "it holds {held} bytes of {reserved}");
        if let Response::Txn(found) = response {
            check_memory(found.memory());
            let header = found.header;
            let sent = self.send(found.into_message(header));
            return Decoded::Txn(TxnResponse::decode(&sent[..]).unwrap());
        }
        let Response::Range(found) = response else { panic!("a range returns {response:?}") };
        if sent.is_empty() {
            check_memory(found.memory());
        }
        let header = short_header(found.revision());
        sent.extend(self.send(found.into_message(header)));
        Decoded::Range(RangeResponse::decode(&sent[..]).unwrap())
    }

    /// Sends a message in slices, to a client that sometimes has to give its value back.
    fn send(&mut self, mut message: LazyMessage) -> Vec<u8> {
        let (mut sent, mut values, len) = (Vec::new(), Values::deferred(), message.len());
        let (held, memory) = (message.held_memory(), message.memory());
        assert!(held + len <= memory, "{memory} bytes do not cover a short message");
        while !message.is_empty() {
            self.disturb();
            let (store, max) = (&self.cached.node.store, 32 << self.draw.random.below(6));
            let Poll::Ready(slice) = message.next_slice(|| store, max, &mut values) else {
                values.load();
                continue;
            };
            let slice = slice.expect("compaction keeps the values of a response");
            narrate!("  send {} bytes", slice.len());
            assert!((1..=max).contains(&slice.len()), "{} bytes in a slice of {max}", slice.len());
            sent.extend(slice);
            expect_eq!(sent.len() + message.len(), len, "the sent and the unsent bytes");
            if self.draw.one_in(4) {
                values = Values::deferred();
            }
        }
        sent
    }

    /// Without readers, no record is retained, so both stores have the same ones.
    fn compare_hashes(&mut self) {
        self.remove_compacted();
        while self.plain.remove_compacted(usize::MAX) == Left::More {}
        let hashes = [&self.cached.node.store, &self.plain.store].map(|store| {
            let mut route =
                Route::new(Call::of_client(Request::Hash), false, &self.limits).unwrap();
            *route.values() = Values::deferred();
            while route.next() == Next::ReadStore {
                route.values().load();
                route
                    .read_store(store, |_| None, || unreachable!(), &self.limits, |_| true)
                    .unwrap();
            }
            route.finish()
        });
        expect_eq!(hashes[0], hashes[1], "the hash of all stored records");
    }
}

fn respond_at_once(store: &Store, request: &Request) -> Result<Decoded, RequestError> {
    match request {
        Request::Txn(txn) => read_txn(store, txn, usize::MAX).map(Decoded::Txn),
        Request::Range(range) | Request::RangeStream(range) => {
            read(store, range).map(Decoded::Range)
        }
        other => unreachable!("{other:?} is not drawn"),
    }
}
