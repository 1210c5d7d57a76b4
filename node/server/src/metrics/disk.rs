//! Disk metrics: the WAL, the backend, backups and received snapshots.

use prometheus::{Histogram, IntGauge};
use quorate_common::metric_group;

use super::buckets;

metric_group! {
    /// Disk write volumes and latencies.
    pub struct Disk {
        /// Latency of a WAL fsync.
        log_syncs: Histogram = "etcd_disk_wal_fsync_duration_seconds" in buckets::disk(),
        /// Latency of a WAL write.
        log_writes: Histogram = "etcd_disk_wal_write_duration_seconds" in buckets::disk(),
        /// Bytes written to the WAL.
        log_bytes: IntGauge = "etcd_disk_wal_write_bytes_total",
        /// Latency of a backend commit (fsync).
        store_syncs: Histogram = "etcd_disk_backend_commit_duration_seconds" in buckets::disk(),
        /// Latency of a backend write, excluding fsync.
        store_writes: Histogram = "etcd_debugging_disk_backend_commit_write_duration_seconds"
            in buckets::disk(),
        /// Duration of a backend defragmentation.
        defragmentations: Histogram = "etcd_disk_backend_defrag_duration_seconds"
            in buckets::defragmentations(),
        /// Time taken to send a backup to a client.
        backups: Histogram = "etcd_disk_backend_snapshot_duration_seconds" in buckets::backups(),
        /// Latency of an fsync of a received snapshot.
        snapshot_syncs: Histogram = "etcd_snap_db_fsync_duration_seconds" in buckets::disk(),
        /// Latency of an fsync of a snapshot file. Only received snapshots have files.
        snapshot_file_syncs: Histogram = "etcd_snap_fsync_duration_seconds" in buckets::disk(),
        /// Time taken to save all chunks of a received snapshot.
        snapshot_saves: Histogram = "etcd_snap_db_save_total_duration_seconds"
            in buckets::snapshots(),
        /// Time taken to save a snapshot file. Only received snapshots have files.
        snapshot_file_saves: Histogram = "etcd_debugging_snap_save_total_duration_seconds"
            in buckets::disk(),
    }
}
