//! Seeds run the server's configuration, with other sizes and timings. A few turn off what an older
//! peer lacks, or what a user of the libraries can omit.

use crate::base::keyed_rng::KeyedRng;
use crate::base::time::MILLI;
use crate::plan::{FaultKind, Limit, Plan, Setting, Settings};

/// Everything that the server cannot turn off. A new mechanism is off in plan files, and on here.
pub(super) const SERVER: Settings = Settings {
    peer_streams: true,
    bulk_fragments: true,
    retained_records: true,
    ..Settings::DEFAULT
};

/// The groups of settings that describe the test, and not the members.
const OF_THE_TEST: [&str; 4] = ["Background faults", "Clients", "Operators", "Further checks"];

/// The other settings that a real cluster can have at zero or off.
const OPTIONAL: &str = "spare_machines bootstrap old_release_member old_release_count \
    base_level_count feature_rollbacks small_worlds max_election_timeout \
    trailing_entries auto_compaction_retention corrupt_check_interval jitter bandwidth \
    upload_queue jitter_period undialable_member dead_peer_urls";

/// The mechanisms under which no message is duplicated or reordered.
const STREAMS: [&str; 2] = ["bulk_fragments", "peer_streams"];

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
        peer_connections: is_on("connections"),
        fast_failover: is_on("connections") && is_on("failover"),
        disk_reports: is_on("disk reports"),
        compaction_hashes: is_on("hashes"),
        value_cache: is_on("eviction") && is_on("cache"),
        recent_changes: or_zero("eviction", SERVER.recent_changes),
        batching_threshold: or_zero("batching", SERVER.batching_threshold),
        load_threads: or_zero("load threads", SERVER.load_threads),
        ..SERVER
    }
}

fn is_on(seed: u64, mechanism: &str) -> bool {
    let rng = KeyedRng::new(seed, "mechanisms");
    !rng.happens(SWITCHED_PPM) || rng.named(mechanism).below(2) == 0
}

/// A new setting is a mechanism until it is listed as optional.
fn mechanisms() -> impl Iterator<Item = &'static Setting> {
    Settings::ALL.iter().filter(|it| {
        !OF_THE_TEST.contains(&it.group) && !OPTIONAL.split(' ').any(|name| name == it.field)
    })
}

fn is_off(mechanism: &Setting, settings: &Settings) -> bool {
    ["off", "0", "0s"].contains(&(mechanism.print)(settings).as_str())
}

impl Plan {
    /// Turns on every mechanism of the server, and keeps the plan's sizes and timings. A plan that
    /// duplicates or reorders messages keeps its network, because streams do neither.
    #[must_use]
    pub fn with_server_mechanisms(mut self) -> Self {
        let is_unordered = self.has_unordered_network();
        for mechanism in mechanisms() {
            let is_exempt = is_unordered && STREAMS.contains(&mechanism.field);
            if is_off(mechanism, &self.settings) && !is_exempt {
                (mechanism.parse)(&mut self.settings, &(mechanism.print)(&SERVER))
                    .expect("a setting accepts the server's value");
            }
        }
        self
    }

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

    /// Lets a compaction wait for slow readers in a few plans, as `Store::remove_compacted` does.
    pub(super) fn with_retained_records(mut self) -> Self {
        self.settings.retained_records = is_on(self.settings.seed, "retention");
        self
    }

    /// Keeps a network that drops, duplicates and reorders in some plans, because Raft must
    /// tolerate that. Most of those differ from the server anyway.
    pub(super) fn with_streams(mut self) -> Self {
        let is_unordered = self.has_unordered_network();
        let it = &mut self.settings;
        let rng = KeyedRng::new(it.seed, "streams");
        let has_older = it.old_release_member + it.old_release_count + it.base_level_count > 0;
        // These plans test Raft's own pacing, which serves older peers.
        let is_paced_by_raft = it.bandwidth > 0 || it.latency > 100 * MILLI;
        it.peer_streams = it.peer_connections
            && is_on(it.seed, "streams")
            && !is_paced_by_raft
            && !(is_unordered && rng.happens(UNORDERED_PPM))
            && !(has_older && rng.named("older").below(4) > 0);
        it.bulk_fragments = it.peer_streams && is_on(it.seed, "fragments");
        if it.peer_streams && !it.require_success && !it.has_availability_check() {
            it.packet_bytes = [128, 1024][rng.named("packets").below(2) as usize];
        }
        self
    }

    /// Lets responses and events omit values in half of the plans with the server's cache. Its own
    /// limits exceed any value of a plan.
    pub(super) fn with_small_responses(mut self) -> Self {
        let it = &mut self.settings;
        if it.value_cache && KeyedRng::new(it.seed, "small responses").below(2) == 0 {
            (it.eager_response_bytes, it.inline_value_bytes) = (Limit::Random, Limit::Random);
        }
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::bug::Bug;
    use crate::plan::generator::Generator;

    fn turned_off(settings: &Settings) -> Vec<&'static str> {
        mechanisms().filter(|it| is_off(it, settings)).map(|it| it.field).collect()
    }

    #[test]
    fn a_plan_gets_every_mechanism_unless_it_needs_an_unordered_network() {
        let with = |lines| {
            let plan: Plan = format!("quorate plan 2\nduration 1s\n{lines}").parse().unwrap();
            assert!(turned_off(&plan.settings).len() > 5);
            turned_off(&plan.with_server_mechanisms().settings)
        };
        assert_eq!(with(""), [""; 0]);
        assert_eq!(with("fault 1 at 0s for 1s duplicate all 500000"), STREAMS);
    }

    #[test]
    fn four_in_five_seeds_run_every_mechanism_of_the_server_on_all_members() {
        assert_eq!(turned_off(&SERVER), [""; 0], "turn it on in SERVER, or list it in OPTIONAL");
        for bug in [None, Bug::all().next(), Bug::all().last()] {
            let all = (1..=1000).map(|seed| Generator::Current.plan(seed, bug).settings);
            let complete = all
                .filter(|it| {
                    it.old_release_member + it.old_release_count + it.base_level_count == 0
                })
                .filter(|it| turned_off(it).is_empty())
                .count();
            assert!(complete >= 800, "{complete} of 1000 seeds with {bug:?}");
        }
    }

    #[test]
    fn the_other_seeds_turn_off_each_switch() {
        let off: Vec<_> = (1..=1000).flat_map(|it| turned_off(&Plan::draw(it).settings)).collect();
        for switch in mechanisms().filter(|it| (it.print)(&SERVER) == "on") {
            assert!(off.contains(&switch.field), "{} is always on", switch.field);
        }
    }
}
