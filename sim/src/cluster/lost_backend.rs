//! Tracks a member that has lost its backend and fetches the keyspace from a peer.

use super::Cluster;
use crate::base::counters::Counter;

/// Records that a member has a backend again, if it had lost it.
pub(crate) fn mark_recovered(cluster: &mut Cluster, member: usize) {
    if std::mem::take(&mut cluster.hosts[member].backend_lost) {
        cluster.out.count(Counter::StoresReplaced);
    }
}
