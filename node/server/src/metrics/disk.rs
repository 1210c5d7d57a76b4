//! Metrics of files: the log, the durable copy of the key space, backups and received snapshots.

use quorate_common::metric_group;
use quorate_common::metrics::values::Total;

use super::histogram::{Backups, Defragmentations, Disk as DiskTimes, Histogram, Snapshots};

metric_group! {
    /// What was written, and how long it took.
    pub struct Disk {
        /// Time of a write-ahead-log fsync.
        log_syncs: Histogram<DiskTimes> = "etcd_disk_wal_fsync_duration_seconds",
        /// Time of a write to the write-ahead log.
        log_writes: Histogram<DiskTimes> = "etcd_disk_wal_write_duration_seconds",
        /// Bytes written to the write-ahead log.
        log_bytes: Total = "etcd_disk_wal_write_bytes_total",
        /// Time of a sync of the durable key space.
        store_syncs: Histogram<DiskTimes> = "etcd_disk_backend_commit_duration_seconds",
        /// Time of writing rows to the durable key space, before it is synced.
        store_writes: Histogram<DiskTimes> =
            "etcd_debugging_disk_backend_commit_write_duration_seconds",
        /// Time of a defragmentation.
        defragmentations: Histogram<Defragmentations> = "etcd_disk_backend_defrag_duration_seconds",
        /// Time of sending a backup to a client.
        backups: Histogram<Backups> = "etcd_disk_backend_snapshot_duration_seconds",
        /// Time of an fsync of a received snapshot.
        snapshot_syncs: Histogram<DiskTimes> = "etcd_snap_db_fsync_duration_seconds",
        /// Time of an fsync of a snapshot file: the same, since there are no other ones.
        snapshot_file_syncs: Histogram<DiskTimes> = "etcd_snap_fsync_duration_seconds",
        /// Time of saving all parts of a received snapshot.
        snapshot_saves: Histogram<Snapshots> = "etcd_snap_db_save_total_duration_seconds",
        /// Time of saving a snapshot file: the same, since there are no other ones.
        snapshot_file_saves: Histogram<DiskTimes> =
            "etcd_debugging_snap_save_total_duration_seconds",
    }
}
