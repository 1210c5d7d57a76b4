//! Checks that every cached response is one that a member could return.

use bytes::Bytes;
use prost::Message;
use quorate_core::api::etcdserverpb::{RangeRequest, RangeResponse, ResponseHeader};
use quorate_core::api::mvccpb::KeyValue;
use quorate_core::api::wire::command::Action;
use quorate_core::api::{KeyRange, Response};
use quorate_core::proxy::{Cache, Limits, touched};
use quorate_core::random::Random;
use quorate_core::request::check;
use quorate_core::types::Ticks;

use crate::narration::{NEW_RUN, brief};
use crate::store::generator::Draw;
use crate::store::harness::{Node, outcome};

/// A model member: the key written at each revision, starting at revision 2.
#[derive(Default)]
pub struct Member(pub Vec<u8>);

impl Member {
    fn header(revision: i64) -> ResponseHeader {
        ResponseHeader { revision, cluster_id: 7, ..ResponseHeader::default() }
    }

    fn revision(&self) -> i64 {
        self.0.len() as i64 + 1
    }

    /// Returns the response of a member that has applied up to `revision`.
    pub fn range(&self, request: &RangeRequest, revision: i64) -> RangeResponse {
        let at = if request.revision > 0 { request.revision } else { revision };
        let range = KeyRange::new(&request.key, &request.range_end);
        let newest = |key: &u8| self.0[..at as usize - 1].iter().rposition(|other| other == key);
        let keys = (b'a'..=b'f').filter(|key| range.contains(&[*key]));
        let kvs = keys.filter_map(|key| {
            let mod_revision = newest(&key)? as i64 + 2;
            Some(KeyValue { key: vec![key].into(), mod_revision, ..KeyValue::default() })
        });
        let kvs: Vec<KeyValue> = kvs.collect();
        let count = kvs.len() as i64;
        RangeResponse { header: Some(Self::header(revision)), kvs, count, more: false }
    }
}

fn any_request(random: &mut Random, newest: i64) -> RangeRequest {
    let key = vec![b'a' + random.below(6) as u8];
    let end: &[&[u8]] = &[b"", b"d", b"\0"];
    let revision = if random.below(3) == 0 { 1 + random.below(newest as u64) as i64 } else { 0 };
    RangeRequest {
        key: key.into(),
        range_end: Bytes::copy_from_slice(end[random.below(3) as usize]),
        revision,
        serializable: random.below(2) == 0,
        ..RangeRequest::default()
    }
}

/// Runs one seed. Returns the number of cache hits, and of proxied writes that left the cache
/// non-empty.
pub fn world(seed: u64, steps: u64) -> (usize, usize) {
    let limits = Limits { age: Ticks(20), answers: 8, ..Limits::default() };
    let (mut hits, mut survived_writes) = (0, 0);
    let (mut random, mut member) = (Random::new(seed), Member::default());
    let (mut cache, mut newest) = (Cache::new(limits), 0);
    // Proxied writes whose responses are still in flight, and may arrive in any order.
    let mut writes = Vec::new();
    for now in 0..steps {
        let now = Ticks(now);
        match random.below(13) {
            0 => {
                let key = b'a' + random.below(6) as u8;
                member.0.push(key);
                narrate!("put {} directly, at revision {}", char::from(key), member.revision());
            }
            1 => {
                let key = [b'a' + random.below(6) as u8];
                member.0.push(key[0]);
                narrate!(
                    "put {} through the proxy, at revision {}",
                    char::from(key[0]),
                    member.revision()
                );
                writes.push((key, member.revision()));
            }
            3 | 4 if !writes.is_empty() => {
                let (key, revision) = writes.remove(random.below(writes.len() as u64) as usize);
                let before = cache.len();
                // Sometimes the write is a range delete that covers all keys.
                let range = KeyRange::Span(b"a", b"g");
                let touched = if random.below(3) == 0 { range } else { KeyRange::One(&key) };
                narrate!(
                    "the proxy receives the response for revision {revision}, which changed {touched}"
                );
                cache.wrote(Member::header(revision), &[touched]);
                newest = newest.max(revision);
                survived_writes += usize::from(before > 0 && !cache.is_empty());
            }
            2 => {
                newest = newest.max(member.revision());
                narrate!("the proxy observes revision {newest}");
                cache.seen(Member::header(newest));
            }
            _ => {
                let request = any_request(&mut random, member.revision());
                narrate!("tick {}: {}", now.0, brief(&request));
                if let Some(response) = cache.get(&request, now) {
                    narrate!("  cache hit");
                    let response = RangeResponse::decode(&response[..]).unwrap();
                    expect_eq!(response, member.range(&request, newest), "the cached response");
                    hits += 1;
                    continue;
                }
                // The responding member may be lagging.
                let applied = (member.revision() - random.below(2) as i64).max(1);
                let applied = applied.max(request.revision);
                narrate!("  cache miss; a member responds at revision {applied}");
                cache.insert(&request, &member.range(&request, applied), now);
                newest = newest.max(applied);
            }
        }
        let (cached, max) = (cache.len(), limits.answers);
        assert!(cached <= max, "{cached} responses are cached; expected at most {max}");
        expect_eq!(cache.newest(), newest, "the cache's latest revision");
    }
    (hits, survived_writes)
}

/// Compares the ranges that the proxy invalidates for a transaction with the keys that it changed.
/// Returns how many transactions changed nothing.
pub fn transactions(seed: u64) -> usize {
    narrate!("{NEW_RUN}the key ranges that transactions invalidate");
    let keys = ["a", "b", "c", "d"].map(Bytes::from).to_vec();
    let (mut node, mut draw, mut idle) = (Node::new(), Draw { random: Random::new(seed), keys }, 0);
    for _ in 0..20 {
        let txn = draw.txn(node.store.revision(), 2);
        if check(&Action::Txn(txn.clone())).is_err() {
            continue;
        }
        let effects = node.run(Action::Txn(txn.clone()));
        let Ok(Response::Txn(response)) = outcome(&effects) else { continue };
        let ranges = touched(&txn, &response);
        expect_eq!(
            ranges.is_empty(),
            effects.events.is_empty(),
            "whether nothing is invalidated by {}",
            brief(&txn)
        );
        for key in effects.events.iter().map(|event| event.record.key_value().key) {
            assert!(
                ranges.iter().any(|range| range.contains(&key)),
                "{key:?} is not invalidated by {}",
                brief(&txn)
            );
        }
        idle += usize::from(ranges.is_empty());
    }
    idle
}
