//! The events of the applier: an entry's command, and what it does to the store.

use quorate_core::api::wire::Command;
use quorate_core::api::wire::command::Action;
use quorate_core::raft::Entry;
use quorate_core::request::{RequestOutcome, requester};
use quorate_core::store::{Effects, Fact, Kind, Row, Written, pair_at};
use quorate_timeline::{Category, EntryStep, Event, Subject};

use super::other;
use super::raft::entry_event;
use crate::base::trace::Link;
use crate::base::{subjects, wording};
use crate::cluster::Cluster;

/// An event lists this many changes of an entry.
const MAX_CHANGES: usize = 4;
/// An event lists this many removed records, and the last one.
const MAX_REMOVED: usize = 8;
/// A value begins with the number of the operation that wrote it, which this many bytes show.
const VALUE_BYTES: usize = 12;

/// A member begins to apply some entries, of which there is at least one.
pub(crate) fn applying(cluster: &mut Cluster, member: usize, entries: &[Entry]) {
    let (first, last) = (&entries[0], &entries[entries.len() - 1]);
    let (trace, now) = (&mut cluster.out.trace, cluster.now);
    let cause = trace.linked(Link::Commit(member), now);
    trace.add(now, &[member as u64, first.index.0, last.index.0, last.term.0], || {
        let (text, ids) = (format!("apply {first}..{last}"), entries.iter().map(Entry::id));
        entry_event(member, EntryStep::Applying, text, &Vec::from_iter(ids)).caused_by(cause)
    });
    trace.link(now, Link::Apply(member));
}

/// The store is about to take a step of an entry.
pub(crate) fn note_input(cluster: &mut Cluster, member: usize, entry: &Entry) {
    if cluster.out.trace.has_reader() {
        let command: Command = prost::Message::decode(entry.command.clone()).unwrap_or_default();
        let (id, (description, _)) = (entry.id(), describe(&command));
        cluster.out.trace.note_input(format_args!("n{} applies {id}: {description}", member + 1));
    }
}

/// A member has applied an entry. Its compact revision was `compacted` before.
pub(crate) fn applied(
    cluster: &mut Cluster,
    member: usize,
    entry: &Entry,
    effects: &Effects,
    compacted: i64,
) {
    let store = cluster.hosts[member].store().expect("it has applied an entry");
    cluster.out.trace.add_detail(cluster.now, || {
        let (mut parts, mut about) = (Vec::new(), Vec::new());
        if let Some(first) = effects.events.first() {
            parts.push(format!("revision {}, {}", first.at.main, changes(&effects.events)));
            about.push(Subject::Revision(first.at.main));
        }
        for written in &effects.events {
            about.push(Subject::keys(written.record.key(), &[]));
            let lease = written.record.key_value().lease;
            about.extend((lease != 0).then_some(Subject::Lease(lease)));
        }
        for fact in &effects.facts {
            let (text, subject) = describe_fact(fact);
            parts.push(text);
            about.extend(subject);
        }
        if store.compact_revision() != compacted {
            parts.push(format!("compacts to revision {}", store.compact_revision()));
            about.push(Subject::Compaction);
        }
        for (_, outcome) in &effects.answers {
            if let RequestOutcome::Applied(Err(error)) = outcome {
                parts.push(format!("fails with \"{error}\""));
            }
        }
        if parts.is_empty() {
            parts.push(format!("stays at revision {}", store.revision()));
        }
        let text = format!("has applied {}: {}", entry.id(), parts.join("; "));
        entry_event(member, EntryStep::Applied, text, &[entry.id()]).about(about)
    });
}

/// Describes a step of a compaction, which has removed these rows.
pub(crate) fn removal(member: usize, rows: &[Row], compacted: i64) -> Event {
    let mut text =
        format!("removes {} rows for the compaction to revision {compacted}", rows.len());
    let mut puts = rows.iter().filter_map(|row| pair_at(&row.key)).map(|at| at.to_string());
    let named = Vec::from_iter(puts.by_ref().take(MAX_REMOVED));
    if !named.is_empty() {
        let more = puts.next_back().map_or_else(String::new, |last| format!(" … {last}"));
        text += &format!(": the puts at {}{more}", named.join(" "));
    }
    other(member, Category::Store, text).about((!rows.is_empty()).then_some(Subject::Compaction))
}

fn changes(all: &[Written]) -> String {
    let mut parts = Vec::new();
    for written in all.iter().take(MAX_CHANGES) {
        let kv = written.record.key_value();
        let key = kv.key.escape_ascii();
        parts.push(match written.record.kind() {
            Kind::Tombstone => format!("delete {key}"),
            Kind::Put => format!(
                "put {key}={} (version {}, created {}{})",
                value(&kv.value),
                kv.version,
                kv.create_revision,
                on_lease(kv.lease)
            ),
        });
    }
    if all.len() > MAX_CHANGES {
        parts.push(format!("and {} more", all.len() - MAX_CHANGES));
    }
    parts.join(", ")
}

fn describe_fact(fact: &Fact) -> (String, Option<Subject>) {
    let of_lease = |text, id| (text, Some(subjects::lease(id)));
    match *fact {
        Fact::LeaseGranted(id, span) => {
            of_lease(format!("grants lease {} for {}", id.0, span.ttl), id)
        }
        Fact::LeaseRevoked(id) => of_lease(format!("revokes lease {}", id.0), id),
        Fact::LeaseExpired(id) => of_lease(format!("expires lease {}", id.0), id),
        Fact::LeaseRemaining(id, Some(left)) => {
            of_lease(format!("checkpoints lease {} at {left}", id.0), id)
        }
        Fact::LeaseRemaining(id, None) => {
            of_lease(format!("resets the checkpoint of lease {}", id.0), id)
        }
        Fact::MemberListed(id, role) => (format!("lists n{id} as {role:?}"), None),
        Fact::MemberRemoved(id) => (format!("removes n{id}"), None),
        Fact::Version(version) => (format!("sets the cluster version to {version}"), None),
        Fact::Restored => ("replaces the store".to_owned(), None),
    }
}

/// Describes a command, and returns the request, the keys and the leases that it names.
pub(super) fn describe(command: &Command) -> (String, Vec<Subject>) {
    let Some(action) = &command.action else { return ("no-op".to_owned(), Vec::new()) };
    let mut about = Vec::new();
    let mut text = match action {
        Action::Put(put) => {
            about.push(Subject::keys(&put.key, &[]));
            about.extend((put.lease != 0).then_some(Subject::Lease(put.lease)));
            format!("put {}={}{}", put.key.escape_ascii(), value(&put.value), on_lease(put.lease))
        }
        Action::DeleteRange(delete) => {
            let keys = Subject::keys(&delete.key, &delete.range_end);
            let text = format!("delete {keys}");
            about.push(keys);
            text
        }
        Action::LeaseGrant(grant) => {
            about.push(Subject::Lease(grant.id));
            format!("grant lease {} for {}s", grant.id, grant.ttl)
        }
        Action::LeaseRevoke(revoke) => {
            about.push(Subject::Lease(revoke.id));
            format!("revoke lease {}", revoke.id)
        }
        Action::LeaseEnd(end) => {
            about.push(Subject::Lease(end.id));
            format!("expire lease {}, as granted by entry {}", end.id, end.since)
        }
        Action::LeaseCheckpoint(checkpoint) => {
            about.extend(checkpoint.leases.iter().map(|lease| Subject::Lease(lease.id)));
            format!("checkpoint {}", wording::brief(&checkpoint.leases))
        }
        Action::Compact(compact) => format!("compact to revision {}", compact.revision),
        Action::Txn(_)
        | Action::Configuration(_)
        | Action::Voters(_)
        | Action::MemberChange(_)
        | Action::Publish(_)
        | Action::Alarm(_)
        | Action::RaisedAlarm(_)
        | Action::Downgrade(_)
        | Action::Running(_)
        | Action::V2Change(_) => wording::brief(action),
        // An application's test may have real passwords and tokens.
        Action::Auth(_) => "a change of users, roles or tokens".to_owned(),
    };
    if let Some(id) = requester(command) {
        text += &format!(", for request {id}");
        about.push(subjects::request(id));
    }
    (text, about)
}

fn on_lease(lease: i64) -> String {
    if lease == 0 { String::new() } else { format!(", lease {lease}") }
}

/// Shows the start of a value, without the dots that pad it.
fn value(bytes: &[u8]) -> String {
    let start = bytes.iter().skip_while(|byte| **byte == b'.').take(VALUE_BYTES);
    let text = Vec::from_iter(start.copied()).escape_ascii().to_string();
    format!("\"{}\"", text.trim_end_matches('.'))
}
