//! The settings of formats 1 and 2, in which every setting is a number. This list is frozen.

use std::fmt;

use super::{Read, Words};
use crate::base::time::{Span, TICK};
use crate::plan::{AvailabilityCheck, Setting, Settings};

/// The flag in `oddities` that enables tiny value caches. The lower bits are a level.
pub(crate) const VALUE_CACHES: u64 = 4;

macro_rules! numbers {
    (@print Number $value:expr) => { $value };
    (@print Span $value:expr) => { Span($value) };
    (@read Number $words:ident) => { $words.number() };
    (@read Span $words:ident) => { $words.span() };
    (@decode Plain $new:ident $value:expr) => { $value };
    (@decode Flag $new:ident $value:expr) => { $value > 0 };
    // For a limit, 0 selects the server's value.
    (@decode Limit $new:ident $value:expr) => {
        if $value == 0 { Settings::DEFAULT.$new } else { $value }
    };
    (@encode Plain $new:ident $value:expr) => { $value };
    (@encode Flag $new:ident $value:expr) => { u64::from($value) };
    (@encode Limit $new:ident $value:expr) => {
        if $value == Settings::DEFAULT.$new { 0 } else { $value }
    };
    ($($field:ident $keyword:literal $unit:ident $(=> $coding:ident($new:ident))?,)+) => {
        /// The settings of a plan in format 2. `quorate-sim plan --format 3` converts them.
        #[derive(Clone, PartialEq, Eq, Debug, Default)]
        pub(crate) struct Numbers {
            $(#[doc = concat!("The line `", $keyword, "`.")] pub $field: u64,)+
        }

        impl Numbers {
            /// Each keyword, and the field of [`Settings`] that replaces it, if one alone does.
            pub(super) const KEYWORDS: &[(&str, &str)] =
                &[$(($keyword, concat!($(stringify!($new))?)),)+];

            pub(super) fn read(&mut self, keyword: &str, words: &mut Words<'_>) -> Read<()> {
                match keyword {
                    $($keyword => self.$field = numbers!(@read $unit words)?,)+
                    _ => return Err("unknown setting in format 2".to_owned()),
                }
                Ok(())
            }

            pub(super) fn write(&self, out: &mut dyn fmt::Write) -> fmt::Result {
                $(writeln!(out, "{} {}", $keyword, numbers!(@print $unit self.$field))?;)+
                Ok(())
            }

            /// The keywords whose values the run rounds or limits, with the values that it uses.
            pub(super) fn adjusted(&self) -> Vec<(&'static str, String)> {
                let Ok(used) = Self::encode(&self.decode()) else { return Vec::new() };
                let mut adjusted = Vec::new();
                $(if self.$field != used.$field && self.$field > 0 && used.$field > 0 {
                    adjusted.push(($keyword, numbers!(@print $unit used.$field).to_string()));
                })+
                adjusted
            }

            fn decode_renamed(&self) -> Settings {
                Settings {
                    $($($new: numbers!(@decode $coding $new self.$field),)?)+
                    ..Settings::DEFAULT
                }
            }

            fn encode_renamed(settings: &Settings) -> Self {
                Self {
                    $($($field: numbers!(@encode $coding $new settings.$new),)?)+
                    ..Self::default()
                }
            }
        }
    };
}

numbers! {
    seed "seed" Number => Plain(seed),
    members "members" Number => Plain(members),
    duration "duration" Span => Plain(duration),
    heartbeat "heartbeat" Span => Plain(heartbeat_interval),
    election "election" Span => Plain(election_timeout),
    latency "latency" Span => Plain(latency),
    jitter "jitter" Span => Plain(jitter),
    service "service" Span => Plain(scheduling_delay),
    disk_write "disk-write" Span => Plain(disk_write_latency),
    disk_sync "disk-sync" Span => Plain(fsync_latency),
    segment "segment" Number => Plain(wal_segment_bytes),
    discard "discard" Number => Plain(compaction_batch),
    tail "tail" Number => Plain(trailing_entries),
    loaded "loaded" Number => Limit(cached_entries),
    window "window" Number => Limit(max_inflight_bytes),
    in_flight "in-flight" Number => Limit(max_inflight_appends),
    repeats "snapshot-repeats" Number => Limit(max_chunk_timeouts),
    applying "applying" Number => Limit(max_applying_entries),
    retention "arrears" Number => Limit(catch_up_bytes),
    part "part" Number => Plain(snapshot_chunk_bytes),
    store_every "store-every" Span => Plain(backend_batch_interval),
    store_sync "store-sync" Span => Plain(backend_sync_interval),
    sweep "sweep" Number => Plain(compaction_batch_limit),
    sweep_pause "sweep-pause" Span => Plain(compaction_sleep_interval),
    page "page" Number => Plain(range_step_keys),
    checkpoint "lease-checkpoint" Span => Plain(lease_checkpoint_interval),
    long_lease "long-lease" Number => Plain(expiry_check_ttl),
    watch_queue "watch-queue" Number => Plain(watch_queue_bytes),
    watch_message "watch-message" Number => Plain(watch_response_bytes),
    watch_fragment "watch-fragment" Number => Plain(watch_fragment_bytes),
    watch_fetch "watch-fetch" Number => Plain(watch_fetch_changes),
    watch_cohort "watch-cohort" Number => Plain(watchers_per_step),
    watch_backlog "watch-backlog" Number => Limit(watch_backlog_bytes),
    hub_turn "hub-turn" Span => Plain(watch_hub_delay),
    hub_messages "hub-messages" Number => Limit(watch_responses_per_step),
    v2_events "v2-events" Number => Limit(v2_history_events),
    v2_bytes "v2-bytes" Number => Limit(v2_history_bytes),
    recent "recent" Number => Plain(recent_changes),
    progress "progress" Span => Plain(watch_progress_interval),
    clients "clients" Number => Plain(clients),
    patience "patience" Span => Plain(client_timeout),
    keeper_pace "keeper-pace" Span => Plain(keep_alive_read_delay),
    moves "moves" Number => Flag(client_failover),
    catch_up "race" Number => Flag(catchup_check),
    connections "connections" Number,
    undialled "undialled" Number => Plain(undialable_member),
    dead_addresses "dead-addresses" Number => Plain(dead_peer_urls),
    founding "founding" Number => Flag(bootstrap),
    inbox "inbox" Number => Limit(peer_inbox_bytes),
    call_bytes "call-bytes" Number => Limit(pending_request_bytes),
    publishes "publishes" Number => Flag(publish_attributes),
    crowd "crowd" Number => Plain(batching_threshold),
    users "users" Number => Flag(auth),
    former "former" Number,
    quota "quota" Number => Limit(quota_bytes),
    history_kept "history-kept" Span => Plain(auto_compaction_retention),
    comparison "comparison" Span => Plain(corrupt_check_interval),
    backups "backups" Number => Flag(backups),
    reserve "reserve" Number => Plain(spare_machines),
    older "older" Number,
    lock_clients "lock-clients" Number => Plain(lock_clients),
    unfenced "unfenced" Number => Flag(unfenced_writes),
    locks_again "locks-again" Number => Flag(repeated_lock_requests),
    versions "versions" Span => Plain(downgrade_interval),
    v2_keys "v2-keys" Number => Flag(v2_requests),
    calm "calm" Number => Flag(require_success),
    only_clients "only-clients" Number,
    hiccups "hiccups" Number => Plain(thread_stall_rate),
    forwards "forwards" Number => Limit(forward_dedup_window),
    field_reads "field-reads" Number => Plain(range_probe_every),
    disturbance "disturbance" Number,
    spoiled "spoiled-parts" Number => Plain(corrupt_chunk_every),
    observers "observers" Number => Plain(election_observers),
    read_pause "read-pause" Span => Plain(range_step_delay),
    led_streams "led-streams" Number => Plain(require_leader_every),
    oddities "oddities" Number,
    late_answers "late-answers" Number => Flag(late_responses),
    new_tokens "new-tokens" Number => Flag(token_probes),
    insists "insists" Number => Flag(retry_auth_changes),
    small_worlds "small-worlds" Number => Flag(small_worlds),
    bandwidth "bandwidth" Number => Plain(bandwidth),
    parts_in_flight "parts-in-flight" Number => Limit(max_inflight_chunks),
    unapplied "unapplied" Number => Limit(max_unapplied_bytes),
}

impl Numbers {
    /// An omitted setting is 0, unless no cluster works with that.
    pub(super) fn when_omitted() -> Self {
        let real = Self::encode_renamed(&Settings::DEFAULT);
        Self {
            members: real.members,
            duration: real.duration,
            heartbeat: real.heartbeat,
            election: real.election,
            segment: real.segment,
            store_every: real.store_every,
            store_sync: real.store_sync,
            sweep_pause: real.sweep_pause,
            page: real.page,
            watch_queue: real.watch_queue,
            watch_cohort: real.watch_cohort,
            clients: real.clients,
            patience: real.patience,
            ..Self::default()
        }
    }

    /// The keyword that format 3 renamed to `setting`.
    pub(super) fn keyword_of(setting: &Setting) -> Option<&'static str> {
        Self::KEYWORDS.iter().find(|(_, new)| *new == setting.field).map(|(keyword, _)| *keyword)
    }

    /// Returns the settings that these numbers mean.
    pub(crate) fn decode(&self) -> Settings {
        let whole_ticks = |time| if time < TICK { time } else { time / TICK * TICK };
        let level = self.oddities % VALUE_CACHES;
        let check = AvailabilityCheck::ALL[..6].get(self.disturbance as usize);
        let mut settings = Settings {
            network: if self.connections >= 1 {
                crate::plan::NetworkModel::Connections
            } else {
                crate::plan::NetworkModel::Messages
            },
            fast_failover: self.connections >= 2,
            rejecting_firewalls: self.connections >= 2,
            background_requests: self.only_clients == 0,
            availability_check: check.copied().unwrap_or(AvailabilityCheck::Transfer),
            manual_alarms: self.quota > 0 && level >= 1,
            small_request_queues: self.calm == 0,
            invalid_requests: level >= 1,
            learner_reads: level >= 1,
            revision_retention: level >= 1,
            duplicate_downgrades: level >= 1,
            common_value_prefixes: level >= 2,
            nearly_full_disks: level >= 2,
            mixed_read_txns: level >= 2,
            repeated_txn_keys: level >= 3,
            feature_levels: level >= 3,
            compaction_batch_limit: self.sweep.max(1),
            lease_checkpoint_interval: whole_ticks(self.checkpoint.max(TICK)),
            watch_progress_interval: whole_ticks(self.progress.max(TICK)),
            auto_compaction_retention: whole_ticks(self.history_kept),
            corrupt_check_interval: whole_ticks(self.comparison),
            disk_reports: false,
            ..self.decode_renamed()
        };
        if self.oddities >= VALUE_CACHES {
            settings.use_tiny_caches();
        }
        settings
    }

    /// Returns the numbers that mean `settings`, or the first line that format 2 cannot express.
    pub(crate) fn encode(settings: &Settings) -> Result<Self, String> {
        let level = [settings.invalid_requests, settings.mixed_read_txns, settings.feature_levels];
        let numbers = Self {
            connections: u64::from(settings.has_peer_connections())
                + u64::from(settings.fast_failover),
            only_clients: u64::from(!settings.background_requests),
            disturbance: settings.availability_check as u64,
            quota: if settings.has_alarms() { settings.quota_bytes } else { 0 },
            oddities: level.map(u64::from).iter().sum::<u64>()
                + u64::from(settings.value_cache_bytes == crate::plan::Limit::Random)
                    * VALUE_CACHES,
            ..Self::encode_renamed(settings)
        };
        match numbers.decode().differences(settings).first() {
            None => Ok(numbers),
            Some(lost) => Err(lost.line(settings)),
        }
    }
}
