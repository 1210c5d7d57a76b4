//! `--force-new-cluster`: a member keeps its data and IDs, and removes all other members.
//!
//! ```text
//!   ask the peers --> append "this is the only member" to the WAL --> cut-off markers
//!                                                                 --> apply it to the backend
//! ```
//! A member serves [its own report](own_report) before it asks, and until it runs. So of two that are
//! forced at the same time, at least one sees the other.
//!
//! The WAL entry is the commit point. Every startup completes the remaining steps for such an
//! entry, with or without the flag.

use alloc::format;
use alloc::vec;
use alloc::vec::Vec;

use super::directory::Operation;
use super::markers::Markers;
use super::members::{configured, replayed, unapplied};
use super::report::{ErrorKind, Notice, StartError};
use super::{PeerReport, Started};
use crate::api::etcdserverpb::Member;
use crate::entry::Entry;
use crate::quorum::majority;
use crate::request;
use crate::store::{FULL_BATCH_BYTES, Image, Store};
use crate::types::{Index, NodeId};
use crate::wal::Recovered;

/// Whether the WAL has more than the bootstrap entry. Without that, a forced member would serve an
/// empty keyspace under the cluster's ID, and remove the members that have the data.
pub(super) fn has_data(wal: &Recovered) -> bool {
    wal.base.index > Index(0) || wal.entries.len() > 1
}

/// Returns the report of a member that is about to be forced.
pub(super) fn own_report(started: &Started) -> PeerReport {
    let wal = &started.wal;
    PeerReport {
        identity: wal.identity,
        process: started.roster.own.token,
        leader: Some(wal.identity.member),
        last: wal.entries.last().map_or(wal.base, Entry::id),
        is_under_repair: false,
    }
}

/// Rejects the flag if the peers' `reports` show that it would lose their writes, or split a cluster
/// that can still make progress.
pub(super) fn check_peers(started: &Started, reports: &[PeerReport]) -> Result<(), StartError> {
    let PeerReport { identity: own, last, .. } = own_report(started);
    let mut voters = Vec::from_iter(started.members.iter().filter(|member| !member.is_learner));
    let quorum = majority(voters.len());
    let mut running_voters = 0;
    for report in reports {
        let peer = report.identity.member;
        // A peer under repair cannot lead, so the operator cannot choose it instead.
        if report.identity.cluster != own.cluster || peer == own.member || report.is_under_repair {
            continue;
        }
        if report.leader == Some(peer) {
            return Err(not_forced(&format!(
                "member {peer} is the leader, or was also started with that flag"
            )));
        }
        // A peer may not have noticed yet that this member's previous process has exited.
        if let Some(leader) = report.leader.filter(|leader| *leader != own.member) {
            return Err(not_forced(&format!(
                "member {peer} is running, and has the leader {leader}"
            )));
        }
        if !last.is_as_recent_as(report.last) {
            let theirs = report.last;
            return Err(not_forced(&format!(
                "member {peer} has a later Raft log, which ends at entry {theirs} instead of {last}"
            )));
        }
        // A peer with several URLs reports several times.
        running_voters += voters.extract_if(.., |voter| voter.id == peer.0).count();
    }
    if running_voters >= quorum {
        return Err(not_forced("a quorum of the other voters is running"));
    }
    Ok(())
}

fn not_forced(evidence: &str) -> StartError {
    ErrorKind::NotForced.because(format!("--force-new-cluster is rejected: {evidence}")).with_remedy(
        "if the other members have a quorum, start this one without the flag. Otherwise stop all \
         members, and force only the one with the latest log. For a copy that must leave the \
         running members alone, add --force-without-peer-check",
    )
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
