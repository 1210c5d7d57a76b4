//! The `/metrics` endpoint: the recorded metrics, and values read from the member's state.

use std::sync::atomic::Ordering::Relaxed;

use quorate_common::metrics::process::Process;
use quorate_common::metrics::scrape::Scrape;
use quorate_common::version;
use quorate_core::raft::RoleKind;
use quorate_core::router::DiskSpace;
use quorate_core::types::NodeId;
use quorate_core::wal::Identity;

use crate::config::Feature;
use crate::diagnostics::waiting::Waiting;
use crate::link::Peers;
use crate::member::Member;

/// Renders all metrics.
pub(crate) fn render(member: &Member, peers: &Peers) -> String {
    let mut scrape = Scrape::default();
    let scrapes = &member.metrics.scrapes;
    scrapes.running.inc();
    scrape.gather(&member.metrics.registry);
    export_server(member, &mut scrape);
    export_store(member, &mut scrape);
    export_disk_space(member, &mut scrape);
    export_backup(member, &mut scrape);
    export_certificates(member, &mut scrape);
    export_peers(member.identity.member, peers, &mut scrape);
    member.snapshot_progress.export(&mut scrape);
    Process::read().export(&mut scrape);
    scrapes.running.dec();
    scrapes.finished.with_label_values(&["200"]).inc();
    scrape.encode()
}

/// Renders the metrics of a starting member that is waiting for its peers.
pub(crate) fn render_starting(waiting: &Waiting) -> String {
    let mut scrape = Scrape::default();
    export_starting(waiting.identity, &mut scrape);
    Process::read().export(&mut scrape);
    scrape.encode()
}

/// The etcd feature gates that are reported with a fixed value: name, stage and whether enabled.
const FEATURES: [(&str, &str, bool); 5] = [
    ("AllAlpha", "ALPHA", false),
    ("AllBeta", "BETA", false),
    ("LeaseCheckpoint", "ALPHA", true),
    ("LeaseCheckpointPersist", "ALPHA", true),
    ("SetMemberLocalAddr", "ALPHA", false),
];

/// Exports the Raft status, versions and feature gates.
fn export_server(member: &Member, scrape: &mut Scrape) {
    let applied = member.store().applied().index;
    let view = member.status.view();
    let is_leader = u8::from(matches!(view.role, RoleKind::Leader));
    let has_leader = u8::from(view.leader.is_some());
    scrape.gauge("etcd_server_has_leader", "1 if this member knows a leader.", has_leader);
    scrape.gauge("etcd_server_is_leader", "1 if this member is the leader.", is_leader);
    let learner = u8::from(member.is_learner());
    scrape.gauge("etcd_server_is_learner", "1 if this member is a learner.", learner);
    let changes = member.status.leader_changes();
    scrape.counter("etcd_server_leader_changes_seen_total", "Leader changes observed.", changes);
    scrape.gauge(
        "etcd_server_proposals_committed_total",
        "Index of the last committed Raft entry.",
        view.commit.0,
    );
    scrape.gauge(
        "etcd_server_proposals_applied_total",
        "Index of the last applied Raft entry.",
        applied.0,
    );
    let waiting = view.pending;
    scrape.gauge("etcd_server_proposals_pending", "Requests waiting for consensus.", waiting);
    let slow = member.slow.applies.load(Relaxed);
    scrape.counter(
        "etcd_server_slow_apply_total",
        "Applies and reads slower than the threshold.",
        slow,
    );
    let mut labelled = |name: &str, label: &str, value: String| {
        scrape.gauges(name, "Always 1; the label carries the value.", [label], [([value], 1)]);
    };
    labelled("etcd_server_version", "server_version", version::ETCD.to_owned());
    let cluster = member.store().version().release;
    labelled("etcd_cluster_version", "cluster_version", cluster.to_string());
    labelled("etcd_server_id", "server_id", member.identity.member.to_string());
    let gates = [
        (Feature::CompactHashCheck, member.corruption_checks.while_leading.compactions.is_some()),
        (Feature::InitialCorruptCheck, member.corruption_checks.at_start),
        (Feature::StopGrpcServiceOnDefrag, member.space.stops_for_defragmentation),
    ];
    let gates = gates.map(|(feature, is_on)| (feature.name(), "ALPHA", is_on));
    let features = FEATURES
        .into_iter()
        .chain(gates)
        .map(|(name, stage, is_on)| ([name.to_owned(), stage.to_owned()], u8::from(is_on)));
    let help = "1 if the feature gate is enabled, otherwise 0.";
    scrape.gauges("etcd_server_feature_enabled", help, ["name", "stage"], features);
}

/// Exports the server metrics of a starting member, which may not know its ID yet.
pub(crate) fn export_starting(identity: Option<Identity>, scrape: &mut Scrape) {
    scrape.gauge("etcd_server_has_leader", "1 if this member knows a leader.", 0);
    scrape.gauge("etcd_server_is_leader", "1 if this member is the leader.", 0);
    let help = "Always 1; the label carries the value.";
    let version = [version::ETCD.to_owned()];
    scrape.gauges("etcd_server_version", help, ["server_version"], [(version, 1)]);
    let id = identity.map(|own| ([own.member.to_string()], 1));
    scrape.gauges("etcd_server_id", help, ["server_id"], id);
}

fn export_certificates(member: &Member, scrape: &mut Scrape) {
    let ports = ["client", "peer"].into_iter().zip(member.view.certificate_expiries());
    let expiries = ports.filter_map(|(port, time)| Some(([port.to_owned()], time?)));
    let help = "Unix time at which the first of a port's certificates, or its last CA, expires.";
    scrape.gauges("quorate_certificate_expiry_timestamp_seconds", help, ["port"], expiries);
}

/// Exports nothing without `--backup-url`, because an age of 0 would suggest a current backup.
fn export_backup(member: &Member, scrape: &mut Scrape) {
    let Some(status) = member.backup.get().map(|backup| backup.status()) else { return };
    let help = "Age of the oldest write that the archive cannot restore yet, or 0.";
    scrape.gauge(
        "quorate_backup_unarchived_age_seconds",
        help,
        status.unarchived_age.as_secs_f64(),
    );
    let help = "Last revision that this process has archived, or 0.";
    scrape.gauge("quorate_backup_archived_revision", help, status.archived_revision.unwrap_or(0));
    let help = "Entries in memory that wait for their upload.";
    scrape.gauge("quorate_backup_buffered_bytes", help, status.buffered_bytes);
    scrape.counter("quorate_backup_failures_total", "Failed archive requests.", status.failures);
    let help = "Entries in the data directory that wait for their upload.";
    scrape.gauge("quorate_backup_spooled_bytes", help, status.spooled_bytes);
    let help = "Revisions that this member has not archived. Any gap counts as at least one.";
    scrape.counter("quorate_backup_skipped_revisions_total", help, status.skipped_revisions);
    let help = "Generations of which an object was missing or corrupted.";
    scrape.counter("quorate_backup_lost_generations_total", help, status.lost_generations);
    let help = "Failed requests that inspect or remove generations.";
    scrape.counter("quorate_backup_retention_failures_total", help, status.retention_failures);
    let help = "1 if the archive lacks a generation that this member had completed.";
    scrape.gauge("quorate_backup_history_missing", help, u64::from(status.is_history_missing));
}

/// Exports the metrics of the store, leases and watchers.
fn export_store(member: &Member, scrape: &mut Scrape) {
    let store = member.store();
    let (size, in_use, keys) = (member.space.size(&store), store.size_in_use(), store.keys());
    let (revision, compacted) = (store.revision(), store.compact_revision());
    let (auth_revision, readers) = (store.auth().revision(), store.readers());
    let (alarms, cached) = (store.alarms(0), store.cached_bytes());
    let retained = store.retained_bytes();
    drop(store);
    scrape.gauge("etcd_mvcc_db_total_size_in_bytes", "Backend size in bytes.", size);
    let help = "Deprecated alias of etcd_mvcc_db_total_size_in_bytes.";
    scrape.gauge("etcd_debugging_mvcc_db_total_size_in_bytes", help, size);
    let help = "Backend bytes in use by records.";
    scrape.gauge("etcd_mvcc_db_total_size_in_use_in_bytes", help, in_use);
    let help = "Multi-step reads and backups in progress.";
    scrape.gauge("etcd_mvcc_db_open_read_transactions", help, readers);
    let help = "Compacted records that slow readers still need.";
    scrape.gauge("quorate_retained_bytes", help, retained);
    scrape.gauge(
        "quorate_value_cache_bytes",
        "Values in memory, including unwritten ones.",
        cached,
    );
    let help = "Values of responses that were in memory.";
    scrape.counter("quorate_value_cache_hits_total", help, member.loads.hits.load(Relaxed));
    let help = "Values of responses that were read from the backend.";
    scrape.counter("quorate_value_cache_misses_total", help, member.loads.misses.load(Relaxed));
    let ((reserved, waiting), responses) = (member.responses.usage(), &member.responses);
    scrape.gauge(
        "quorate_response_memory_bytes",
        "Memory reserved for unsent responses.",
        reserved,
    );
    let help = "The value of --response-memory-bytes.";
    scrape.gauge("quorate_response_memory_limit_bytes", help, responses.capacity);
    scrape.gauge("quorate_responses_waiting", "Responses that wait for memory.", waiting);
    let help = "Responses canceled because their client stopped reading.";
    scrape.counter("quorate_responses_canceled_total", help, responses.canceled.load(Relaxed));
    let running = *member.space.defragmenting.borrow();
    scrape.gauge("etcd_disk_defrag_inflight", "Defragmentations in progress.", running);
    let help = "Backend quota in bytes; negative if disabled.";
    scrape.gauge("etcd_server_quota_backend_bytes", help, member.space.quota());
    scrape.gauge("etcd_debugging_mvcc_current_revision", "Current keyspace revision.", revision);
    scrape.gauge("etcd_debugging_mvcc_compact_revision", "Last compacted revision.", compacted);
    scrape.gauge("etcd_debugging_mvcc_keys_total", "Live keys.", keys);
    let help = "Current auth revision, which increases with each user or role change.";
    scrape.gauge("etcd_debugging_auth_revision", help, auth_revision);
    member.metrics.alarms.export(&alarms, scrape);
    export_leases(member, scrape);
    export_watchers(member, scrape);
}

/// Exports the capacity of the data and WAL file systems, omitting any that reports no size.
fn export_disk_space(member: &Member, scrape: &mut Scrape) {
    let (data, wal) = member.space.measured_disks();
    let disks = [("data", data, member.store().size_in_use()), ("wal", wal, 0)];
    let mut show = |name, help, value: fn(DiskSpace, u64) -> u64| {
        let known = disks.iter().filter(|(_, disk, _)| disk.size < u64::MAX);
        let each = known.map(|(name, disk, used)| ([(*name).to_owned()], value(*disk, *used)));
        scrape.gauges(name, help, ["disk"], each);
    };
    show("quorate_disk_size_bytes", "Size of the file system.", |disk, _| disk.size);
    show("quorate_disk_free_bytes", "Free space on the file system.", |disk, _| disk.free);
    show("quorate_disk_writable_bytes", "Free space beyond the member's reserve.", DiskSpace::left);
}

fn export_leases(member: &Member, scrape: &mut Scrape) {
    let counts = member.status.view().leases;
    let help = "Leases renewed by this member as the leader.";
    scrape.counter("etcd_debugging_lease_renewed_total", help, counts.renewed);
    let help = "Leases that expired while this member was the leader.";
    scrape.counter("etcd_debugging_server_lease_expired_total", help, counts.expired);
}

fn export_watchers(member: &Member, scrape: &mut Scrape) {
    let watchers = &member.watchers;
    let [streams, all, slow] = watchers.counts.each_ref().map(|count| count.load(Relaxed));
    scrape.gauge("etcd_debugging_mvcc_watch_stream_total", "Open watch streams.", streams);
    scrape.gauge("etcd_debugging_mvcc_watcher_total", "Open watchers.", all);
    scrape.gauge("etcd_debugging_mvcc_slow_watcher_total", "Lagging (unsynced) watchers.", slow);
    let events = watchers.events.load(Relaxed);
    scrape.counter("etcd_debugging_mvcc_events_total", "Watch events sent.", events);
    let help = "Watch events waiting to be sent to clients.";
    scrape.gauge("etcd_debugging_mvcc_pending_events_total", help, watchers.pending.load(Relaxed));
}

/// Exports the state and counters of each peer link.
fn export_peers(own: NodeId, peers: &Peers, scrape: &mut Scrape) {
    let links = peers.links();
    let labels = ["Local", "Remote"];
    let pair = |peer: NodeId| [own.to_string(), peer.to_string()];
    let known = links.keys().copied().chain([own]).map(|peer| (pair(peer), 1));
    scrape.gauges("etcd_network_known_peers", "1 for each known cluster member.", labels, known);
    let active = links.values().map(|link| (pair(link.peer), u8::from(link.is_active())));
    let help = "1 while there is a connection to the peer.";
    scrape.gauges("etcd_network_active_peers", help, labels, active);
    links.values().for_each(|link| scrape.gather(&link.metrics.registry));
}
