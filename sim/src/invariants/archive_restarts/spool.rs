//! Reads from the names of a member's saved segments how far they continue a generation.

use crate::cluster::Cluster;
use crate::env::bucket::{first_index, generation_of, last_index};

/// Returns the index up to which a generation is uploaded or saved, if it is uploaded up to `reached`.
pub(super) fn saved_through(cluster: &Cluster, member: usize, id: &str, mut reached: u64) -> u64 {
    // The names are in the order of their first entries.
    for file in cluster.hosts[member].data.backup_spool.keys() {
        let name = object_name(file);
        if generation_of(&name) == id && first_index(&name) == Some(reached + 1) {
            reached = last_index(&name).unwrap_or(reached);
        }
    }
    reached
}

/// Returns the name under which a saved segment is uploaded.
pub(super) fn object_name(file: &str) -> String {
    file.replace('_', "/")
}
