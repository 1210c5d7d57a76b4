//! The events of the consensus actor: its inputs, its decisions and its messages.

use quorate_core::api::wire::Command;
use quorate_core::member::{Input, Round};
use quorate_core::raft::{self, Custom, Entry, Envelope, Message, RoleKind};
use quorate_core::request::{Request, RequestOutcome, requester_of};
use quorate_core::types::{Index, LogId, RequestId};
use quorate_core::wal::Write;
use quorate_timeline::{Category, EntryStep, Event, Kind, Subject};

use super::{PendingWrite, of, other, store};
use crate::base::ids::index_of;
use crate::base::keyed_rng::fold;
use crate::base::time::{Micros, Span, TICK};
use crate::base::trace::Link;
use crate::base::{subjects, wording};
use crate::cluster::Cluster;
use crate::cluster::raft_model::Turn;
use crate::env::network::encoded;

pub(crate) fn role_name(role: RoleKind) -> &'static str {
    match role {
        RoleKind::Follower => "follower",
        RoleKind::PreCandidate => "pre-candidate",
        RoleKind::Candidate => "candidate",
        RoleKind::Leader => "leader",
    }
}

/// A member sends a message, whose encoding hashes to `digest`.
pub(crate) fn send(cluster: &mut Cluster, member: usize, envelope: &Envelope, digest: u64) {
    cluster.out.trace.add(cluster.now, &[member as u64, envelope.to.0, digest], || {
        let message = raft::kind(&envelope.message).to_owned();
        let kind = Kind::Send { message, to: index_of(envelope.to) };
        of(member, kind, format!("send {envelope}")).about(subjects_of(envelope))
    });
    cluster.out.trace.link(cluster.now, Link::Message(digest));
    if let Some(link) = append_link(envelope) {
        cluster.out.trace.link(cluster.now, link);
    }
}

/// A link's queue merges consecutive AppendEntries. The result ends like the last of them.
fn append_link(envelope: &Envelope) -> Option<Link> {
    let Message::AppendEntries(request) = &envelope.message else { return None };
    let end = request.entries.last().map_or(request.prev_log.index, |entry| entry.index);
    Some(Link::Append(envelope.from.0, envelope.to.0, end.0))
}

/// A message enters a member's inbox. It had left its sender by the time `sent`.
pub(crate) fn arrival(cluster: &mut Cluster, member: usize, envelope: &Envelope, sent: Micros) {
    if cluster.out.trace.has_reader()
        && let Some(running) = cluster.hosts[member].running()
    {
        let digest = fold(&encoded(envelope));
        let linked = |link| cluster.out.trace.linked(link, sent);
        let cause = linked(Link::Message(digest)).or_else(|| linked(append_link(envelope)?));
        running.shown.arrivals.push_back((digest, cause));
    }
}

/// Consensus is about to handle an input. Single ticks are left out, because there are too many.
pub(crate) fn input(cluster: &mut Cluster, member: usize, input: &Input) {
    let numbers = match input {
        Input::Tick(ticks) if ticks.0 <= 1 => return,
        // The content was hashed when the message was sent.
        Input::Receive(envelope) => [0, envelope.from.0, 0],
        Input::Persisted(receipt) => [1, receipt.number(), 0],
        Input::Applied { id, .. } => [2, id.index.0, id.term.0],
        Input::Stored(index) => [3, index.0, 0],
        Input::Request(id, _) => [4, id.boot, id.n],
        Input::Tick(_)
        | Input::ChunkRead { .. }
        | Input::ChunkWritten { .. }
        | Input::Installed(_)
        | Input::PeerRelease(..)
        | Input::Unreachable(_) => [5, 0, 0],
    };
    let [kind, first, second] = numbers;
    let event = cluster.out.trace.has_reader().then(|| describe_input(cluster, member, input));
    let event = || event.expect("only a trace with a reader needs it");
    cluster.out.trace.add(cluster.now, &[member as u64, kind, first, second], event);
}

fn describe_input(cluster: &mut Cluster, member: usize, input: &Input) -> Event {
    let linked = |link| cluster.out.trace.linked(link, cluster.now);
    let shown = &mut cluster.hosts[member].running().expect("it has an input").shown;
    let mut text = input.to_string();
    match input {
        Input::Receive(envelope) => {
            let digest = fold(&encoded(envelope));
            let position = shown.arrivals.iter().position(|(other, _)| *other == digest);
            let cause = position.and_then(|position| shown.arrivals.remove(position)?.1);
            let kind = Kind::Receive { message: raft::kind(&envelope.message).to_owned() };
            of(member, kind, text).about(subjects_of(envelope)).caused_by(cause)
        }
        Input::Persisted(receipt) => {
            let (mut entries, mut cause) = (Vec::new(), None);
            while let Some(write) = shown.writes.pop_front_if(|it| it.number <= receipt.number()) {
                entries.extend(write.entries);
                cause = Some(write.event);
            }
            if !entries.is_empty() {
                text += &format!(", entries {}", span(&entries));
            }
            entry_event(member, EntryStep::Persisted, text, &entries).caused_by(cause)
        }
        Input::Request(id, request) => {
            let cause = linked(Link::Request(id.member.0, id.boot, id.n));
            let mut event = other(member, Category::Raft, text).about([subjects::request(*id)]);
            if let Request::KeepAlive(lease) | Request::TimeToLive(lease) = request {
                event.subjects.push(subjects::lease(*lease));
            }
            event.caused_by(cause)
        }
        Input::Applied { .. } => {
            other(member, Category::Raft, text).caused_by(linked(Link::Apply(member)))
        }
        Input::Stored(_) => {
            other(member, Category::Store, text).caused_by(linked(Link::Batch(member)))
        }
        Input::ChunkRead { .. } | Input::ChunkWritten { .. } | Input::Installed(_) => {
            other(member, Category::Snapshots, text)
        }
        Input::Tick(_) | Input::PeerRelease(..) | Input::Unreachable(_) => {
            other(member, Category::Raft, text)
        }
    }
}

/// Consensus has handled its inputs. This precedes all checks, so that the trace shows a decision
/// that one of them rejects.
pub(crate) fn decisions(cluster: &mut Cluster, member: usize, turn: &Turn, round: &Round) {
    role(cluster, member, turn);
    let mut last = turn.before.last;
    for write in &round.writes {
        if cluster.out.trace.has_reader() {
            log_changes(cluster, member, turn, write, last);
            last = write.entries.last().map_or(last, Entry::id);
        }
        persist(cluster, member, write);
    }
    if cluster.out.trace.has_reader() {
        voters(cluster, member);
        progress(cluster, member);
        commit(cluster, member, turn);
        deadlines(cluster, member);
        for (id, outcome) in &round.answers {
            response(cluster, member, turn, *id, outcome);
        }
    }
}

fn role(cluster: &mut Cluster, member: usize, Turn { before, after }: &Turn) {
    if (before.role, before.term) == (after.role, after.term) {
        return;
    }
    cluster.out.trace.add(cluster.now, &[member as u64, after.term.0], || {
        let (role, term) = (role_name(after.role), after.term.0);
        let text = if after.role == RoleKind::Leader {
            format!("leads term {term}")
        } else {
            format!("turns {role} in term {term}")
        };
        of(member, Kind::Role { role, term: Some(term) }, text)
    });
}

/// Shows the entries that a write replaces in a log that ended at `last`, and those that a leader
/// has created.
fn log_changes(cluster: &mut Cluster, member: usize, turn: &Turn, write: &Write, last: LogId) {
    let (trace, now) = (&mut cluster.out.trace, cluster.now);
    if let Some(first) = write.entries.first().filter(|first| first.index <= last.index) {
        let text = format!("truncates its log from index {}; it ended at {last}", first.index);
        let indexes = (first.index.0..=last.index.0).map(|index| subjects::index(Index(index)));
        trace
            .add_detail(now, || of(member, Kind::Entry(EntryStep::Truncated), text).about(indexes));
    }
    let leads = |term| {
        [turn.before, turn.after].iter().any(|it| it.role == RoleKind::Leader && it.term == term)
    };
    for entry in write.entries.iter().filter(|entry| leads(entry.term)) {
        let command: Command = prost::Message::decode(entry.command.clone()).unwrap_or_default();
        let (description, about) = store::describe(&command);
        let text = format!("appends {}: {description}", entry.id());
        let event = entry_event(member, EntryStep::Appended, text, &[entry.id()]);
        trace.add_detail(now, || event.about(about));
    }
}

fn persist(cluster: &mut Cluster, member: usize, write: &Write) {
    let Write { number, hard_state: hard, entries, compact_through } = write;
    let vote = hard.vote.map_or(0, |vote| vote.0);
    let last = entries.last().map(Entry::id).unwrap_or_default();
    let (count, discarded) = (entries.len() as u64, compact_through.unwrap_or_default().index.0);
    let numbers =
        [member as u64, *number, hard.term.0, vote, count, last.index.0, last.term.0, discarded];
    let ids = || Vec::from_iter(entries.iter().map(Entry::id));
    let event = || entry_event(member, EntryStep::Written, format!("persist {write}"), &ids());
    cluster.out.trace.add(cluster.now, &numbers, event);
    if cluster.out.trace.has_reader()
        && let Some(running) = cluster.hosts[member].running()
    {
        let event = cluster.out.trace.last_number();
        running.shown.writes.push_back(PendingWrite { number: *number, event, entries: ids() });
    }
}

fn voters(cluster: &mut Cluster, member: usize) {
    let Some(running) = cluster.hosts[member].running() else { return };
    let node = running.consensus.raft_node();
    if running.shown.voters != *node.membership() {
        running.shown.voters.clone_from(node.membership());
        let (voters, index) = (wording::voters(node.membership()), node.log().membership_index());
        let event = of(member, Kind::Voters, format!("has the {voters}, as of entry {index}"));
        cluster.out.trace.add_detail(cluster.now, || event);
    }
}

fn progress(cluster: &mut Cluster, member: usize) {
    let Some(running) = cluster.hosts[member].running() else { return };
    let node = running.consensus.raft_node();
    running.shown.progress.retain(|id, _| node.progress(*id).is_some());
    for (id, progress) in node.followers() {
        let (matched, mode) = (progress.match_index(), progress.state_name());
        if running.shown.progress.insert(id, (matched, mode)) != Some((matched, mode)) {
            let text =
                format!("tracks n{id}: match {matched}, next {}, {mode}", progress.next_index());
            let event = of(member, Kind::Progress, text).about([subjects::node(id)]);
            cluster.out.trace.add_detail(cluster.now, || event);
        }
    }
}

fn commit(cluster: &mut Cluster, member: usize, Turn { before, after }: &Turn) {
    let Some(running) = cluster.hosts[member].as_running() else { return };
    if after.commit <= before.commit {
        return;
    }
    let log = running.consensus.raft_node().log();
    let id = |index| Some(LogId { index: Index(index), term: log.term(Index(index))? });
    let first = before.commit.next().max(log.base().index);
    let entries = Vec::from_iter((first.0..=after.commit.0.min(log.last().index.0)).filter_map(id));
    let text = match entries.last() {
        Some(last) if last.index == after.commit => format!("commits {}", span(&entries)),
        Some(_) | None => format!("commits up to index {}", after.commit),
    };
    let event = entry_event(member, EntryStep::Committed, text, &entries);
    cluster.out.trace.add_detail(cluster.now, || event);
    cluster.out.trace.link(cluster.now, Link::Commit(member));
}

fn deadlines(cluster: &mut Cluster, member: usize) {
    let Some(running) = cluster.hosts[member].running() else { return };
    let consensus = &running.consensus;
    if consensus.lease_deadlines().eq(running.shown.deadlines.iter().map(|(id, at)| (*id, *at))) {
        return;
    }
    let before =
        std::mem::replace(&mut running.shown.deadlines, consensus.lease_deadlines().collect());
    for (lease, deadline) in consensus.lease_deadlines() {
        if before.get(&lease) != Some(&deadline) {
            let left = Span(deadline.0.saturating_sub(consensus.clock().0) * TICK);
            let text = format!("sets the deadline of lease {} to {left} from now", lease.0);
            let event = other(member, Category::Clients, text).about([subjects::lease(lease)]);
            cluster.out.trace.add_detail(cluster.now, || event);
        }
    }
}

fn response(cluster: &mut Cluster, member: usize, turn: &Turn, id: RequestId, it: &RequestOutcome) {
    let (commit, applied) = (turn.after.commit, turn.after.applied);
    let result = match it {
        RequestOutcome::Ready => "ready".to_owned(),
        RequestOutcome::Readable => format!("readable, at commit {commit} and applied {applied}"),
        RequestOutcome::Lease(Some(life)) => format!("{life} left"),
        RequestOutcome::Lease(None) => "no such lease".to_owned(),
        RequestOutcome::Failed(reason) => reason.to_string(),
        RequestOutcome::Applied(_) | RequestOutcome::Moved => "done".to_owned(),
    };
    let event = other(member, Category::Clients, format!("decides request {id}: {result}"));
    cluster.out.trace.add_detail(cluster.now, || event.about([subjects::request(id)]));
}

pub(super) fn entry_event(member: usize, step: EntryStep, text: String, ids: &[LogId]) -> Event {
    of(member, Kind::Entry(step), text).about(ids.iter().copied().map(subjects::entry))
}

/// Shows the first and the last of some entries.
fn span(entries: &[LogId]) -> String {
    match entries {
        [] => "nothing".to_owned(),
        [only] => only.to_string(),
        [first, .., last] => format!("{first}..{last}"),
    }
}

/// Returns the two members of a message, and the entries or requests that it carries or confirms.
fn subjects_of(envelope: &Envelope) -> Vec<Subject> {
    let Envelope { from, to, message, .. } = envelope;
    let mut all = vec![subjects::node(*from), subjects::node(*to)];
    match message {
        Message::AppendEntries(append) => {
            all.extend(append.entries.iter().map(|entry| subjects::entry(entry.id())));
        }
        Message::AppendAccepted { match_index } => all.push(subjects::index(*match_index)),
        Message::Custom(Custom::Forward { command } | Custom::Returned { command, .. }) => {
            all.extend(requester_of(command).map(subjects::request));
        }
        Message::Custom(Custom::LeaseRequests { boot, requests }) => {
            for request in requests {
                all.push(subjects::request(RequestId { member: *from, boot: *boot, n: request.n }));
                all.push(subjects::lease(request.lease));
            }
        }
        Message::Custom(Custom::LeaseResponses { boot, responses, .. }) => {
            for response in responses {
                all.push(subjects::request(RequestId { member: *to, boot: *boot, n: response.n }));
            }
        }
        Message::RequestVote { .. }
        | Message::RequestVoteResponse { .. }
        | Message::PreVote { .. }
        | Message::PreVoteResponse { .. }
        | Message::AppendRejected { .. }
        | Message::Heartbeat { .. }
        | Message::HeartbeatResponse { .. }
        | Message::ReadIndex { .. }
        | Message::ReadIndexResponse { .. }
        | Message::InstallSnapshot { .. }
        | Message::SnapshotAck { .. }
        | Message::SnapshotRejected { .. }
        | Message::RecoveryRequest { .. }
        | Message::RecoveryChunk { .. }
        | Message::RecoveryAck { .. }
        | Message::TimeoutNow => {}
    }
    all
}
