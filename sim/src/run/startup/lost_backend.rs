//! Deletes the backend of a member, and predicts the outcome that the manual documents.
//!
//! ```text
//!   the WAL has all entries                              rebuilt from the WAL
//!   a peer, even a learner, has applied the WAL's base   fetched from that peer
//!   neither                                              does not serve; restore a backup
//! ```

use std::mem;

use quorate_core::types::Index;
use quorate_core::wal::{self, Found};

use super::cluster::{Check, Cluster};
use super::machine::{LAYOUT, Role};
use crate::base::violation::{Invariant, Violation};
use crate::env::disk::Disk;

pub(super) struct LostBackend {
    at: usize,
    /// The member's usual `--initial-cluster`.
    initial: Vec<usize>,
    /// The last entry that its WAL has discarded.
    base: Index,
    /// Its WAL, if it has no peer.
    sole_wal: Option<Disk>,
}

impl LostBackend {
    /// Restarts the member with all `machines` in `--initial-cluster`, as the manual advises.
    pub(crate) fn inject(cluster: &mut Cluster, at: usize, machines: Vec<usize>) -> Self {
        let machine = &mut cluster.machines[at];
        let base = match wal::recover(&machine.data.log, LAYOUT).expect("the WAL is intact") {
            Found::Log(wal) => wal.base.index,
            Found::Nothing => Index(0),
        };
        let sole_wal = (machines == [at]).then(|| machine.data.log.clone());
        let initial = mem::replace(&mut machine.flags.initial, machines);
        machine.data.store = Default::default();
        machine.start(Role::Member);
        Self { at, initial, base, sole_wal }
    }

    /// Whether the entries that the WAL has discarded are in the keyspace of a running member.
    pub(crate) fn has_source(&self, cluster: &Cluster) -> bool {
        let running = cluster.machines.iter().filter_map(|machine| machine.member());
        // A server exits when it applies its own removal.
        let mut members = running.filter(|it| !it.store.has_removed(it.identity.member));
        self.base == Index(0) || members.any(|it| it.store.applied().index >= self.base)
    }

    /// Without any peer, the member does not start, and leaves its WAL for `--salvage`.
    pub(crate) fn check_unchanged(&self, cluster: &Cluster) -> Check {
        let (Some(wal), machine) = (&self.sole_wal, &cluster.machines[self.at]) else {
            return Ok(());
        };
        let is_unchanged = wal.reads_like(&machine.data.log);
        if is_unchanged && machine.member().is_none() {
            return Ok(());
        }
        let what = format!(
            "a member whose backend cannot be replaced must not start: n{} {}, and its WAL is {}; \
             expected no start and no change",
            self.at + 1,
            machine.process,
            if is_unchanged { "unchanged" } else { "changed" },
        );
        Violation::of(Invariant::Durability, what)
    }

    pub(crate) fn reset_flags(self, cluster: &mut Cluster) {
        cluster.machines[self.at].flags.initial = self.initial;
    }
}
