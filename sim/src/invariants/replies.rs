//! Each reply agrees with the state of the cluster when its request arrived.
//!
//! - The keys of a lease are at least as new as any revision that was applied by then (LE-11).
//! - No checkpoint shortens a renewed lease (LE-14).
//! - After a physical compaction, the history is gone from the disk, unless a reader pins it (KV-26).
//! - A lagging member denies no permission (AU-7).
//! - The header names the member and the cluster (CL-4).
//!
//! The history checkers cannot see this, because they know neither the Raft log nor the disks.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_core::api::etcdserverpb::RangeRequest;
use quorate_core::api::{Failure, RequestError};
use quorate_core::router::Request;
use quorate_core::store::{Loader, Step, Store};
use quorate_core::types::{Index, LeaseId, NodeId, Term};
use quorate_timeline::Subject;

use super::permissions::is_denial;
use crate::base::counters::Counter;
use crate::base::ids::id;
use crate::base::subjects;
use crate::base::time::{MILLI, Micros};
use crate::base::violation::{Invariant, Violation};
use crate::base::wording;
use crate::cluster::checker::{Check, Checker, ClientCall};
use crate::cluster::member_time::MemberTime;
use crate::cluster::reply::Reply;
use crate::cluster::{CLUSTER, Cluster, Name};

/// The minimum time between a lease's renewal and its next checkpoint.
const NEXT_CHECKPOINT: Micros = 700 * MILLI;

/// The pending calls by number, each with the highest applied index of any member at its arrival.
#[derive(Debug, Default)]
pub(crate) struct Replies {
    pending: BTreeMap<u32, (Index, Option<Expectation>)>,
}

/// What a reply must satisfy.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Expectation {
    /// Its revision is at least this one.
    Reads(i64),
    /// If this member still leads this term, the renewed lease has no checkpoint there.
    Renews(usize, Term, MemberTime),
    /// The member has removed the history up to this revision.
    Removes(i64),
}

impl Checker for Replies {
    fn on_client_request(
        &mut self,
        cluster: &Cluster,
        _: usize,
        number: u32,
        request: &Request,
    ) -> Check {
        let expectation = match request {
            Request::TimeToLive(_) => Some(Expectation::Reads(cluster.newest_revision())),
            Request::KeepAlive(_) => leader_and_term(cluster)
                .map(|(leader, term)| Expectation::Renews(leader, term, cluster.time_of(leader))),
            Request::Compact(compact) if compact.physical => {
                Some(Expectation::Removes(compact.revision))
            }
            _ => None,
        };
        self.pending.insert(number, (newest_entry(cluster), expectation));
        Ok(())
    }

    fn on_client_reply(
        &mut self,
        cluster: &Cluster,
        member: usize,
        call: ClientCall,
        reply: &Reply,
    ) -> Check {
        self.check_time_to_live(cluster, member, call, reply)?;
        check_header(member, reply)?;
        let number = call.number;
        let Some((newest, expectation)) = self.pending.remove(&number) else { return Ok(()) };
        check_denial(cluster, member, number, newest, reply)?;
        let Some(expectation) = expectation else { return Ok(()) };
        let Some(observed) = observe(cluster, member, expectation, reply) else { return Ok(()) };
        cluster.out.tally(Counter::ResponsesChecked, 1);
        if let Some(what) = contradiction(expectation, observed) {
            let what = format!("{} responds to operation {number} and {what}", Name(member));
            return Err(Violation::new(Invariant::AccurateResponses, what)
                .about([subjects::call(number), Subject::Member(member)]));
        }
        Ok(())
    }
}

impl Replies {
    /// Checks a TimeToLive response against the member's store: a removed lease has no TTL, and the
    /// keys are exactly those attached to the lease (LE-11, LE-13).
    fn check_time_to_live(
        &mut self,
        cluster: &Cluster,
        member: usize,
        call: ClientCall<'_>,
        reply: &Reply,
    ) -> Check {
        let Reply::TimeToLive(response) = reply else { return Ok(()) };
        let Some((Request::TimeToLive(request), _)) = call.pending else { return Ok(()) };
        let Some(store) = cluster.hosts[member].store() else { return Ok(()) };
        let span = store.leases().find(|(lease, _)| lease.0 == request.id).map(|(_, span)| span);
        let keys = if request.keys && response.ttl >= 0 {
            attached_keys(store, request.id)
        } else {
            Vec::new()
        };
        // The leader's response may describe an earlier lease with this ID.
        let applied_at_arrival = self.pending.get(&call.number).map(|(newest, _)| *newest);
        if span.is_some_and(|span| Some(span.since) > applied_at_arrival) {
            return Ok(());
        }
        let is_valid = match span {
            _ if response.ttl < 0 => (response.ttl, response.granted_ttl) == (-1, 0),
            Some(span) => response.granted_ttl == span.ttl.0 && response.ttl <= span.ttl.0,
            None => false,
        };
        if !is_valid || response.keys != keys {
            let what = format!(
                "{} returns TTL {} of {} and keys {} for lease {}; expected {} and keys {}",
                Name(member),
                response.ttl,
                response.granted_ttl,
                wording::brief(&response.keys),
                LeaseId(request.id),
                span.map_or_else(
                    || "TTL -1 of 0".to_owned(),
                    |it| format!("at most TTL {0} of {0}", it.ttl.0)
                ),
                wording::brief(&keys)
            );
            return Violation::of(Invariant::AccurateResponses, what);
        }
        Ok(())
    }
}

/// Checks that a member denies permission only after catching up, because an unapplied entry may
/// grant it.
fn check_denial(
    cluster: &Cluster,
    member: usize,
    number: u32,
    newest: Index,
    reply: &Reply,
) -> Check {
    let Reply::Failed(Failure::Refused(error)) = reply else { return Ok(()) };
    let Some(applied) = cluster.hosts[member].store().map(|store| store.applied().index) else {
        return Ok(());
    };
    if is_denial(*error) && applied < newest {
        let what = format!(
            "{} rejects operation {number} with \"{error}\" at applied index {applied}; expected \
             it to apply entry {newest} first, which may grant the permission",
            Name(member)
        );
        return Err(Violation::new(Invariant::AccurateResponses, what).about([
            subjects::call(number),
            subjects::index(newest),
            Subject::Member(member),
        ]));
    }
    Ok(())
}

fn leader_and_term(cluster: &Cluster) -> Option<(usize, Term)> {
    let leader = cluster.leader()?;
    Some((leader, cluster.hosts[leader].view()?.term))
}

fn newest_entry(cluster: &Cluster) -> Index {
    let stores = cluster.hosts.iter().filter_map(|host| host.store());
    stores.map(|store| store.applied().index).max().unwrap_or_default()
}

/// Returns the value to compare with an expectation, or `None` if the reply guarantees nothing.
fn observe(
    cluster: &Cluster,
    member: usize,
    expectation: Expectation,
    reply: &Reply,
) -> Option<i64> {
    match (expectation, reply) {
        (Expectation::Reads(_), Reply::TimeToLive(_)) => reply.revision(),
        (Expectation::Renews(leader, term, arrived), Reply::KeepAlive(renewed))
            if renewed.ttl > 0 =>
        {
            // Later, the next checkpoint may have been written.
            let next =
                NEXT_CHECKPOINT.min(cluster.plan.settings.lease_checkpoint_interval * 7 / 10);
            let is_in_time = cluster.time_of(leader).elapsed_since(arrived) < next;
            let leads = leader_and_term(cluster) == Some((leader, term));
            let store = cluster.hosts[leader].store().filter(|_| leads && is_in_time)?;
            let id = LeaseId(renewed.id);
            let (_, span) = store.leases().find(|(lease, _)| *lease == id)?;
            Some(span.ttl.0 - span.left().0)
        }
        (
            Expectation::Removes(_),
            Reply::Compact(_) | Reply::Failed(Failure::Refused(RequestError::Compacted)),
        ) => {
            let has_readers =
                cluster.hosts[member].store().is_some_and(|store| store.readers() > 0);
            removed_on_disk(cluster, member).filter(|_| !has_readers)
        }
        _ => None,
    }
}

/// Returns the revision up to which history is removed in a member's synced backend, or `None`
/// while the backend is being replaced.
fn removed_on_disk(cluster: &Cluster, member: usize) -> Option<i64> {
    let mut loader = Loader::new();
    for (key, value) in cluster.hosts[member].data.store.synced() {
        loader.row(key, value).ok()?;
    }
    loader.finish().ok().map(|store| store.removed().unwrap_or(0))
}

/// Checks the member ID and cluster ID in a reply's header.
fn check_header(member: usize, reply: &Reply) -> Check {
    let Some(header) = reply.header() else { return Ok(()) };
    let names = (header.cluster_id, NodeId(header.member_id));
    // A range gets its header when it is encoded.
    if names != (CLUSTER.0, id(member)) && !matches!(reply, Reply::Range(_)) {
        let what = format!(
            "{} responds with cluster ID {:x} and member ID {}; expected {:x} and {}",
            Name(member),
            names.0,
            names.1,
            CLUSTER.0,
            id(member)
        );
        return Violation::of(Invariant::AccurateResponses, what);
    }
    Ok(())
}

/// Returns the keys attached to a lease, by scanning the whole keyspace.
fn attached_keys(store: &Store, lease: i64) -> Vec<Bytes> {
    let everything = Bytes::from_static(&[0]);
    let all = RangeRequest { key: everything.clone(), range_end: everything, ..Default::default() };
    let Ok(Step::Done(all)) = store.range(&all, None, usize::MAX) else { return Vec::new() };
    all.kvs.into_iter().filter(|kv| kv.lease == lease).map(|kv| kv.key).collect()
}

/// Describes how an observed value violates an expectation, if it does. The value is the reply's
/// revision, the seconds that the next leader would deduct from the TTL, or the revision up to
/// which history is removed.
fn contradiction(expectation: Expectation, observed: i64) -> Option<String> {
    match expectation {
        Expectation::Reads(newest) if observed < newest => Some(format!(
            "returns revision {observed}, although {newest} existed before the request"
        )),
        Expectation::Renews(..) if observed > 0 => Some(format!(
            "renews a lease that a checkpoint still shortens by {observed} s; expected its full TTL"
        )),
        Expectation::Removes(revision) if observed < revision => {
            Some(format!("has compacted its backend only to {observed}, not to {revision}"))
        }
        Expectation::Reads(_) | Expectation::Renews(..) | Expectation::Removes(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_each_violated_expectation() {
        for (expectation, right, wrong) in [
            (Expectation::Reads(7), 7, 6),
            (Expectation::Renews(0, Term(2), MemberTime::default()), 0, 1),
            (Expectation::Removes(7), 8, 6),
        ] {
            assert_eq!(contradiction(expectation, right), None, "{expectation:?}");
            assert!(contradiction(expectation, wrong).is_some(), "{expectation:?}");
        }
    }
}
