//! Seeds run the server's configuration, with other sizes and timings. A few turn off what an older
//! peer lacks, or what a user of the libraries can omit.

use crate::base::keyed_rng::KeyedRng;
use crate::base::time::MILLI;
use crate::plan::{FaultKind, Limit, NetworkModel, Plan, Settings};

/// Everything that the server cannot turn off. A new mechanism is off in plan files, and on here.
pub(super) const SERVER: Settings = Settings::DEFAULT;

/// The share of seeds that turn off mechanisms, per million.
const SWITCHED_PPM: u32 = 50_000;

/// The share of plans with duplicates or reordering that run without streams, per million.
const UNORDERED_PPM: u32 = 330_000;

/// Returns the settings from which a seed's plan is drawn.
pub(super) fn base(seed: u64) -> Settings {
    let is_on = |name| is_on(seed, name);
    let or_zero = |name, value| if is_on(name) { value } else { 0 };
    Settings {
        seed,
        publish_attributes: is_on("attributes"),
        feature_levels: is_on("feature levels"),
        network: if is_on("connections") {
            NetworkModel::Connections
        } else {
            NetworkModel::Messages
        },
        fast_failover: is_on("connections") && is_on("failover"),
        disk_reports: is_on("disk reports"),
        batching_threshold: or_zero("batching", SERVER.batching_threshold),
        ..SERVER
    }
}

fn is_on(seed: u64, mechanism: &str) -> bool {
    let rng = KeyedRng::new(seed, "mechanisms");
    !rng.happens(SWITCHED_PPM) || rng.named(mechanism).below(2) == 0
}

impl Plan {
    fn has_unordered_network(&self) -> bool {
        let mut faults = self.faults.iter().map(|fault| fault.what.action());
        faults.any(|it| matches!(it, FaultKind::Duplicate(..) | FaultKind::Reorder(..)))
    }

    /// Turns off pre-vote or the quorum check, unless a check of the plan needs them.
    pub(super) fn with_raft_switches(mut self) -> Self {
        let it = &mut self.settings;
        if !(it.has_availability_check()
            || it.catchup_check
            || it.require_success
            || it.isolation_check)
        {
            it.pre_vote = is_on(it.seed, "pre-vote");
            it.check_quorum = is_on(it.seed, "check quorum");
        }
        self
    }

    /// Keeps a network that drops, duplicates and reorders in some plans, because Raft must
    /// tolerate that. Most of those differ from the server anyway.
    pub(super) fn with_streams(mut self) -> Self {
        let is_unordered = self.has_unordered_network();
        let it = &mut self.settings;
        let rng = KeyedRng::new(it.seed, "streams");
        let has_older = it.base_level_count > 0;
        // These plans test Raft's own pacing, which serves older peers.
        let is_paced_by_raft = it.bandwidth > 0 || it.latency > 100 * MILLI;
        let has_streams = it.has_peer_connections()
            && is_on(it.seed, "streams")
            && !is_paced_by_raft
            && !(is_unordered && rng.happens(UNORDERED_PPM))
            && !(has_older && rng.named("older").below(4) > 0);
        if has_streams {
            it.network = NetworkModel::Streams;
        }
        if has_streams && !it.require_success && !it.has_availability_check() {
            it.packet_bytes = [128, 1024][rng.named("packets").below(2) as usize];
        }
        self
    }

    /// Lets responses and events omit values in half of the plans with the server's cache. Its own
    /// limits exceed any value of a plan.
    pub(super) fn with_small_responses(mut self) -> Self {
        let it = &mut self.settings;
        if KeyedRng::new(it.seed, "small responses").below(2) == 0 {
            (it.eager_response_bytes, it.inline_value_bytes) = (Limit::Random, Limit::Random);
        }
        self
    }
}
