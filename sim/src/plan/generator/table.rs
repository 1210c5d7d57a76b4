//! The scenarios, with their names and shares.
//!
//! A usual seed gets at most one of [`FOCUSED`]. Any other seed goes through [`MIXED`] in order.
//! No scenario undoes an earlier one: it adds faults, clients or features, or tightens a limit. If
//! two do not fit together, the later one has a condition.

use super::density::Share::{self, Disruptive, Fixed, Harmless};
use super::draft::Draft;
use super::draws::Draws;
use super::focused::{
    bad_disk, busy_links, diagnosis, interrupted_install, long_links, slow_leaders, slow_links,
    slow_recovery, stalled_clients, thin_links,
};
use super::mixed::{
    archive, checks, clients, connections, directories, disks, failover, figure_eight, learners,
    leases, limits, lost_backends, many_keys, many_watches, mechanisms, membership, operations,
    overlaps, quota, random_faults, removals, restarts, snapshots, stale_reads, users,
    wal_corruption,
};
use super::profile::Profile;
use super::requests;
use crate::base::bug::Bug;
use crate::base::keyed_rng::KeyedRng;
use crate::plan::Plan;

/// A scenario that is a whole plan. Its checks hold only without other faults.
pub(super) struct Focused {
    pub name: &'static str,
    /// Its share of the usual seeds, per million.
    pub share: u32,
    pub draw: fn(&mut Draws) -> Plan,
}

pub(super) const FOCUSED: &[Focused] = &[
    Focused { name: "thin links", share: 225_000, draw: thin_links::draw },
    Focused { name: "busy links", share: 15_000, draw: busy_links::draw },
    Focused { name: "slow links", share: 12_000, draw: slow_links::draw },
    Focused { name: "long links", share: 6_000, draw: long_links::draw },
    Focused { name: "diagnosis", share: 50_000, draw: diagnosis::draw },
    Focused { name: "slow leaders", share: 35_000, draw: slow_leaders::draw },
    Focused { name: "one bad disk", share: 30_000, draw: bad_disk::draw },
    Focused { name: "stalled clients", share: 45_000, draw: stalled_clients::draw },
    Focused { name: "interrupted install", share: 20_000, draw: interrupted_install::draw },
    Focused { name: "slow recovery", share: 5_000, draw: slow_recovery::draw },
];

/// A scenario that combines with others.
pub(super) struct Mixed {
    pub name: &'static str,
    share: Share,
    injects_faults: bool,
    applies: fn(&Draft) -> bool,
    add: fn(&mut Draft, &mut Draws),
}

pub(super) const MIXED: &[Mixed] = &[
    // The cluster and its network.
    feature("default timing", Fixed(40_000), operations::use_default_timing)
        .only_if(|it| it.profile != Profile::FigureEight),
    feature("unordered network", Fixed(90_000), mechanisms::use_unordered_network),
    feature("late messages", Fixed(260_000), mechanisms::use_unordered_network)
        .only_if(|it| matches!(it.profile, Profile::Leaders | Profile::Stale | Profile::Rush)),
    // These leave out all later faults.
    feature("no faults", Fixed(30_000), checks::require_success),
    faults("lost renewals", Disruptive(300_000), leases::lose_renewals)
        .only_if(|it| it.profile == Profile::Leases),
    faults("only the removed knows", Disruptive(15_000), removals::lose_the_removing_leader),
    // Membership changes.
    faults("membership changes", Disruptive(140_000), membership::change_members),
    faults("replacements", Fixed(600_000), membership::lose_data)
        .only_if(Draft::changes_membership),
    faults("concurrent changes", Disruptive(300_000), membership::change_concurrently)
        .only_if(|it| it.changes_membership() && it.members() != 2),
    faults("concurrent changes of two", Fixed(800_000), membership::change_concurrently)
        .only_if(|it| it.members() == 2),
    faults("needed member", Disruptive(300_000), removals::remove_a_needed_member)
        .only_if(|it| it.changes_membership() && it.members() == 3),
    faults("removed learners", Disruptive(250_000), learners::remove_at_promotion)
        .only_if(learners::has_machines_left),
    faults("mixed feature levels", Fixed(400_000), learners::mix_feature_levels)
        .only_if(Draft::changes_membership),
    // The checks after the faults, of which a plan has at most one.
    feature("catch-up check", Fixed(500_000), checks::catch_up)
        .only_if(|it| it.profile == Profile::Behind && !it.changes_membership()),
    feature("expiry check", Fixed(50_000), checks::expiry).only_if(checks::has_none),
    feature("availability check", Fixed(300_000), checks::availability)
        .only_if(|it| checks::has_none(it) && it.members() >= 3),
    // The regular clients, after the scenarios that shape their requests.
    feature("frequent transfers", Fixed(500_000), clients::transfer_often)
        .only_if(|it| it.profile == Profile::Rush),
    faults("removed segments", Disruptive(30_000), disks::interrupt_segment_removals),
    feature("requests", Share::ALL, requests::add),
    // Further clients.
    faults("late compaction", Disruptive(30_000), clients::compact_before_a_watch)
        .only_if(Draft::takes_clients),
    faults("grant at an expiry", Harmless(50_000), leases::grant_again_at_an_expiry)
        .only_if(Draft::takes_clients),
    faults("grant at a checkpoint", Harmless(20_000), leases::grant_again_at_a_checkpoint)
        .only_if(Draft::takes_clients),
    feature("many keys", Harmless(60_000), many_keys::add).only_if(Draft::takes_clients),
    feature("users", Disruptive(120_000), users::add).only_if(Draft::takes_clients),
    feature("many watches", Disruptive(40_000), many_watches::add).only_if(Draft::takes_clients),
    feature("lock clients", Fixed(200_000), clients::add_locks)
        .only_if(|it| !it.plan.settings.auth && it.planted.is_none_or(Bug::needs_worlds)),
    feature("lock clients", Share::ALL, clients::add_locks)
        .only_if(|it| !it.plan.settings.auth && it.planted.is_some_and(Bug::needs_locks)),
    feature("streams that require a leader", Fixed(250_000), clients::require_leader)
        .only_if(|it| !it.requests_must_succeed()),
    // The store.
    feature("quota", Disruptive(80_000), quota::lower).only_if(|it| !it.is_fault_free()),
    feature("reused quota", Fixed(500_000), quota::fill_and_free)
        .only_if(|it| it.plan.settings.has_alarms() && it.takes_clients()),
    feature("tiny caches", Fixed(333_000), limits::use_tiny_caches),
    faults("overlaps", Fixed(450_000), overlaps::add).only_if(overlaps::is_suitable),
    // Faults.
    faults("figure 8 rounds", Share::ALL, figure_eight::add)
        .only_if(|it| it.profile == Profile::FigureEight),
    faults("late heartbeat responses", Disruptive(400_000), stale_reads::stall_leaders)
        .only_if(stale_reads::is_suitable),
    faults("second snapshots", Fixed(400_000), snapshots::send_a_second)
        .only_if(|it| it.profile == Profile::Behind && it.members() > 3),
    faults("random faults", Share::ALL, random_faults::add),
    faults("graceful shutdowns", Fixed(150_000), restarts::stop),
    faults("crashes during bootstrap", Disruptive(30_000), restarts::crash_in_the_first_second),
    faults("power loss after a start", Disruptive(30_000), restarts::lose_power_after_a_start),
    faults("late responses", Disruptive(100_000), restarts::deliver_late_responses)
        .only_if(|it| it.members() > 1),
    faults("lost directories", Disruptive(60_000), directories::add).only_if(|it| it.members() > 1),
    faults("lost backends", Disruptive(50_000), lost_backends::lose_some)
        .only_if(|it| it.members() > 1),
    faults("all backends lost", Fixed(40_000), lost_backends::lose_all)
        .only_if(|it| !it.changes_membership()),
    faults("WAL corrupted twice", Disruptive(60_000), wal_corruption::corrupt_a_mute_member)
        .only_if(|it| it.members() >= 3),
    faults("repeated WAL corruption", Disruptive(30_000), wal_corruption::corrupt_repeatedly)
        .only_if(|it| it.members() >= 3),
    faults("interrupted replacement", Disruptive(600_000), snapshots::interrupt_a_replacement)
        .only_if(|it| it.profile == Profile::Behind),
    faults("short logs", Disruptive(30_000), snapshots::overwrite_short_logs)
        .only_if(|it| it.members() >= 3),
    faults("slow last chunk", Disruptive(50_000), snapshots::stall_at_the_last_chunk),
    faults("corrupted chunks", Fixed(100_000), snapshots::corrupt_chunks),
    faults("slow preallocator", Disruptive(150_000), disks::stall_the_preallocator),
    faults("stalled leader's store", Disruptive(50_000), disks::stall_the_leaders_store)
        .only_if(|it| it.members() > 1),
    faults("stalled single store", Disruptive(150_000), disks::stall_a_single_store)
        .only_if(|it| it.members() == 1),
    faults("low disk space", Fixed(100_000), disks::fill)
        .only_if(|it| it.plan.settings.machines() >= 3),
    faults("low disk space with alarms", Fixed(450_000), disks::fill)
        .only_if(|it| it.plan.settings.machines() >= 3 && it.plan.settings.has_alarms()),
    faults("thread stalls", Harmless(250_000), operations::stall_threads),
    // Connections.
    feature("unreliable connections", Fixed(250_000), connections::make_unreliable)
        .only_if(|it| it.members() > 1 && (it.takes_faults || it.is_fault_free())),
    faults("disconnections", Share::ALL, connections::disconnect)
        .only_if(Draft::has_connection_faults),
    faults("silent connections", Fixed(500_000), connections::flood)
        .only_if(Draft::has_connection_faults),
    faults("dead and flapping leaders", Fixed(750_000), failover::kill_and_flap)
        .only_if(Draft::has_connection_faults),
    faults("degraded failover", Fixed(300_000), failover::kill_beside_a_degraded_follower)
        .only_if(|it| it.members() >= 3 && (it.has_connection_faults() || it.changes_membership())),
    // What operators do.
    feature("automatic compaction", Harmless(80_000), operations::compact_automatically),
    feature("corruption check", Harmless(150_000), operations::compare_hashes),
    feature("backups", Harmless(80_000), operations::back_up),
    feature("downgrades", Harmless(80_000), operations::request_downgrades)
        .only_if(|it| it.plan.settings.downgrade_interval == 0),
    feature("v2 keys", Harmless(80_000), operations::use_v2_keys),
    feature("repeated keys", Fixed(150_000), operations::repeat_txn_keys),
    feature("slow ranges", Harmless(150_000), operations::slow_down_ranges),
    feature("range probes", Fixed(750_000), operations::probe_ranges)
        .only_if(|it| it.plan.settings.range_probe_every == 0),
    feature("continuous backup", Fixed(130_000), archive::enable)
        .only_if(|_| cfg!(not(target_family = "wasm"))),
    feature("archive faults", Fixed(750_000), archive::add_faults)
        .only_if(|it| it.plan.settings.continuous_backup),
    // Limits, as far as the scenarios above allow them.
    feature("small buffers", Share::ALL, limits::shrink_buffers),
    feature("small queues", Share::ALL, limits::shrink_queues)
        .only_if(|it| !it.requests_must_succeed()),
    feature("few pending requests", Share::ALL, limits::accept_few_requests)
        .only_if(|it| !it.is_fault_free()),
    feature("short deduplication", Harmless(100_000), limits::remember_few_forwards)
        .only_if(|it| !it.requests_must_succeed()),
    feature("slow catch-up", Share::ALL, limits::hinder_catching_up)
        .only_if(|it| it.profile == Profile::Behind),
    feature("narrow window", Harmless(150_000), limits::narrow_the_window)
        .only_if(limits::can_narrow_the_window),
    feature("small responses", Fixed(500_000), limits::omit_values),
    feature("fewer mechanisms", Fixed(50_000), mechanisms::turn_some_off),
    feature("small packets", Fixed(500_000), limits::shrink_packets)
        .only_if(|it| it.plan.settings.has_peer_streams() && !it.requests_must_succeed()),
];

const fn feature(name: &'static str, share: Share, add: fn(&mut Draft, &mut Draws)) -> Mixed {
    Mixed { name, share, injects_faults: false, applies: |_| true, add }
}

/// A scenario that applies only to plans that take faults.
const fn faults(name: &'static str, share: Share, add: fn(&mut Draft, &mut Draws)) -> Mixed {
    Mixed { injects_faults: true, ..feature(name, share, add) }
}

impl Mixed {
    const fn only_if(self, applies: fn(&Draft) -> bool) -> Self {
        Self { applies, ..self }
    }

    /// Adds the scenario if it applies and the seed selects it. Returns whether it did.
    pub(super) fn try_to_add(&self, draft: &mut Draft) -> bool {
        let seed = draft.plan.settings.seed;
        let share = self.share.at(draft.density);
        let is_added = KeyedRng::new(seed, "share").named(self.name).happens(share)
            && (draft.takes_faults || !self.injects_faults)
            && (self.applies)(draft);
        if is_added {
            (self.add)(draft, &mut Draws::new(seed, self.name));
        }
        is_added
    }
}
