//! The scenarios that combine with others, by topic.

pub(super) mod archive;
pub(super) mod checks;
pub(super) mod clients;
pub(super) mod connections;
pub(super) mod directories;
pub(super) mod disks;
pub(super) mod failover;
pub(super) mod figure_eight;
pub(super) mod learners;
pub(super) mod leases;
pub(super) mod limits;
pub(super) mod lost_backends;
pub(super) mod many_keys;
pub(super) mod many_watches;
pub(super) mod mechanisms;
pub(super) mod membership;
pub(super) mod operations;
pub(super) mod overlaps;
pub(super) mod quota;
pub(super) mod random_faults;
pub(super) mod removals;
pub(super) mod restarts;
pub(super) mod snapshots;
pub(super) mod stale_reads;
pub(super) mod users;
pub(super) mod wal_corruption;
