//! The settings of a plan.
//!
//! One entry below declares a field, its keyword, its default and its valid values. The defaults
//! are the server's.

use quorate_core::link::TimeoutScale;
use quorate_core::types::Ticks;

use super::domain::{
    ANY, COUNT, Domain, Drawn, MAX_COUNT, Number, OneOf, POSITIVE, POSITIVE_TIME, Sectors, Switch,
    TICKS, TICKS_OR_NEVER, TIME,
};
use super::ignored::{Checks, Ignored};
use super::words;
use crate::base::engine::Engine;
use crate::base::time::{MILLI, Micros, SECOND, TICK};

/// Describes one field of [`Settings`], for code that treats all of them alike.
pub(crate) struct Setting {
    pub field: &'static str,
    /// Its heading in the reference page.
    #[cfg(test)]
    pub group: &'static str,
    /// Its description and valid values there.
    #[cfg(test)]
    pub reference: (&'static str, fn() -> String),
    pub print: fn(&Settings) -> String,
    pub parse: fn(&mut Settings, &str) -> Result<(), String>,
    pub is_equal: fn(&Settings, &Settings) -> bool,
    pub reset: fn(&mut Settings),
}

impl Setting {
    pub(crate) fn keyword(&self) -> String {
        self.field.replace('_', "-")
    }

    pub(crate) fn line(&self, settings: &Settings) -> String {
        format!("{} {}", self.keyword(), (self.print)(settings))
    }
}

macro_rules! settings {
    ($($heading:literal {
        $($(#[doc = $doc:literal])+ $field:ident: $type:ty = $default:expr, $domain:expr;)+
    })+) => {
        /// Everything in a plan that is neither a fault nor an operation.
        #[derive(Clone, PartialEq, Eq, Debug)]
        pub struct Settings {
            $($($(#[doc = $doc])+ pub $field: $type,)+)+
        }

        impl Settings {
            /// The settings of a plan that names none.
            pub const DEFAULT: Self = Self { $($($field: $default,)+)+ };

            pub(crate) const ALL: &[Setting] = &[$($(Setting {
                field: stringify!($field),
                #[cfg(test)]
                group: $heading,
                #[cfg(test)]
                reference: (concat!($($doc),+), || $domain.describe()),
                print: |settings| $domain.print(settings.$field),
                parse: |settings, word| $domain.parse(word).map(|value| settings.$field = value),
                is_equal: |a, b| a.$field == b.$field,
                reset: |settings| settings.$field = Self::DEFAULT.$field,
            },)+)+];
        }
    };
}

settings! {
    "Cluster" {
        /// Seed of every random decision in the run.
        seed: u64 = 1, ANY;
        /// The engine that runs the plan. With `any`, a replay shows the one on which it fails.
        /// `ENGINE=` takes precedence.
        engine: Option<Engine> = None, OneOf(&[None, Some(Engine::Raw), Some(Engine::Madsim)], |it| it.map_or("any", Engine::name));
        /// Initial members, numbered from 1.
        members: u64 = 3, Number(1..=7);
        /// Further machines that `members N add` can add. At most 9 machines in total.
        spare_machines: u64 = 0, Number(0..=8);
        /// How long faults and operations run. The cluster must then recover.
        duration: Micros = 10 * SECOND, TIME;
        /// The initial members start one after another with empty data directories.
        bootstrap: bool = false, Switch;
        /// Members publish their name and client URLs after each start.
        publish_attributes: bool = true, Switch;
        /// Members report their feature levels, and the leader raises the cluster's.
        feature_levels: bool = true, Switch;
        /// The last N machines, including spare ones, support only feature level 0 until they
        /// restart or the faults end. Needs `feature-levels`.
        base_level_count: u64 = 0, Number(0..=9);
        /// Some restarts roll a member back to feature level 0. Needs `feature-levels`.
        feature_rollbacks: bool = false, Switch;
        /// Also runs the seed's component models and its startup plan.
        small_worlds: bool = false, Switch;
    }
    "Raft" {
        /// Time between heartbeats.
        heartbeat_interval: Micros = 100 * MILLI, TICKS;
        /// Time without a leader after which a member may campaign.
        election_timeout: Micros = SECOND, TICKS.up_to(10);
        /// Longest randomized election timeout; `0s` for just under twice `election-timeout`.
        max_election_timeout: Micros = 0, TICKS_OR_NEVER.up_to(20);
        /// After a timeout, a member checks that it could win before it starts an election. Fast
        /// failover always checks.
        pre_vote: bool = true, Switch;
        /// A leader steps down when a quorum stops responding.
        check_quorum: bool = true, Switch;
        /// Followers campaign early when the leader's port refuses connections. With
        /// `network messages`, no port does.
        fast_failover: bool = true, Switch;
        /// Members report their disk space and fsync latency, and isolate a full or slow disk.
        disk_reports: bool = true, Switch;
        /// Applied entries between Raft log truncations.
        compaction_batch: u64 = 10_000, COUNT;
        /// Applied entries retained for lagging followers.
        trailing_entries: u64 = 5000, COUNT;
        /// Bytes of the Raft log retained for a follower that receives a snapshot.
        catch_up_bytes: u64 = 64 << 20, POSITIVE;
        /// Applied entries that stay in memory after all members have them.
        cached_entries: u64 = 1000, POSITIVE;
        /// Unacknowledged bytes of entries per follower. A follower catches up only if this exceeds
        /// the writes per round trip.
        max_inflight_bytes: u64 = 8 << 20, POSITIVE;
        /// Unacknowledged AppendEntries messages per follower.
        max_inflight_appends: u64 = 256, POSITIVE;
        /// Committed entries queued for the store.
        max_applying_entries: u64 = 8192, POSITIVE;
        /// Unapplied bytes at which a follower stops accepting entries.
        max_unapplied_bytes: u64 = 256 << 20, POSITIVE;
        /// Size of a snapshot chunk.
        snapshot_chunk_bytes: u64 = 256 << 10, COUNT;
        /// Unacknowledged snapshot chunks per follower.
        max_inflight_chunks: u64 = 32, POSITIVE;
        /// Timeouts of a chunk after which the leader abandons the snapshot.
        max_chunk_timeouts: u64 = 20, POSITIVE;
        /// Bytes of peer messages queued for consensus.
        peer_inbox_bytes: u64 = 64 << 20, POSITIVE;
        /// Bytes of client requests that may wait at a member.
        pending_request_bytes: u64 = 512 << 20, Number(1000..=MAX_COUNT);
        /// Pending requests from which proposals are batched; 0 for never.
        batching_threshold: u64 = 32, COUNT;
        /// Forwarded requests per member that the leader remembers, to drop duplicates.
        forward_dedup_window: u64 = 1 << 16, POSITIVE;
    }
    "Storage" {
        /// Size of a WAL segment.
        wal_segment_bytes: u64 = 8 << 20, Sectors;
        /// Time before applied changes are written to the backend.
        backend_batch_interval: Micros = 3 * SECOND, POSITIVE_TIME.up_to(5);
        /// Minimum time between fsyncs of the backend.
        backend_sync_interval: Micros = 3 * SECOND, POSITIVE_TIME.up_to(5);
        /// Changes that one step of a compaction examines.
        compaction_batch_limit: u64 = 1000, POSITIVE;
        /// Pause between those steps.
        compaction_sleep_interval: Micros = 10 * MILLI, POSITIVE_TIME.up_to(1);
        /// Age at which the leader compacts history; `0s` for never.
        auto_compaction_retention: Micros = 0, TICKS_OR_NEVER;
        /// Time between comparisons of the members' hashes; `0s` for never.
        corrupt_check_interval: Micros = 0, TICKS_OR_NEVER;
        /// Backend size that raises the NOSPACE alarm, until the faults end.
        quota_bytes: u64 = 2 << 30, POSITIVE;
        /// Keys that a range reads in one step.
        range_step_keys: u64 = 1000, POSITIVE;
        /// Latest changes whose previous values stay in memory.
        recent_changes: u64 = 10_000, POSITIVE;
        /// Bytes of values that stay in memory.
        value_cache_bytes: Limit = Limit::Fixed(128 << 20), Drawn(COUNT);
        /// Keys that an entry changes before it is suspended.
        apply_step_keys: Limit = Limit::Fixed(1000), Drawn(POSITIVE);
        /// Bytes that a range loads before it responds. It loads the rest as the client reads.
        eager_response_bytes: Limit = Limit::Fixed(128 << 10), Drawn(COUNT);
        /// Bytes of cached values that the response and the events of an entry hold. Their clients
        /// load the others.
        inline_value_bytes: Limit = Limit::Fixed(32 << 10), Drawn(POSITIVE);
        /// Maximum threads that serve the queue of clients' loads.
        load_threads: u64 = 64, POSITIVE;
        /// How long a stalled client delays the removal of compacted values. After a sixth of that,
        /// it loses its response if others wait for memory.
        response_pin_timeout: Micros = 60 * SECOND, POSITIVE_TIME;
        /// Time between checkpoints of remaining TTLs.
        lease_checkpoint_interval: Micros = 300 * SECOND, TICKS;
    }
    "Watches" {
        /// Unread bytes in a stream at which its watchers start to lag.
        watch_queue_bytes: u64 = 2 << 20, Number(4..=MAX_COUNT);
        /// Size at which a watch response takes no further revision.
        watch_response_bytes: u64 = 256 << 10, COUNT;
        /// Size from which a response is fragmented, if the watcher allows it.
        watch_fragment_bytes: u64 = 2 << 20, COUNT;
        /// Changes read from history in one step for unsynced watchers.
        watch_fetch_changes: u64 = 1000, COUNT;
        /// Unsynced watchers served in one step.
        watchers_per_step: u64 = 512, POSITIVE;
        /// Bytes of changes queued for the watch hub.
        watch_backlog_bytes: u64 = 64 << 20, POSITIVE;
        /// Responses after which the watch hub yields.
        watch_responses_per_step: u64 = 2048, POSITIVE;
        /// Time between progress notifications.
        watch_progress_interval: Micros = 600 * SECOND, TICKS;
        /// Events retained for v2 watches.
        v2_history_events: u64 = 1000, POSITIVE;
        /// Bytes of those events.
        v2_history_bytes: u64 = 16 << 20, POSITIVE;
    }
    "Environment" {
        /// What carries messages between members. `streams` are ordered byte streams, like TCP.
        /// `connections` can drop, duplicate and reorder single messages. With `messages`, members
        /// also need no connection.
        network: NetworkModel = NetworkModel::Streams, OneOf(NetworkModel::ALL, NetworkModel::word);
        /// Minimum one-way latency between members.
        latency: Micros = MILLI, TIME;
        /// Maximum additional latency.
        jitter: Micros = 0, TIME;
        /// Bytes per second on each link; 0 for no limit.
        bandwidth: u64 = 0, COUNT;
        /// Another TCP upload starts on each link in the first third of the run, and fills a router
        /// queue of this length; `0s` for none. Needs `bandwidth` and `network streams`.
        upload_queue: Micros = 0, TIME.up_to(5);
        /// How long the jitter of a link keeps one value; `0s` for a new one in each frame. Needs
        /// `network streams`.
        jitter_period: Micros = 0, TIME;
        /// Size of a stream's packets, and of the smallest fragment. Needs `network streams`.
        packet_bytes: u64 = 1024, Number(64..=1 << 14);
        /// Member that can dial its peers, but cannot be dialed; 0 for none. Not with
        /// `network messages`.
        undialable_member: u64 = 0, Number(0..=7);
        /// Unreachable peer URLs of each member, before the working one. Not with
        /// `network messages`.
        dead_peer_urls: u64 = 0, Number(0..=8);
        /// Time before a thread handles its input.
        scheduling_delay: Micros = 10, TIME;
        /// Minimum time of a file operation.
        disk_write_latency: Micros = 100, TIME;
        /// Minimum time of an fsync. One in 50 takes ten times as long.
        fsync_latency: Micros = MILLI, TIME;
    }
    "Background faults" {
        /// Delayed steps of threads, per million.
        thread_stall_rate: u64 = 0, Number(0..=1_000_000);
        /// Time that each step of the watch hub takes.
        watch_hub_delay: Micros = 0, TIME.up_to(1);
        /// Time between two steps of a request.
        range_step_delay: Micros = 0, TIME.up_to(1);
        /// Some backend reads and apply steps are slow.
        slow_loads: bool = false, Switch;
        /// Maximum time between two steps of an entry or of a snapshot chunk.
        apply_step_delay: Micros = 0, TIME.up_to(1);
        /// One in N loads fails or reads a corrupted record, except in the last second; 0 for none.
        /// A member that exits is restarted. The playground injects only failures.
        /// Hashes meet corrupted records more often.
        read_error_every: u64 = 0, COUNT;
        /// Some processes accept only a few pending requests.
        small_request_queues: bool = false, Switch;
        /// With some seeds, disks are nearly full at times, if `quota-bytes` is lowered.
        nearly_full_disks: bool = false, Switch;
        /// Bytes that `low-disk-space` leaves free, always on the WAL's disk; 0 for half of the
        /// reserve, on either disk.
        low_wal_space_bytes: u64 = 0, Number(0..=32 << 20);
        /// `cut drops` also resets connections and refuses new ones. Not with
        /// `network messages`.
        rejecting_firewalls: bool = false, Switch;
        /// One in N snapshot chunks is corrupted by its sender; 0 for none.
        corrupt_chunk_every: u64 = 0, COUNT;
        /// The leader's responses to a process also reach that member's next process.
        late_responses: bool = false, Switch;
    }
    "Clients" {
        /// Clients, numbered from 0. Client C first connects to member C + 1, wrapping around.
        clients: u64 = 3, Number(1..=32);
        /// Time that a client waits for a response.
        client_timeout: Micros = 5 * SECOND, POSITIVE_TIME;
        /// A client moves to the next member after an error.
        client_failover: bool = true, Switch;
        /// Time that a client takes to read from a keep-alive stream; `0s` renews with single
        /// requests.
        keep_alive_read_delay: Micros = 0, TIME.up_to(5);
        /// One in N operations is accompanied by a range whose client reads slowly or never; 0 for
        /// none. Response memory, which watch streams share, is then only 2 KiB.
        slow_read_every: u64 = 0, COUNT;
        /// One in N watch streams requires a leader; 0 for none.
        require_leader_every: u64 = 0, COUNT;
        /// Allows the operations on users and roles. `log-in` authenticates client C as `uC`.
        auth: bool = false, Switch;
        /// Each new token is used at once on all other members.
        token_probes: bool = false, Switch;
        /// Clients retry a change of users or roles until they get a response.
        retry_auth_changes: bool = false, Switch;
        /// With some seeds, values share a long prefix.
        common_value_prefixes: bool = false, Switch;
        /// Any range of a read-only transaction may be its only linearizable one.
        mixed_read_txns: bool = false, Switch;
        /// Some transactions put and delete the same key.
        repeated_txn_keys: bool = false, Switch;
        /// Further clients that take locks.
        lock_clients: u64 = 0, Number(0..=32);
        /// Lock holders write without checking their fencing token.
        unfenced_writes: bool = false, Switch;
        /// Lock clients request locks that they already hold or wait for.
        repeated_lock_requests: bool = false, Switch;
        /// Further clients that observe those locks as elections.
        election_observers: u64 = 0, Number(0..=32);
    }
    "Operators" {
        /// Health checks, status and hash requests accompany the clients' operations.
        background_requests: bool = false, Switch;
        /// Operators send requests that must be rejected.
        invalid_requests: bool = false, Switch;
        /// One in N operations is accompanied by a range with random options; 0 for none.
        /// Needs `background-requests`.
        range_probe_every: u64 = 0, COUNT;
        /// Operators use the v2 keys API. Needs `background-requests`.
        v2_requests: bool = false, Switch;
        /// Operators raise alarms. Needs `invalid-requests`.
        manual_alarms: bool = false, Switch;
        /// Operators read from learners that have not caught up.
        learner_reads: bool = false, Switch;
        /// Members are backed up continually, and each backup is restored and checked.
        backups: bool = false, Switch;
        /// Members archive to an unreliable object store, from which revisions are restored and
        /// checked. Not available in the playground.
        continuous_backup: bool = false, Switch;
        /// With `continuous-backup`: objects are lost or corrupted, uploads hang or crawl, outages
        /// are long, disks fill up, and copies of data directories archive too.
        archive_faults: bool = false, Switch;
        /// With some seeds, automatic compaction retains a number of revisions instead of a time.
        revision_retention: bool = false, Switch;
        /// Members run mixed etcd versions, and an operator requests a downgrade this often; `0s`
        /// for never.
        downgrade_interval: Micros = 0, TIME;
        /// Some requests of `downgrade-interval` are sent twice.
        duplicate_downgrades: bool = false, Switch;
    }
    "Further checks" {
        /// Skips these checks and the small worlds, so that a run continues to the damage that the
        /// rule prevents. `IGNORE=` sets it.
        ignore: Ignored = Ignored::NONE, Checks;
        /// After `duration`, the faults end and the cluster must recover. Without this check, the run
        /// ends there.
        recovery_check: bool = true, Switch;
        /// Once there is a leader, every valid request must succeed.
        /// Only for plans without faults.
        require_success: bool = false, Switch;
        /// With one bad disk or only slow readers, small requests to the other members must succeed
        /// after ten election timeouts.
        isolation_check: bool = false, Switch;
        /// Bulk data causes no election, delays no lease renewal, is not sent twice, and restarts no
        /// snapshot. Faults may affect only one member, which must start too late to lead.
        slow_link_check: bool = false, Switch;
        /// Once there is a leader, no put may time out, whatever else uses the links. Needs
        /// `slow-link-check`, and a plan without faults.
        fair_share_check: bool = false, Switch;
        /// `ctl status` must name the one lasting fault or slow link within ten election timeouts,
        /// and blame nothing else. A member with a hung disk must release its watchers.
        diagnosis_check: bool = false, Switch;
        /// After the faults, a partitioned follower must catch up while clients write.
        catchup_check: bool = false, Switch;
        /// TTL in seconds of a lease that must expire after the faults, while the leader keeps
        /// changing; 0 for none.
        expiry_check_ttl: u64 = 0, Number(0..=12);
        /// After the faults, clients of the other members must not notice a partitioned follower,
        /// leadership transfers, and then the named event.
        availability_check: AvailabilityCheck = AvailabilityCheck::Off, OneOf(AvailabilityCheck::ALL, AvailabilityCheck::word);
    }
}

/// A limit that may differ between processes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Limit {
    /// All processes use this value.
    Fixed(u64),
    /// Each process draws its own value, usually a tiny one.
    Random,
}

words! {
    /// What carries messages between members.
    pub NetworkModel {
        /// Each connection is an ordered byte stream with slow start, which stalls instead of
        /// dropping a message. Members send bulk data in fragments, as the server does.
        Streams = "streams",
        /// Members dial each other, but single messages can be dropped, duplicated and reordered.
        Connections = "connections",
        /// Like `Connections`, but all links are always connected.
        Messages = "messages",
    }
}

words! {
    /// The last event of the availability check (`invariants/liveness/disturbance.rs`).
    pub AvailabilityCheck {
        /// The check does not run.
        Off = "off",
        /// Nothing follows the leadership transfers.
        Transfer = "transfer",
        /// The leader loses power.
        LeaderPowerLoss = "leader-power-loss",
        /// Messages to the leader are dropped briefly.
        LostForwards = "lost-forwards",
        /// The target of a transfer cannot send.
        MuteTransferee = "mute-transferee",
        /// Like `LostForwards`, with reads and lease requests among the writes.
        LostMixedForwards = "lost-mixed-forwards",
    }
}

impl Default for Settings {
    fn default() -> Self {
        Self::DEFAULT
    }
}

impl Settings {
    /// The number of machines. Those of the initial members come first.
    #[must_use]
    pub const fn machines(&self) -> usize {
        self.members.saturating_add(self.spare_machines) as usize
    }

    /// Whether members dial each other.
    #[must_use]
    pub fn has_peer_connections(&self) -> bool {
        self.network != NetworkModel::Messages
    }

    /// Whether each connection is an ordered byte stream.
    #[must_use]
    pub fn has_peer_streams(&self) -> bool {
        self.network == NetworkModel::Streams
    }

    /// Whether an alarm can be raised. No run stores enough to reach the default quota.
    pub(crate) const fn has_alarms(&self) -> bool {
        self.manual_alarms || self.quota_bytes != Self::DEFAULT.quota_bytes
    }

    /// A bound on the randomized election timeouts.
    pub(crate) fn longest_election_timeout(&self) -> Micros {
        match self.max_election_timeout {
            0 => 2 * (self.election_timeout / TICK).max(1) * TICK,
            max => max,
        }
    }

    /// How the election timeout lengthens the waits for a peer.
    pub(crate) fn timeout_scale(&self) -> TimeoutScale {
        TimeoutScale::new(Ticks(self.election_timeout / TICK))
    }

    pub(crate) fn has_availability_check(&self) -> bool {
        self.availability_check != AvailabilityCheck::Off
    }

    /// Gives each process tiny limits of its own, and slow backend reads.
    pub(crate) fn use_tiny_caches(&mut self) {
        self.slow_loads = !self.require_success;
        (self.value_cache_bytes, self.apply_step_keys) = (Limit::Random, Limit::Random);
        (self.eager_response_bytes, self.inline_value_bytes) = (Limit::Random, Limit::Random);
    }

    /// The settings whose values differ from those of `other`.
    pub(crate) fn differences(&self, other: &Self) -> Vec<&'static Setting> {
        Self::ALL.iter().filter(|setting| !(setting.is_equal)(self, other)).collect()
    }
}
