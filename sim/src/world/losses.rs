//! Which members may lose their data, and which an operator may remove, while the members change.
//!
//! ```text
//!   sound voters of each set that counts, or soon may   >   members that have lost their data
//! ```
//! Raft promises progress as long as a quorum of sound members is left. A plan must not take that
//! away: a cluster that stands still then would be right. Who counts may change at any moment by what
//! some log already holds, and whoever is to be removed may be gone at any time. So all such sets must
//! have their quorum.
//!
//! Not here: what such a fault does (`disks.rs`, `lost_stores.rs`).

use super::{Name, World, id};
use crate::ids::index_of;

impl World {
    /// Whether the cluster can go on if this member loses its data, too.
    pub(super) fn can_lose(&self, member: usize) -> bool {
        let is_lost = |host: usize| host == member || self.has_lost_data(host);
        self.goes_on(is_lost, |_| false)
    }

    /// An operator is about to remove a member. Returns whether that may leave the cluster without a
    /// quorum of sound members; if not, the member counts as gone from here on.
    pub(super) fn must_keep(&mut self, member: usize) -> bool {
        let is_lost = |host| self.has_lost_data(host);
        let any = (0..self.hosts.len()).any(is_lost);
        if any && !is_lost(member) && !self.goes_on(is_lost, |host| host == member) {
            self.trace.event(self.now, format_args!("{} is needed", Name(member)));
            return true;
        }
        self.hosts[member].dismissed = true;
        false
    }

    /// Whether a member has lost data that it has not got back.
    pub(super) fn has_lost_data(&self, member: usize) -> bool {
        let host = &self.hosts[member];
        host.rotten || host.data_lost || host.store_lost
    }

    fn goes_on(&self, is_lost: impl Fn(usize) -> bool, is_leaving: impl Fn(usize) -> bool) -> bool {
        let all = 0..self.hosts.len();
        let lost = all.filter(|host| is_lost(*host) && !self.is_gone(*host)).count();
        let is_sound =
            |host: usize| !is_lost(host) && !is_leaving(host) && !self.hosts[host].dismissed;
        self.oracle
            .voter_sets()
            .all(|voters| voters.iter().filter(|voter| is_sound(index_of(**voter))).count() > lost)
    }

    /// Whether the cluster has removed a member: it will never count again.
    fn is_gone(&self, member: usize) -> bool {
        let stores = self.hosts.iter().filter_map(|host| host.store());
        stores.into_iter().any(|store| store.has_removed(id(member)))
    }
}
