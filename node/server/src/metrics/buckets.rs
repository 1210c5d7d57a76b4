//! The bucket bounds of etcd's histograms, in seconds unless stated otherwise.

fn doubling(first: f64, count: usize) -> Vec<f64> {
    prometheus::exponential_buckets(first, 2.0, count).expect("the arguments are positive")
}

/// Syncs, commits and writes: 1 ms to 8 s.
pub(crate) fn disk() -> Vec<f64> {
    doubling(0.001, 14)
}

/// In-memory operations: 0.1 ms to 52 s.
pub(crate) fn memory() -> Vec<f64> {
    doubling(0.0001, 20)
}

/// Peer round trips: 0.1 ms to 3 s.
pub(crate) fn network() -> Vec<f64> {
    doubling(0.0001, 16)
}

/// Snapshots between members: 0.1 s to 51 s.
pub(crate) fn snapshots() -> Vec<f64> {
    doubling(0.1, 10)
}

/// Backups: 10 ms to 11 minutes.
pub(crate) fn backups() -> Vec<f64> {
    doubling(0.01, 17)
}

/// Keyspace hashes: 10 ms to 3 minutes.
pub(crate) fn hashes() -> Vec<f64> {
    doubling(0.01, 15)
}

/// Defragmentations: 0.1 s to seven minutes.
pub(crate) fn defragmentations() -> Vec<f64> {
    doubling(0.1, 13)
}

/// Steps of a compaction, in milliseconds: 1 ms to 4 s.
pub(crate) fn pauses() -> Vec<f64> {
    doubling(1.0, 13)
}

/// The same for the index: 0.5 ms to 4 s.
pub(crate) fn index_pauses() -> Vec<f64> {
    doubling(0.5, 14)
}

/// Whole compactions, in milliseconds: 0.1 s to 14 minutes.
pub(crate) fn compactions() -> Vec<f64> {
    doubling(100.0, 14)
}

/// gRPC calls: 5 ms to 10 s.
pub(crate) fn calls() -> Vec<f64> {
    prometheus::DEFAULT_BUCKETS.to_vec()
}

/// TTLs of leases: 1 s to three months.
pub(crate) fn ttls() -> Vec<f64> {
    doubling(1.0, 24)
}
