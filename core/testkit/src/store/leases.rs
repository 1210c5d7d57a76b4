//! Leases in the store, compared with a reference model across restarts.

use std::collections::BTreeMap;

use quorate_core::api::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest, PutRequest};
use quorate_core::api::wire::command::Action;
use quorate_core::api::wire::{LeaseCheckpoint, LeaseEnd, LeaseRemaining};
use quorate_core::api::{RequestError, Response};
use quorate_core::random::Random;
use quorate_core::types::LeaseId;

use crate::store::harness::{Node, load, pick, put};

const IDS: [i64; 6] = [1, 2, -1, i64::MIN, i64::MAX, 77];
const KEYS: [&str; 7] = ["a", "b", "ba", "c", "d", "e", "f"];

pub fn grant(id: i64, ttl: i64) -> Action {
    Action::LeaseGrant(LeaseGrantRequest { id, ttl })
}

pub fn revoke(id: i64) -> Action {
    Action::LeaseRevoke(LeaseRevokeRequest { id })
}

pub fn end(id: i64, since: u64) -> Action {
    Action::LeaseEnd(LeaseEnd { id, since })
}

pub fn checkpoint(id: i64, since: u64, remaining: Option<i64>) -> Action {
    Action::LeaseCheckpoint(LeaseCheckpoint {
        leases: vec![LeaseRemaining { id, since, remaining }],
    })
}

pub fn put_with(key: &str, lease: i64) -> Action {
    Action::Put(PutRequest { lease, ..put(key, "value") })
}

/// The grant index, TTL and checkpointed remaining TTL of each lease, and the lease of each key.
#[derive(Default)]
struct Model {
    leases: BTreeMap<i64, (u64, i64, Option<i64>)>,
    key_leases: BTreeMap<String, i64>,
    revision: i64,
}

impl Model {
    fn new() -> Self {
        Self { revision: 1, ..Self::default() }
    }

    fn keys(&self, id: i64) -> Vec<&str> {
        let held = self.key_leases.iter().filter(|(_, lease)| **lease == id);
        held.map(|(key, _)| key.as_str()).collect()
    }

    fn end(&mut self, id: i64) {
        let before = self.key_leases.len();
        self.leases.remove(&id);
        self.key_leases.retain(|_, lease| *lease != id);
        self.revision += i64::from(self.key_leases.len() < before);
    }

    fn put(&mut self, key: &str, lease: Option<i64>) {
        let kept = self.key_leases.get(key).copied().unwrap_or(0);
        self.key_leases.insert(key.to_string(), lease.unwrap_or(kept));
        self.revision += 1;
    }
}

fn assert_equal(node: &Node, model: &Model) {
    let leases: BTreeMap<i64, (u64, i64, Option<i64>)> = node
        .store
        .leases()
        .map(|(id, span)| (id.0, (span.since.0, span.ttl.0, span.remaining.map(|left| left.0))))
        .collect();
    expect_eq!(leases, model.leases, "the leases");
    expect_eq!(node.store.revision(), model.revision, "the revision");
    expect_eq!(node.store.keys(), model.key_leases.len(), "the key count");
    for id in IDS {
        let keys: Vec<_> = node.store.keys_of(LeaseId(id)).map(|key| key.to_vec()).collect();
        let expected: Vec<_> = model.keys(id).iter().map(|key| key.as_bytes().to_vec()).collect();
        expect_eq!(keys, expected, "the keys of lease {id}");
    }
    for (key, lease) in &model.key_leases {
        expect_eq!(node.get(key).unwrap().lease, *lease, "the lease of {key}");
    }
}

/// Applies one random command to the store and the model.
fn step(node: &mut Node, model: &mut Model, random: &mut Random) {
    let (id, key) = (*pick(random, &IDS), *pick(random, &KEYS));
    let known = model.leases.get(&id).copied();
    // Usually the current grant, and sometimes an earlier one.
    let since = known.map_or(3, |(since, ..)| since - random.below(4) / 3);
    let target = known.filter(|known| known.0 == since);
    match random.below(9) {
        0 => {
            let ttl = 1 + random.below(1000).cast_signed();
            let response = node.execute(grant(id, ttl));
            if known.is_some() {
                return expect_eq!(
                    response,
                    Err(RequestError::LeaseExists),
                    "the response to a second grant"
                );
            }
            assert!(
                matches!(&response, Ok(Response::LeaseGrant(done)) if done.ttl == ttl),
                "a grant returns {response:?}; expected a TTL of {ttl}"
            );
            model.leases.insert(id, (node.store.applied().index.0, ttl, None));
        }
        1 => {
            let response = node.execute(revoke(id));
            expect_eq!(response.is_ok(), known.is_some(), "whether the revocation succeeds");
            assert!(
                response.is_ok() || response == Err(RequestError::LeaseNotFound),
                "the response is {response:?}; expected success or LeaseNotFound"
            );
            model.end(id);
        }
        2 => {
            node.run(end(id, since));
            if target.is_some() {
                model.end(id);
            }
        }
        3 => {
            let max_ttl = target.map_or(1000, |(_, ttl, _)| ttl);
            let left = 1 + random.below(max_ttl.cast_unsigned()).cast_signed();
            let remaining = (random.below(3) > 0).then_some(left);
            node.run(checkpoint(id, since, remaining));
            if let Some((since, ttl, _)) = target {
                model.leases.insert(id, (since, ttl, remaining));
            }
        }
        4 => {
            node.delete("b", "d");
            let doomed = |key: &String| ("b".."d").contains(&key.as_str());
            let before = model.key_leases.len();
            model.key_leases.retain(|key, _| !doomed(key));
            model.revision += i64::from(model.key_leases.len() < before);
        }
        5 if model.key_leases.contains_key(key) => {
            let put = PutRequest { ignore_lease: true, ..put(key, "kept") };
            node.try_put(put).unwrap();
            model.put(key, None);
        }
        6 => {
            node.try_put(put(key, "free")).unwrap();
            model.put(key, Some(0));
        }
        _ => match node.execute(put_with(key, id)) {
            Ok(_) => model.put(key, Some(id)),
            Err(error) => expect_eq!(
                (error, known),
                (RequestError::LeaseNotFound, None),
                "the error, and the model's lease"
            ),
        },
    }
}

/// Runs one seed.
pub fn world(seed: u64) {
    let (mut node, mut model) = (Node::new(), Model::new());
    let mut random = Random::new(seed);
    for n in 0..100 {
        step(&mut node, &mut model, &mut random);
        assert_equal(&node, &model);
        if n % 20 == 0 {
            node.flush();
            let loaded = load(&node.disk).unwrap();
            expect_eq!(loaded.full_hash(), node.store.full_hash(), "the full hash after a reload");
            expect_eq!(
                loaded.size_in_use(),
                node.store.size_in_use(),
                "the size in use after a reload"
            );
            expect_eq!(loaded.facts(), node.store.facts(), "the leases after a reload");
            node.store = loaded;
            assert_equal(&node, &model);
        }
    }
}
