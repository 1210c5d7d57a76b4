//! Disk metrics: the WAL, the backend, backups and received snapshots.

use quorate_common::metric_group;
use quorate_common::metrics::values::Total;

use super::histogram::{Backups, Defragmentations, Disk as DiskTimes, Histogram, Snapshots};

metric_group! {
    /// Disk write volumes and latencies.
    pub struct Disk {
        /// Latency of a WAL fsync.
        log_syncs: Histogram<DiskTimes> = "etcd_disk_wal_fsync_duration_seconds",
        /// Latency of a WAL write.
        log_writes: Histogram<DiskTimes> = "etcd_disk_wal_write_duration_seconds",
        /// Bytes written to the WAL.
        log_bytes: Total = "etcd_disk_wal_write_bytes_total",
        /// Latency of a backend commit (fsync).
        store_syncs: Histogram<DiskTimes> = "etcd_disk_backend_commit_duration_seconds",
        /// Latency of a backend write, excluding fsync.
        store_writes: Histogram<DiskTimes> =
            "etcd_debugging_disk_backend_commit_write_duration_seconds",
        /// Duration of a backend defragmentation.
        defragmentations: Histogram<Defragmentations> = "etcd_disk_backend_defrag_duration_seconds",
        /// Time taken to send a backup to a client.
        backups: Histogram<Backups> = "etcd_disk_backend_snapshot_duration_seconds",
        /// Latency of an fsync of a received snapshot.
        snapshot_syncs: Histogram<DiskTimes> = "etcd_snap_db_fsync_duration_seconds",
        /// Latency of an fsync of a snapshot file. Only received snapshots have files.
        snapshot_file_syncs: Histogram<DiskTimes> = "etcd_snap_fsync_duration_seconds",
        /// Time taken to save all chunks of a received snapshot.
        snapshot_saves: Histogram<Snapshots> = "etcd_snap_db_save_total_duration_seconds",
        /// Time taken to save a snapshot file. Only received snapshots have files.
        snapshot_file_saves: Histogram<DiskTimes> =
            "etcd_debugging_snap_save_total_duration_seconds",
    }
}
