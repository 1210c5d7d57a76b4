//! Whatever the archive lists restores to the state that the model had at that entry.
//!
//! Users, members and the feature level are compared with the first store that applied the entry,
//! which other checkers verify.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_core::api::etcdserverpb::{Member, RangeRequest};
use quorate_core::archive::{
    Catalog, Generation, GenerationId, Mark, RestoreError, Restorer, Target, Warning,
};
use quorate_core::feature::FeatureLevel;
use quorate_core::store::{Auth, Span, Step, Store};
use quorate_core::types::{Index, LeaseId, Seconds};

use super::Reference;
use super::keys::Keys;
use crate::base::counters::Counter;
use crate::base::keyed_rng::KeyedRng;
use crate::base::time::{MILLI, Micros};
use crate::base::violation::{Invariant, Violation};
use crate::base::wording;
use crate::cluster::checker::Check;
use crate::cluster::{Cluster, archiver, v2_expiry};
use crate::env::bucket::wall_clock;

/// The time between two restores.
const INTERVAL: Micros = 400 * MILLI;

#[derive(Debug, Default)]
pub(crate) struct Restores {
    /// The state after each entry, and when it was first applied.
    states: BTreeMap<Index, (State, Micros)>,
    due: Micros,
}

/// Everything except the keys, whose history the model retains.
#[derive(PartialEq, Debug)]
pub(crate) struct State {
    revision: i64,
    compacted: i64,
    leases: Vec<(LeaseId, Index, Seconds)>,
    alarms: BTreeSet<(u64, i32)>,
    auth: Arc<Auth>,
    members: Vec<Member>,
    level: FeatureLevel,
    hash: u64,
}

impl State {
    fn of(store: &Store) -> Self {
        Self {
            revision: store.revision(),
            compacted: store.compact_revision(),
            leases: grants(store.leases()),
            alarms: store.alarms(0).iter().map(|it| (it.member_id, it.alarm)).collect(),
            auth: Arc::clone(store.auth()),
            members: store.members().to_vec(),
            level: store.feature_level(),
            hash: store.state_hash(),
        }
    }

    pub(crate) fn expected(model: &Reference, store: &Store) -> Self {
        Self {
            revision: model.keys.revision,
            compacted: model.keys.compacted.unwrap_or(0),
            leases: grants(model.leases.iter().map(|(id, span)| (*id, *span))),
            alarms: model.alarms.clone(),
            ..Self::of(store)
        }
    }
}

fn grants(leases: impl Iterator<Item = (LeaseId, Span)>) -> Vec<(LeaseId, Index, Seconds)> {
    leases.map(|(id, span)| (id, span.since, span.ttl)).collect()
}

impl Restores {
    pub(crate) fn record(&mut self, index: Index, state: State, now: Micros) {
        self.states.insert(index, (state, now));
    }

    pub(crate) fn check_sometimes(&mut self, cluster: &Cluster, keys: &Keys) -> Check {
        if cluster.now < self.due {
            return Ok(());
        }
        self.due = cluster.now + INTERVAL;
        self.check(cluster, keys).or_else(|what| Violation::of(Invariant::Backups, what))
    }

    fn check(&self, cluster: &Cluster, keys: &Keys) -> Result<(), String> {
        let mut bucket = &cluster.destination.bucket;
        let catalog = Catalog::new(bucket.list(""));
        let is_tampered = |id: GenerationId| cluster.destination.faults.has_tampered_with(&id);
        let intact = catalog.generations().iter().filter(|it| !is_tampered(it.id()));
        if let Some(defect) = intact.clone().find_map(Generation::defect) {
            return Err(format!("in the archive, {defect}"));
        }
        let ranges: Vec<_> = intact.clone().filter_map(Generation::range).collect();
        if ranges.is_empty() {
            return Ok(());
        }
        let rng = cluster.keyed_rng("restore").of(cluster.now);
        let (base, end) = ranges[rng.below(ranges.len() as u64) as usize];
        let target = match rng.named("target").below(4) {
            0 => Target::Latest,
            1 => {
                Target::Time(base.unix_ms + rng.named("time").below(end.unix_ms - base.unix_ms + 1))
            }
            _ => Target::Revision(between(rng.named("revision"), base.revision, end.revision)),
        };
        let mut restore = |catalog| {
            let mut restorer = Restorer::new(catalog, &mut bucket);
            restorer.v2_limits = v2_expiry::v2_limits(cluster);
            restorer.restore(target)
        };
        let result = restore(catalog.clone());
        // Without its base, a lagging member's generation may be any member's.
        let may_go_backward = |id: GenerationId| {
            cluster.destination.faults.rewound.contains(&id.to_string())
                || catalog.generations().iter().any(|it| it.id() == id && it.identity().is_none())
        };
        let needs_generation = match (&result, target) {
            (Err(RestoreError::Ambiguous(choices)), _) => {
                choices.iter().any(|(id, _)| may_go_backward(*id))
                    && (has_gap(&ranges) || choices.iter().any(|(id, _)| is_tampered(*id)))
            }
            (Err(RestoreError::OnlyFork(defect, id)), _) => {
                may_go_backward(defect.generation) || may_go_backward(*id)
            }
            (Err(RestoreError::OutOfReach { defect: Some(defect), .. }), _) => {
                is_tampered(defect.generation) && !matches!(target, Target::Revision(_))
            }
            // A time can lack entries across a gap. The base of a defective generation shows one too.
            (Err(RestoreError::OutOfReach { .. }), Target::Time(_)) => {
                let listed = catalog.generations().iter().filter_map(Generation::range);
                has_gap(&ranges) || has_gap(&Vec::from_iter(listed))
            }
            _ => false,
        };
        let (restored, ranges) = if needs_generation {
            let chosen = intact.clone().find(|it| it.range() == Some((base, end)));
            let only = chosen.and_then(|it| catalog.clone().only(it.id()));
            (restore(only.expect("the range has a generation")), vec![(base, end)])
        } else {
            (result, ranges)
        };
        let restored = restored.map_err(|error| format!("restoring {target:?} fails: {error}"))?;
        let defect = restored
            .warnings
            .iter()
            .find(|it| matches!(it, Warning::Defect(it) if !is_tampered(it.generation)));
        if let Some(defect) = defect {
            return Err(format!("in the archive, {defect}"));
        }
        cluster.out.tally(Counter::ArchiveRestores, 1);
        let index = restored.store.applied().index;
        let is_target = match target {
            Target::Latest => ranges.iter().map(|(_, end)| end.id.index).max() <= Some(index),
            Target::Revision(revision) => {
                restored.store.revision() == revision
                    && self.last_with(revision, &ranges) <= Some(index)
            }
            Target::Time(at) => {
                let existed =
                    self.states.get(&index).is_some_and(|it| wall_clock(it.1, None) <= at);
                (index >= base.id.index || is_outvoted(&catalog, &restored.store, at))
                    && (existed || archiver::member_clocks_jump(cluster))
            }
        };
        let result = if is_target {
            self.compare(&restored.store, keys, rng)
        } else {
            Err("that is the wrong entry".to_owned())
        };
        result.map_err(|what| format!("{target:?} restores to entry {index}, but {what}"))
    }

    /// Returns the last listed entry that has `revision`.
    fn last_with(&self, revision: i64, ranges: &[(Mark, Mark)]) -> Option<Index> {
        let listed =
            ranges.iter().flat_map(|(base, end)| self.states.range(base.id.index..=end.id.index));
        listed.filter(|(_, (state, _))| state.revision == revision).map(|(index, _)| *index).max()
    }

    fn compare(&self, store: &Store, keys: &Keys, rng: KeyedRng) -> Result<(), String> {
        let (expected, _) =
            self.states.get(&store.applied().index).ok_or("no member applied it")?;
        if State::of(store) != *expected {
            return Err(format!("the state is {}", wording::contrast(&State::of(store), expected)));
        }
        let (oldest, newest) = (expected.compacted.max(1), expected.revision);
        for revision in [oldest, between(rng.named("history"), oldest, newest), newest] {
            let (key, range_end) = (vec![0].into(), vec![0].into());
            let request = RangeRequest { key, range_end, revision, ..RangeRequest::default() };
            let Ok(Step::Done(response)) = store.range(&request, None, usize::MAX) else {
                return Err(format!("revision {revision} cannot be read"));
            };
            let expected = keys.within(&[0], &[0], revision);
            if response.kvs != expected {
                return Err(format!(
                    "revision {revision} has {}",
                    wording::contrast(&response.kvs, &expected)
                ));
            }
        }
        Ok(())
    }
}

/// Whether a majority of the voters can have dated the entry after `store` later than `unix_ms`.
fn is_outvoted(catalog: &Catalog, store: &Store, unix_ms: u64) -> bool {
    let is_running = |generation: &&Generation| {
        let mut times = generation.objects().filter_map(|it| last_time(&it.listed.name));
        times.next() <= Some(unix_ms) && times.next_back() > Some(unix_ms)
    };
    let running = catalog.generations().iter().filter(is_running).filter_map(Generation::identity);
    let members: BTreeSet<_> = running.map(|identity| identity.member).collect();
    store.configuration().is_quorum(|voter| members.contains(&voter))
}

/// Returns the time of the last entry in an object.
fn last_time(name: &str) -> Option<u64> {
    u64::from_str_radix(name.rsplit('-').nth(1)?, 16).ok()
}

fn between(rng: KeyedRng, low: i64, high: i64) -> i64 {
    low + rng.below(high.abs_diff(low) + 1).cast_signed()
}

/// Whether the archive lacks an entry between two of its states.
fn has_gap(ranges: &[(Mark, Mark)]) -> bool {
    ranges.iter().any(|(later, _)| {
        let earlier = ranges.iter().filter(|(base, _)| base.id.index < later.id.index);
        earlier.map(|(_, end)| end.id.index).max().is_some_and(|end| end < later.id.index)
    })
}
