//! `--force-new-cluster`: a member keeps its data and IDs, and removes all other members.
//!
//! ```text
//!   ask the peers --> append "this is the only member" to the WAL --> cut-off markers
//!                                                                 --> apply it to the backend
//! ```
//! A member serves [its own report](own_report) before it asks, and until it runs. So of two that are
//! forced at the same time, at least one sees the other. The one with the later log prevails.
//!
//! The WAL entry is the commit point. Every startup completes the remaining steps for such an
//! entry, with or without the flag.

use alloc::collections::BTreeSet;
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
use crate::types::{Index, NodeId, Ticks};
use crate::wal::Recovered;

/// The pause before each round of requests, in which members that were started together come up.
pub const ASK_DELAY: Ticks = Ticks::from_millis(1000);
/// The rounds in which a member waits for others that are being forced to yield.
const MAX_ROUNDS: u32 = 5;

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
        leader: None,
        cut_off: BTreeSet::new(),
        last: wal.entries.last().map_or(wal.base, Entry::id),
        is_under_repair: false,
        is_being_forced: true,
    }
}

/// What follows from one round of reports, unless they reject the flag.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Verdict {
    Force,
    AskAgain,
    /// This peer was forced, and has removed the member. The member must record that, or a crash
    /// loop would force it as soon as that peer restarts.
    RemovedBy(NodeId),
}

/// Asks the peers until it is clear whether the flag may take effect.
#[derive(Debug, Default)]
pub(super) struct PeerCheck {
    /// The processes that were being forced in every round so far. They may have asked before this
    /// member could respond. Any later one sees its report, and yields.
    rivals: BTreeSet<u64>,
    rounds: u32,
}

impl PeerCheck {
    /// Evaluates one round of `reports`.
    pub(super) fn on_reports(
        &mut self,
        started: &Started,
        reports: &[PeerReport],
    ) -> Result<Verdict, StartError> {
        let own = own_report(started);
        // A peer under repair cannot lead, so the operator cannot choose it instead.
        let is_candidate = |report: &&PeerReport| {
            report.identity.cluster == own.identity.cluster
                && report.identity.member != own.identity.member
                && !report.is_under_repair
        };
        let reports = Vec::from_iter(reports.iter().filter(is_candidate));
        if let Some(report) = reports.iter().find(|it| it.cut_off.contains(&own.identity.member)) {
            return Ok(Verdict::RemovedBy(report.identity.member));
        }
        for report in &reports {
            check_peer(&own, report)?;
        }
        check_quorum(started, &reports)?;

        let forced = reports.iter().filter(|report| report.is_being_forced);
        let mut rivals = BTreeSet::from_iter(forced.map(|report| report.process));
        if self.rounds > 0 {
            rivals.retain(|process| self.rivals.contains(process));
        }
        self.rivals = rivals;
        self.rounds += 1;
        if !self.rivals.is_empty() && self.rounds == MAX_ROUNDS {
            return Err(not_forced("another member is also starting with that flag"));
        }
        Ok(if self.rivals.is_empty() { Verdict::Force } else { Verdict::AskAgain })
    }
}

/// Rejects the flag if it would lose the peer's writes, or split a cluster that makes progress.
fn check_peer(own: &PeerReport, theirs: &PeerReport) -> Result<(), StartError> {
    let peer = theirs.identity.member;
    // A peer may not have noticed yet that this member's previous process has exited.
    if let Some(leader) = theirs.leader.filter(|leader| *leader != own.identity.member) {
        return Err(not_forced(&format!("member {peer} is running, and has the leader {leader}")));
    }
    if !own.last.is_as_recent_as(theirs.last) {
        return Err(not_forced(&format!(
            "member {peer} has a later Raft log, which ends at entry {} instead of {}",
            theirs.last, own.last
        )));
    }
    // Between equal logs, the lower ID takes precedence.
    if theirs.is_being_forced && theirs.last == own.last && peer < own.identity.member {
        return Err(not_forced(&format!("member {peer} is also starting with that flag")));
    }
    Ok(())
}

fn check_quorum(started: &Started, reports: &[&PeerReport]) -> Result<(), StartError> {
    let voters = Vec::from_iter(started.members.iter().filter(|member| !member.is_learner));
    let is_running = |voter: &Member| {
        reports.iter().any(|it| it.identity.member.0 == voter.id && !it.is_being_forced)
    };
    if voters.iter().filter(|voter| is_running(voter)).count() >= majority(voters.len()) {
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
