//! Generates a plan from a seed. Each run omits most kinds of faults (swarm testing).
//!
//! ```text
//!   seed --> profile --> settings, faults, operations
//!
//!   Swarm         any subset of faults, of any strength
//!   Durable       power losses during disk writes, large values
//!   Leaders       leaders that crash or are partitioned right after an append
//!   Stale         reads at leaders that are partitioned or paused, or have slow clocks
//!   Rush          many concurrent clients, so that requests are batched; sometimes with
//!                 duplicated messages and frequent leader changes
//!   FigureEight   the schedule of Figure 8 of the Raft paper, repeatedly
//!   Behind        long outages, short logs, crashes while a snapshot is sent, persisted or
//!                 installed
//!   Leases        leases renewed, revoked and granted again, while entries are applied late
//!   Patient       long partitions, and clients that wait until their member responds
//! ```
//! Crashes at random times do not find a missing fsync, and a leader that is never deposed serves
//! no stale read. So many faults are triggered by a step of the protocol, and some profiles target
//! known weaknesses of real systems. Omitting whole kinds of faults finds more bugs than including
//! a little of each.
//!
//! Most scenarios in the submodules use their own random stream (a `KeyedRng`), so that adding one does
//! not change the rest of a seed's plan.
//!
//! No plan has these scenarios:
//! - Old copies without peer evidence; a running copy of a stopped or partitioned member. Not
//!   reliably detected.
//! - Emptying a quorum of several initial members, or any before all have voted. Indistinguishable
//!   from bootstrap.
//! - Data loss or membership changes during bootstrap. Progress is not guaranteed.
//! - WAL corruption on a majority. Loses acknowledged writes; WAL and server tests cover recovery.
//! - Backend loss, version changes or v2 keys beside 0.1.0. That release supports none.
//! - A crash while restoring or deleting a rejected directory. Simulated disks have no nested
//!   directories.

mod availability;
mod backend_replacement;
mod bad_disks;
mod bootstrap_crashes;
mod busy_links;
mod catch_up;
mod concurrent_changes;
mod connections;
mod continuous_backup;
mod degraded_failover;
mod density;
mod diagnosis;
mod directories;
mod extensions;
mod failover;
mod faults;
mod figure_eight;
mod interrupted_installs;
mod known_to_removed;
mod late_compaction;
mod late_heartbeat_responses;
mod late_responses;
mod lease;
mod lifecycle;
mod locks;
mod long_links;
mod long_stalls;
mod lost_backends;
mod lost_quorum_backends;
mod lost_renewals;
mod many_keys;
mod many_watches;
mod mechanisms;
mod membership;
mod mixed_levels;
mod needed_members;
mod operations;
mod ops;
mod overlaps;
mod power_loss_after_start;
mod preallocator;
mod regrant;
mod removed_learners;
mod removed_segments;
mod repeated_forwards;
mod replacements;
mod require_leader;
mod second_snapshot;
mod short_logs;
mod slow_consumers;
mod slow_leaders;
mod slow_links;
mod stalled_clients;
mod thin_links;
mod txn;
mod users;
mod wal_corrupted_twice;
mod wal_corruption;
mod watch;

use quorate_core::random::Random;

pub use self::catch_up::min_window;
use crate::base::bug::Bug;
use crate::base::keyed_rng::KeyedRng;
use crate::base::time::{MILLI, Micros, SECOND, TICK};
use crate::plan::{Fault, Plan, Settings};
pub(crate) use density::Density;

/// The number of runs per million that use the default heartbeat interval and election timeout.
const DEFAULT_TIMING_PPM: u32 = 40_000;
/// The TTL, in seconds, of a lease that must expire despite several leader changes.
const LONG_LEASE_TTL: u64 = 12;
/// The granularity of short durations.
const STEP: Micros = 10;

/// Which kind of weakness a run looks for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Profile {
    Swarm,
    Durable,
    Leaders,
    Stale,
    FigureEight,
    Rush,
    Behind,
    Leases,
    Patient,
}

impl Profile {
    /// Each profile's percentage of ordinary seeds and of busy plans. Leases and snapshots have the
    /// most failure modes, so they get the most busy plans.
    const SHARES: [(Self, u64, u64); 9] = [
        (Self::Swarm, 28, 10),
        (Self::Leases, 7, 17),
        (Self::Behind, 8, 25),
        (Self::Durable, 17, 8),
        (Self::Leaders, 13, 8),
        (Self::Stale, 14, 8),
        (Self::FigureEight, 4, 8),
        (Self::Rush, 4, 8),
        (Self::Patient, 5, 8),
    ];

    fn draw(random: &mut Random, density: Density) -> Self {
        let (roll, mut below) = (random.below(100), 0);
        let drawn = Self::SHARES.into_iter().find(|(_, of_seeds, of_busy)| {
            below += density.if_busy(of_busy, of_seeds);
            roll < below
        });
        drawn.expect("the shares add up to a hundred").0
    }
}

/// A plan under construction.
struct PlanBuilder {
    density: Density,
    random: Random,
    profile: Profile,
    settings: Settings,
    faults: Vec<Fault>,
    has_connection_faults: bool,
}

/// Which plans seeds generate.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Generator {
    /// Everything that the simulator models.
    Current,
    /// The plans of release 0.3.0, which format 2 can express.
    Format2,
    /// The plans of release 0.4.0, most of which turn off some of the server's mechanisms.
    V0_4,
    /// The plans of release 0.5.0, whose links carry no other traffic.
    V0_5,
}

impl Generator {
    /// Returns the plan of a seed, for a run with this planted bug.
    #[must_use]
    pub fn plan(self, seed: u64, planted: Option<Bug>) -> Plan {
        self.with_density(seed, Density::of_seed(seed), planted)
    }

    pub(crate) fn with_density(self, seed: u64, density: Density, planted: Option<Bug>) -> Plan {
        let has_server_mechanisms = matches!(self, Self::Current | Self::V0_5);
        let base = if has_server_mechanisms {
            mechanisms::base(seed)
        } else {
            Settings { seed, ..Settings::DEFAULT }
        };
        let mut builder = PlanBuilder::new(base, density);
        let mut plan = draw(&mut builder);
        if let Some(bug) = planted {
            plan = plan.with_lock_clients_for(bug);
        }
        // Earlier releases search for most bugs with simpler plans.
        if has_server_mechanisms || planted.is_none_or(Bug::needs_worlds) {
            plan = plan.with_variations();
            if builder.has_connection_faults {
                plan = plan.with_fast_failover();
            }
            if self != Self::Format2 {
                plan = plan.with_extensions(density, builder.has_connection_faults);
            }
        }
        if has_server_mechanisms {
            plan = plan.with_extensions_of_0_5(density);
        }
        if self == Self::Current {
            plan = plan.with_busy_links(density);
        }
        if self != Self::Format2 {
            plan.prune();
        }
        plan
    }
}

impl Plan {
    /// Generates the plan of a seed.
    #[must_use]
    pub fn draw(seed: u64) -> Self {
        Generator::Current.plan(seed, None)
    }

    /// Generates a plan with many rare features, as one seed in eight does.
    #[must_use]
    pub fn dense(seed: u64) -> Self {
        Generator::Current.with_density(seed, Density::Dense, None)
    }

    /// Generates a long plan with many requests and few concurrent faults, as guided search does.
    #[must_use]
    pub fn busy(seed: u64) -> Self {
        Generator::Current.with_density(seed, Density::Busy, None)
    }
}

/// Generates the base plan of a seed.
fn draw(draw: &mut PlanBuilder) -> Plan {
    draw.settings();
    if let Some(plan) = draw.slow_links().or_else(|| draw.long_links()) {
        return plan;
    }
    draw.faults();
    let mut ops = draw.ops();
    draw.catch_up();
    draw.slow_preallocator();
    if draw.profile == Profile::Rush && draw.chance(50) {
        draw.repeat_messages(&mut ops);
    }
    draw.late_compaction(&mut ops);
    draw.regrant(&mut ops);
    slow_consumers::draw(&mut draw.settings);
    draw.connections();
    draw.directories();
    draw.bootstrap_crashes();
    draw.lost_backends();
    draw.lifecycle();
    draw.crash_during_replacement();
    draw.many_keys(&mut ops);
    draw.users(&mut ops);
    draw.operations();
    draw.membership();
    draw.concurrent_changes();
    draw.late_heartbeat_responses();
    draw.wal_corruption();
    draw.power_loss_after_start();
    draw.short_logs();
    draw.removed_segments(&mut ops);
    draw.many_watches(&mut ops);
    draw.removed_learners();
    draw.wal_corrupted_twice();
    draw.late_responses();
    draw.lost_renewals();
    draw.known_to_removed(&mut ops);
    draw.needed_member();
    draw.stalled_store();
    draw.slow_last_chunk();
    draw.availability();
    draw.require_leader();
    draw.widen_window();
    let (settings, faults) = (draw.settings.clone(), std::mem::take(&mut draw.faults));
    Plan { settings, faults, ops, ..Plan::default() }.with_drawn_lock_clients()
}

/// Rounds milliseconds down to the resolution of the core.
const fn whole_ticks(millis: u64) -> Micros {
    millis * MILLI / TICK * TICK
}

impl PlanBuilder {
    fn new(settings: Settings, density: Density) -> Self {
        let mut random = Random::new(settings.seed);
        let (profile, faults) = (Profile::draw(&mut random, density), Vec::new());
        Self { density, random, profile, settings, faults, has_connection_faults: false }
    }

    fn settings(&mut self) {
        let members = match self.profile {
            Profile::Swarm => self.pick(&[1, 3, 3, 3, 3, 5, 5]),
            Profile::Durable => self.pick(&[1, 1, 3, 3, 3, 5]),
            Profile::Leaders => self.pick(&[3, 3, 5, 5, 5]),
            Profile::Stale
            | Profile::Rush
            | Profile::Patient
            | Profile::Behind
            | Profile::Leases => self.pick(&[3, 3, 3, 5]),
            Profile::FigureEight => 3,
        };
        let (clients, timeout, duration) = match self.profile {
            Profile::Swarm
            | Profile::Durable
            | Profile::Leaders
            | Profile::Stale
            | Profile::Behind => (self.between(3, 8), self.between(300, 2000), self.between(6, 10)),
            Profile::FigureEight => (self.between(3, 8), self.between(300, 1000), 10),
            // With a short timeout, abandoned requests are still in progress when clients send the
            // next.
            Profile::Leases => (self.between(5, 10), self.between(40, 400), self.between(4, 6)),
            Profile::Rush => (self.between(10, 24), self.between(300, 1000), self.between(2, 3)),
            Profile::Patient => (self.between(3, 8), self.between(6000, 9000), self.between(8, 12)),
        };
        let figure_eight = self.profile == Profile::FigureEight;
        let is_lagging = self.profile == Profile::Behind;
        let heartbeat = if figure_eight { 20 } else { self.pick(&[20, 30, 50]) } * MILLI;
        let latency = self.short_span(100, 3 * MILLI);
        let seed = self.settings.seed;
        let checkpoint = self.pick(&[1, 2, 300]) * SECOND;
        self.settings = Settings {
            seed,
            members,
            duration: duration * self.density.if_busy(2, 1) * SECOND,
            heartbeat_interval: heartbeat,
            election_timeout: heartbeat * self.between(6, 10),
            latency,
            jitter: self.short_span(0, 2 * latency),
            scheduling_delay: self.short_span(10, 100),
            disk_write_latency: self.short_span(20, 200),
            fsync_latency: self.short_span(100, 4 * MILLI),
            wal_segment_bytes: self.pick(&[4, 8, 16, 64]) << 10,
            compaction_batch: if is_lagging {
                self.pick(&[4, 8])
            } else {
                self.pick(&[8, 32, 128, 1000])
            },
            trailing_entries: if is_lagging {
                self.pick(&[0, 2, 4])
            } else {
                self.pick(&[0, 8, 32, 1000])
            },
            snapshot_chunk_bytes: if is_lagging {
                self.pick(&[1, 50, 300])
            } else {
                self.pick(&[200, 1000, 100_000])
            },
            backend_batch_interval: self.between(5, 100) * MILLI,
            backend_sync_interval: if is_lagging { 100 } else { self.between(100, 1000) } * MILLI,
            compaction_batch_limit: self.pick(&[1, 3, 10, 1000]),
            compaction_sleep_interval: self.pick(&[1, 5, 10]) * MILLI,
            range_step_keys: self.pick(&[1, 2, 5, 100]),
            lease_checkpoint_interval: checkpoint,
            expiry_check_ttl: if checkpoint == SECOND && self.chance(15) {
                LONG_LEASE_TTL
            } else {
                0
            },
            watch_queue_bytes: self.pick(&[200, 1000, 10_000]),
            watch_response_bytes: self.pick(&[1, 300, 4000]),
            watch_fragment_bytes: self.pick(&[100, 400, 4000]),
            watch_fetch_changes: self.pick(&[1, 3, 20]),
            watchers_per_step: self.pick(&[1, 3, 100]),
            watch_progress_interval: whole_ticks(self.between(100, 1000)),
            clients,
            client_timeout: timeout * MILLI,
            client_failover: self.profile != Profile::Stale && self.chance(60),
            small_worlds: true,
            background_requests: true,
            small_request_queues: true,
            ..self.settings
        };
        if !figure_eight && KeyedRng::new(seed, "default times").happens(DEFAULT_TIMING_PPM) {
            (self.settings.heartbeat_interval, self.settings.election_timeout) =
                (100 * MILLI, SECOND);
        }
    }

    /// Client operations per second, of all clients together.
    fn rate(&self) -> u64 {
        match self.profile {
            Profile::Swarm
            | Profile::Durable
            | Profile::Leaders
            | Profile::Stale
            | Profile::Behind
            | Profile::FigureEight => self.density.if_busy(50, 20),
            Profile::Leases => 100,
            Profile::Rush => 250,
            Profile::Patient => 10,
        }
    }

    /// Returns a random duration in whole milliseconds, which keeps plans readable.
    fn span(&mut self, low: Micros, high: Micros) -> Micros {
        self.between(low / MILLI, high / MILLI) * MILLI
    }

    /// Returns a random short duration, in steps of 10 microseconds.
    fn short_span(&mut self, low: Micros, high: Micros) -> Micros {
        self.between(low / STEP, high / STEP) * STEP
    }

    /// Returns a random number in `low..=high`.
    fn between(&mut self, low: u64, high: u64) -> u64 {
        low + self.random.below(high.saturating_sub(low) + 1)
    }

    fn pick<T: Clone>(&mut self, all: &[T]) -> T {
        all[self.random.below(all.len() as u64) as usize].clone()
    }

    fn chance(&mut self, percent: u64) -> bool {
        self.random.below(100) < percent
    }
}
