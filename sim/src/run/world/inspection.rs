//! Stops a run at an event, and describes each member's state.
//!
//! The core has decided a whole step before the trace shows its first output. So the state is that
//! after the step, and a debugger stops before it.

use std::fmt::{self, Write as _};
use std::sync::mpsc::Sender;

use bytes::Bytes;
use quorate_core::api::etcdserverpb::RangeRequest;
use quorate_core::store::{Step, Store};
use quorate_core::types::{Index, NodeId};

use super::World;
use crate::base::time::{Span, TICK};
use crate::base::{panics, wording};
use crate::cluster::events::waiting;
use crate::cluster::host::Running;
use crate::cluster::{Cluster, Name};
use crate::plan::Actor;

/// The number of lines that a list may have.
const MAX_ITEMS: usize = 20;
/// The number of entries that are shown, from the end of a log.
const LAST_ENTRIES: u64 = 8;

/// The state after the step that has an event.
#[derive(Clone, Debug)]
pub struct Inspection {
    /// The number of the step. The members start in step 0.
    pub step: u64,
    /// The numbers of its events.
    pub events: std::ops::RangeInclusive<u64>,
    /// A paragraph for each member.
    pub members: String,
}

/// Waits for an event.
pub(crate) struct Inspector {
    pub event: u64,
    /// The step before which to call [`quorate_breakpoint`].
    pub breakpoint: Option<u64>,
    pub result: Sender<Inspection>,
}

/// Does nothing. A debugger that breaks here stops just before the step that `--at` selects.
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn quorate_breakpoint(event: u64) {
    std::hint::black_box(event);
}

impl World {
    /// Ends the run after the step that has the inspector's event.
    pub(crate) fn inspect(&mut self, mut inspector: Inspector) {
        inspector.after_step(&mut self.cluster, 0, 0);
        self.inspector = Some(inspector);
    }
}

impl Inspector {
    pub(crate) fn before_step(&self, step: u64) {
        if self.breakpoint == Some(step) {
            quorate_breakpoint(self.event);
        }
    }

    pub(super) fn after_step(&mut self, cluster: &mut Cluster, step: u64, earlier_events: u64) {
        let last = cluster.out.trace.last_number();
        if last < self.event && cluster.out.verdict.is_none() {
            return;
        }
        let describe = |member| {
            // A failed assertion may have left the member inconsistent.
            let text = panics::catch(|| Member(cluster, member).to_string());
            text.unwrap_or_else(|panic| format!("{}: cannot be shown: {panic}\n", Name(member)))
        };
        let members = Vec::from_iter((0..cluster.hosts.len()).map(describe)).join("\n");
        let _ = self.result.send(Inspection { step, events: earlier_events + 1..=last, members });
        cluster.out.verdict.get_or_insert(Ok(()));
    }
}

/// Displays the state of a member.
struct Member<'a>(&'a Cluster, usize);

impl fmt::Display for Member<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(cluster, member) = *self;
        let (host, log) = (&cluster.hosts[member], cluster.raft_model.log(member));
        let state = super::member_state::summary(cluster, member).state;
        let stalled = Actor::ALL.iter().filter(|actor| host.is_stalled(**actor));
        let stalled = Vec::from_iter(stalled.map(|actor| actor.word())).join(", ");
        writeln!(f, "{}: {state}, start {}", Name(member), host.boots)?;
        section(f, "Stalled", (!stalled.is_empty()).then_some(stalled))?;
        match host.as_running() {
            Some(running) => {
                raft(f, cluster, member, running)?;
                store(f, running)?;
                clients(f, running)?;
            }
            None if host.is_spare => {}
            None => {
                section(
                    f,
                    "WAL",
                    [format!("{}, entries {}..{}", log.hard, log.base, log.last_id())],
                )?;
                section(f, "Backend", [format!("synced up to {}", host.data.synced_position())])?;
            }
        }
        section(f, "Waits for", waiting::reasons(cluster, member))
    }
}

fn raft(f: &mut fmt::Formatter<'_>, cluster: &Cluster, member: usize, it: &Running) -> fmt::Result {
    let node = it.consensus.raft_node();
    let log = node.log();
    let name = |id: Option<NodeId>| wording::members(id);
    let mut role = format!(
        "{} in term {}, leader {}, voted for {}",
        node.role(),
        node.current_term(),
        name(node.leader_id()),
        name(node.voted_for())
    );
    if node.votes_received().next().is_some() {
        write!(role, ", has the votes of {}", wording::members(node.votes_received()))?;
    }
    if !node.is_leader() {
        let (elapsed, timeout) = (node.election_elapsed(), node.randomized_election_timeout());
        write!(role, ", timer {} of {}", Span(elapsed.0 * TICK), Span(timeout.0 * TICK))?;
    }
    section(f, "Raft", [role])?;
    let (base, last, durable, commit) =
        (log.base(), log.last(), log.durable_index(), log.commit_index());
    let applied = node.last_applied();
    let indexes =
        format!("base {base}, last {last}, durable {durable}, commit {commit}, applied {applied}");
    let model = cluster.raft_model.log(member);
    let entry = |index| {
        let digest = model.at(Index(index))?;
        Some(format!("{index}@{} {}", digest.term, cluster.out.labels.of(digest)))
    };
    let first = last.index.0.saturating_sub(LAST_ENTRIES) + 1;
    let entries = Vec::from_iter((first..=last.index.0).filter_map(entry)).join(", ");
    section(f, "Log", [indexes].into_iter().chain((!entries.is_empty()).then_some(entries)))?;
    let learners = it.store.members().iter().filter(|listed| listed.is_learner);
    let learners = wording::members(learners.map(|listed| NodeId(listed.id)));
    let (voters, index) = (wording::voters(node.membership()), log.membership_index());
    section(f, "Members", [format!("{voters}, as of entry {index}; learners {learners}")])?;
    let progress = node.followers().map(|(id, follower)| {
        let (matched, next) = (follower.match_index(), follower.next_index());
        format!("n{id}: match {matched}, next {next}, {}", follower.state_name())
    });
    section(f, "Progress", progress)
}

fn store(f: &mut fmt::Formatter<'_>, running: &Running) -> fmt::Result {
    let store = &running.store;
    let revisions = format!(
        "revision {}, compacted to {}, applied {}, hash {:016x}",
        store.revision(),
        store.compact_revision(),
        store.applied(),
        store.state_hash()
    );
    section(f, "Store", [revisions])?;
    let (written, synced) = (running.written, running.stored);
    section(f, "Backend", [format!("written up to entry {written}, synced up to {synced}")])?;
    let keys = panics::catch(|| keys(store));
    section(f, "Keys", keys.unwrap_or_else(|panic| vec![format!("cannot be read: {panic}")]))?;
    let clock = running.consensus.clock();
    let leases = store.leases().map(|(id, span)| {
        let mut text = format!("{}: TTL {}, granted by entry {}", id.0, span.ttl, span.since);
        if let Some(remaining) = span.remaining {
            text += &format!(", checkpoint {remaining}");
        }
        if let Some((_, deadline)) = running.consensus.lease_deadlines().find(|it| it.0 == id) {
            text += &format!(", {} left", Span(deadline.0.saturating_sub(clock.0) * TICK));
        }
        let keys = store.keys_of(id).take(MAX_ITEMS).map(|key| key.escape_ascii().to_string());
        text + &format!(", keys [{}]", Vec::from_iter(keys).join(", "))
    });
    section(f, "Leases", leases)
}

fn keys(store: &Store) -> Vec<String> {
    let all = Bytes::from_static(&[0]);
    let request = RangeRequest {
        key: all.clone(),
        range_end: all,
        keys_only: true,
        ..RangeRequest::default()
    };
    let Ok(Step::Done(response)) = store.range(&request, None, usize::MAX) else {
        return vec![format!("{}, which cannot be listed without the backend", store.keys())];
    };
    let mut lines = Vec::new();
    for kv in &response.kvs {
        let (key, version, lease) = (kv.key.escape_ascii(), kv.version, kv.lease);
        let (created, modified) = (kv.create_revision, kv.mod_revision);
        let lease = if lease == 0 { String::new() } else { format!(", lease {lease}") };
        lines.push(format!(
            "{key}: created {created}, modified {modified}, version {version}{lease}"
        ));
    }
    lines
}

fn clients(f: &mut fmt::Formatter<'_>, running: &Running) -> fmt::Result {
    let hub = running.hub.state();
    let watchers = hub.watchers().map(|watcher| {
        let (stream, id, keys) = (watcher.stream, watcher.id, watcher.keys.range());
        let (group, next) = (watcher.group, watcher.next_revision);
        let unread = hub.queued(stream).unwrap_or_default();
        format!(
            "{stream} watch={id} on {keys}: {group}, needs revision {next}, {unread} bytes unread"
        )
    });
    section(f, "Watchers", watchers)?;
    if hub.counts().streams > 0 {
        let (published, queued) = (hub.published(), running.hub.queued().count());
        section(f, "Hub", [format!("published revision {published}, {queued} inputs queued")])?;
    }
    let waiting = running.waiters.iter();
    let waiting = waiting.map(|(id, call)| format!("{} waits as request {id}", call.origin()));
    let queued = running.calls.iter().map(|call| format!("{} waits for the router", call.origin()));
    let loading = running.loader.calls().map(|origin| format!("{origin} waits for the backend"));
    let renewals = running.keep_alives.pending.iter();
    let renewals = renewals
        .map(|(id, (_, lease))| format!("a renewal of lease {} waits as request {id}", lease.0));
    section(f, "Requests", waiting.chain(queued).chain(loading).chain(renewals))
}

/// Writes some lines under a label, or nothing if there are none.
fn section(
    f: &mut fmt::Formatter<'_>,
    label: &str,
    lines: impl IntoIterator<Item = String>,
) -> fmt::Result {
    let (mut lines, mut label) = (lines.into_iter(), label);
    for line in lines.by_ref().take(MAX_ITEMS) {
        writeln!(f, "  {:<11}{line}", std::mem::take(&mut label))?;
    }
    match lines.count() {
        0 => Ok(()),
        more => writeln!(f, "  {label:<11}and {more} more"),
    }
}
