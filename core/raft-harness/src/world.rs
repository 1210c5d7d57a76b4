//! Everything that outlives a node's process: settings, disks, the network and the checker.

use std::collections::BTreeMap;

use quorate_raft::{Config, Membership, MemoryStorage, NodeId, Random, Ticks};

use crate::Report;
use crate::checker::Checker;
use crate::faults::{Stalls, Wire, one_in};

pub(crate) const NODES: [NodeId; 5] = [NodeId(1), NodeId(2), NodeId(3), NodeId(4), NodeId(5)];
pub(crate) const ELECTION_TIMEOUT: u64 = 12;

pub(crate) type Disks = BTreeMap<NodeId, MemoryStorage>;

pub(crate) struct World {
    pub now: u64,
    pub random: Random,
    pub config: Config,
    pub disks: Disks,
    pub wire: Wire,
    pub stalls: Stalls,
    pub checker: Checker,
    pub report: Report,
    pub has_faults: bool,
    pub has_lying_disks: bool,
    pub is_verbose: bool,
}

impl World {
    /// Draws the settings. Small limits make snapshots and flow control frequent.
    pub(crate) fn new(seed: u64, report: Report) -> Self {
        let mut random = Random::new(seed);
        let mut pick = |values: &[u64]| values[random.below(values.len() as u64) as usize];
        let mut config = Config::new(NODES[0], seed);
        config.strict = true;
        config.heartbeat_interval = Ticks(pick(&[2, 3]));
        config.election_timeout = Ticks(ELECTION_TIMEOUT);
        config.elections.max_timeout = Some(Ticks(ELECTION_TIMEOUT + pick(&[6, 12, 24])));
        config.elections.pre_vote = seed & 1 == 0;
        config.elections.check_quorum = seed & 2 == 0;
        let limits = &mut config.limits;
        limits.max_inflight_appends = pick(&[1, 3, 256]) as usize;
        limits.max_inflight_bytes = pick(&[1, 100, 1 << 20]) as usize;
        limits.max_inflight_chunks = pick(&[1, 32]) as usize;
        limits.max_chunk_timeouts = pick(&[2, 20]);
        limits.max_applying_entries = pick(&[1, 8, u64::MAX]);
        limits.max_unapplied_bytes = pick(&[0, 100, u64::MAX]);
        limits.cached_entries = pick(&[0, 1000]);
        limits.compaction_batch = pick(&[1, 8]);
        limits.trailing_entries = pick(&[0, 4, 50]);
        limits.catch_up_bytes = pick(&[0, 1 << 20]) as usize;
        let voters = pick(&[1, 2, 3, 3, 4, 5]) as usize;
        let bootstrap = Membership::new(NODES.into_iter().take(voters))
            .with_learners(NODES.into_iter().filter(|_| one_in(&mut random, 2)));
        Self {
            now: 0,
            random,
            config,
            disks: NODES.map(|id| (id, MemoryStorage::new(bootstrap.clone()))).into(),
            wire: Wire::default(),
            stalls: Stalls::default(),
            checker: Checker::new(bootstrap),
            report,
            has_faults: true,
            has_lying_disks: false,
            is_verbose: false,
        }
    }

    pub(crate) fn disk(&mut self, id: NodeId) -> &mut MemoryStorage {
        self.disks.get_mut(&id).expect("every node has a disk")
    }

    pub(crate) fn one_in(&mut self, count: u64) -> bool {
        one_in(&mut self.random, count)
    }

    /// Like [`Self::one_in`], but false once the faults have ended.
    pub(crate) fn fails_one_in(&mut self, count: u64) -> bool {
        self.has_faults && self.one_in(count)
    }

    /// Returns a number in `0..=maximum`.
    pub(crate) fn up_to(&mut self, maximum: usize) -> usize {
        self.random.below(maximum as u64 + 1) as usize
    }

    pub(crate) fn any_node(&mut self) -> NodeId {
        NODES[self.up_to(NODES.len() - 1)]
    }

    pub(crate) fn some_nodes(&mut self, percent: u64) -> Vec<NodeId> {
        NODES.into_iter().filter(|_| self.random.below(100) < percent).collect()
    }
}
