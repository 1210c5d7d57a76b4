//! The kind of weakness that a mixed plan looks for, and the sizes and timings that suit it.

use super::Density;
use super::draws::Draws;
use crate::base::time::{MILLI, SECOND};
use crate::plan::Settings;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Profile {
    /// Any subset of faults, of any strength.
    Swarm,
    /// Power losses during disk writes, and large values.
    Durable,
    /// Leaders that crash or are partitioned right after an append.
    Leaders,
    /// Reads at leaders that are partitioned or paused, or have slow clocks.
    Stale,
    /// The schedule of Figure 8 of the Raft paper, repeatedly.
    FigureEight,
    /// Many concurrent clients, so that requests are batched.
    Rush,
    /// Long outages, short logs, and crashes while a snapshot is sent, persisted or installed.
    Behind,
    /// Leases that are renewed, revoked and granted again, while entries are applied late.
    Leases,
    /// Long partitions, and clients that wait until their member responds.
    Patient,
}

impl Profile {
    /// Each profile's percentage of mixed plans, and of the busy ones. Leases and snapshots have
    /// the most failure modes, so they get the most busy plans.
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

    pub(super) fn draw(draws: &mut Draws, density: Density) -> Self {
        let roll = draws.below(100);
        let mut end = 0;
        for (profile, of_mixed, of_busy) in Self::SHARES {
            end += density.if_busy(of_busy, of_mixed);
            if roll < end {
                return profile;
            }
        }
        unreachable!("the shares add up to a hundred")
    }

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Swarm => "swarm",
            Self::Durable => "durability",
            Self::Leaders => "failing leaders",
            Self::Stale => "stale reads",
            Self::FigureEight => "figure 8",
            Self::Rush => "many clients",
            Self::Behind => "lagging followers",
            Self::Leases => "leases",
            Self::Patient => "patient clients",
        }
    }

    /// Client operations per second, of all clients together.
    pub(super) fn rate(self, density: Density) -> u64 {
        match self {
            Self::Swarm
            | Self::Durable
            | Self::Leaders
            | Self::Stale
            | Self::Behind
            | Self::FigureEight => density.if_busy(50, 20),
            Self::Leases => 100,
            Self::Rush => 250,
            Self::Patient => 10,
        }
    }

    /// Draws the cluster, its clients and its timings, and limits that a short run reaches.
    pub(super) fn settings(self, draws: &mut Draws) -> Settings {
        let heartbeat = if self == Self::FigureEight { 20 } else { draws.pick(&[20, 30, 50]) };
        let latency = draws.short_span(100, 3 * MILLI);
        let mut settings = Settings {
            members: self.members(draws),
            small_worlds: true,
            heartbeat_interval: heartbeat * MILLI,
            election_timeout: heartbeat * MILLI * draws.between(6, 10),
            latency,
            jitter: draws.short_span(0, 2 * latency),
            scheduling_delay: draws.short_span(10, 100),
            disk_write_latency: draws.short_span(20, 200),
            fsync_latency: draws.short_span(100, 4 * MILLI),
            wal_segment_bytes: draws.pick(&[4, 8, 16, 64]) << 10,
            backend_batch_interval: draws.millis(5, 100),
            compaction_batch_limit: draws.pick(&[1, 3, 10, 1000]),
            compaction_sleep_interval: draws.pick(&[1, 5, 10]) * MILLI,
            range_step_keys: draws.pick(&[1, 2, 5, 100]),
            lease_checkpoint_interval: draws.pick(&[1, 2, 300]) * SECOND,
            watch_queue_bytes: draws.pick(&[200, 1000, 10_000]),
            watch_response_bytes: draws.pick(&[1, 300, 4000]),
            watch_fragment_bytes: draws.pick(&[100, 400, 4000]),
            watch_fetch_changes: draws.pick(&[1, 3, 20]),
            watchers_per_step: draws.pick(&[1, 3, 100]),
            watch_progress_interval: draws.ticks(100 * MILLI, SECOND),
            client_failover: self != Self::Stale && draws.chance(60),
            ..Settings::DEFAULT
        };
        self.draw_clients(&mut settings, draws);
        self.draw_log(&mut settings, draws);
        settings
    }

    fn members(self, draws: &mut Draws) -> u64 {
        match self {
            Self::Swarm => draws.pick(&[1, 3, 3, 3, 3, 5, 5]),
            Self::Durable => draws.pick(&[1, 1, 3, 3, 3, 5]),
            Self::Leaders => draws.pick(&[3, 3, 5, 5, 5]),
            Self::Stale | Self::Rush | Self::Patient | Self::Behind | Self::Leases => {
                draws.pick(&[3, 3, 3, 5])
            }
            Self::FigureEight => 3,
        }
    }

    fn draw_clients(self, settings: &mut Settings, draws: &mut Draws) {
        let (clients, timeout_millis, seconds) = match self {
            Self::Swarm | Self::Durable | Self::Leaders | Self::Stale | Self::Behind => {
                (3..=8, 300..=2000, 6..=10)
            }
            Self::FigureEight => (3..=8, 300..=1000, 10..=10),
            // With a short timeout, abandoned requests are still in progress when clients send the
            // next.
            Self::Leases => (5..=10, 40..=400, 4..=6),
            Self::Rush => (10..=24, 300..=1000, 2..=3),
            Self::Patient => (3..=8, 6000..=9000, 8..=12),
        };
        settings.clients = draws.between(*clients.start(), *clients.end());
        settings.client_timeout = draws.millis(*timeout_millis.start(), *timeout_millis.end());
        settings.duration = draws.between(*seconds.start(), *seconds.end()) * SECOND;
    }

    fn draw_log(self, settings: &mut Settings, draws: &mut Draws) {
        if self == Self::Behind {
            settings.compaction_batch = draws.pick(&[4, 8]);
            settings.trailing_entries = draws.pick(&[0, 2, 4]);
            settings.snapshot_chunk_bytes = draws.pick(&[1, 50, 300]);
            settings.backend_sync_interval = 100 * MILLI;
        } else {
            settings.compaction_batch = draws.pick(&[8, 32, 128, 1000]);
            settings.trailing_entries = draws.pick(&[0, 8, 32, 1000]);
            settings.snapshot_chunk_bytes = draws.pick(&[200, 1000, 100_000]);
            settings.backend_sync_interval = draws.millis(100, 1000);
        }
    }
}
