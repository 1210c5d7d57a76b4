//! A store with a tiny cache, which applies entries in steps.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use quorate_core::api::etcdserverpb::{
    CompactionRequest, LeaseGrantRequest, LeaseRevokeRequest, PutRequest,
};
use quorate_core::api::wire::command::Action;
use quorate_core::feature::FeatureLevel;
use quorate_core::request::{MAX_TXN_OPS, check_txn_at};
use quorate_core::store::{AppliedStep, Applier, Values};

use super::backend::DiskCopy;
use super::generator::Draw;
use super::harness::{Node, entry, put};

pub const GRANT: Action = Action::LeaseGrant(LeaseGrantRequest { id: 1, ttl: 60 });
pub const REVOKE: Action = Action::LeaseRevoke(LeaseRevokeRequest { id: 1 });

pub struct Cached {
    pub node: Node,
    pub backend: Arc<DiskCopy>,
    pub applier: Applier,
}

impl Cached {
    pub fn new(mut node: Node, cache: u64, budget: usize) -> Self {
        let backend = DiskCopy::of(&mut node.store, 4);
        node.store.limit_cache(cache);
        let mut applier = Applier::new(Values::deferred());
        applier.budget = budget;
        let mut cached = Self { node, backend, applier };
        cached.evict();
        cached
    }

    /// Returns a store with 1,000 evicted values of 100 bytes, all attached to one lease.
    pub fn filled() -> Self {
        Self::new(filled(1000, 100), 0, 10)
    }

    pub fn evict(&mut self) {
        self.node.flush();
        self.backend.follow(&self.node.disk, self.node.store.revision());
        while self.node.store.archive(3) == 3 {}
    }

    pub fn reads(&self) -> usize {
        self.backend.reads.load(Ordering::Relaxed)
    }

    pub fn apply(
        &mut self,
        action: Action,
        mut between_steps: impl FnMut(&mut Self),
    ) -> AppliedStep {
        let entries = [entry(self.node.store.applied().index.0 + 1, Some(action))];
        loop {
            let reads = self.reads();
            let step = self.applier.step(&mut self.node.store, &entries, |_| true, |_, _| {});
            assert_eq!(self.reads(), reads, "the backend was read under the lock");
            self.node.image.push(step.effects.rows.clone());
            if step.entries == 1 {
                return step;
            }
            between_steps(self);
            self.applier.values().load();
        }
    }
}

pub fn filled(keys: usize, len: usize) -> Node {
    let mut node = Node::new();
    node.run(GRANT);
    for n in 0..keys {
        node.try_put(PutRequest { lease: 1, ..put(&format!("k{n:04}"), &format!("{n:len$}")) })
            .unwrap();
    }
    node
}

/// Draws a valid write for a store at `revision`.
pub fn draw_action(draw: &mut Draw, revision: i64) -> Action {
    match draw.random.below(16) {
        0 | 1 => GRANT,
        2 => REVOKE,
        3 => Action::Compact(CompactionRequest { revision: revision - 3, physical: false }),
        4 => Action::DeleteRange(draw.delete()),
        5..10 => {
            let mut txn = draw.txn(revision, 2);
            if draw.one_in(4) {
                draw.add_open_deletes(&mut txn);
            }
            let checked = check_txn_at(&txn, MAX_TXN_OPS, FeatureLevel::LATEST);
            checked.map_or(GRANT, |()| Action::Txn(txn))
        }
        _ => Action::Put(PutRequest { lease: i64::from(draw.one_in(2)), ..draw.put() }),
    }
}
