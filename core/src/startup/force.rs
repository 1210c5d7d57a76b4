//! `--force-new-cluster`: a member keeps its data and IDs, and removes all other members.
//!
//! ```text
//!   append "this is the only member" to the WAL --> cut-off markers --> apply it to the backend
//! ```
//! The WAL entry is the commit point. Every startup completes the remaining steps for such an
//! entry, with or without the flag.

use alloc::vec;
use alloc::vec::Vec;

use super::directory::Operation;
use super::markers::Markers;
use super::members::{configured, replayed, unapplied};
use super::report::Notice;
use crate::api::etcdserverpb::Member;
use crate::entry::Entry;
use crate::request;
use crate::store::{FULL_BATCH_BYTES, Image, Store};
use crate::types::{Index, NodeId};
use crate::wal::Recovered;

/// Whether the WAL has more than the bootstrap entry. Without that, a forced member would serve an
/// empty keyspace under the cluster's ID, and remove the members that have the data.
pub(super) fn has_data(wal: &Recovered) -> bool {
    wal.base.index > Index(0) || wal.entries.len() > 1
}

/// Returns the members that the flag removes, or the reason why it has no effect.
pub(super) fn decide(store: &Store, wal: &Recovered) -> Result<Vec<Member>, Notice> {
    if !has_data(wal) {
        return Err(Notice::ForceWithoutData);
    }
    let mut others = replayed(store.clone(), wal).members().to_vec();
    others.retain(|member| member.id != wal.identity.member.0);
    // A member that waits for lost entries does not campaign, even if it is the only one.
    if others.is_empty() && wal.lost_through.is_none() {
        Err(Notice::AlreadyAlone)
    } else {
        Ok(others)
    }
}

/// Appends the entry that makes `own` the only member.
pub(super) fn append(wal: Recovered, own: &Member, out: &mut Vec<Operation>) {
    let mut ops = Vec::new();
    wal.force_new_cluster(
        request::bootstrap_command(vec![Member { is_learner: false, ..own.clone() }]),
        &mut ops,
    );
    out.extend(ops.into_iter().map(Operation::Wal));
}

/// Applies the WAL up to the last such entry. Returns whether there was one.
pub(super) fn complete(
    store: &mut Store,
    wal: &Recovered,
    markers: &mut Markers,
    out: &mut Vec<Operation>,
) -> bool {
    let own = wal.identity.member.0;
    let forces = |entry: &Entry| {
        entry.index > Index(1) && matches!(configured(entry).as_deref(), Some([it]) if it.id == own)
    };
    let entries = unapplied(store, &wal.entries);
    let Some(last) = entries.iter().rposition(forces) else { return false };
    let mut image = Image::new(FULL_BATCH_BYTES);
    for entry in &entries[..=last] {
        if forces(entry) {
            let others = store.members().iter().filter(|member| member.id != own);
            others.for_each(|member| markers.add_cut_off(NodeId(member.id), out));
        }
        image.push(store.replay(entry).rows);
    }
    out.extend(image.take(store).into_iter().map(|batch| Operation::WriteBackend(batch.rows)));
    true
}
