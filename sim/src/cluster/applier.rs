//! The applier and the storage actor: committed entries change the store, and later the backend.
//!
//! The backend lags behind the store, and a crash may roll it back to an earlier batch. The WAL
//! keeps every entry that the backend has not synced. An incoming snapshot replaces the store
//! before any later entry is applied.

use std::fmt;

use prost::Message as _;
use quorate_core::api::wire::Command;
use quorate_core::api::wire::command::Action;
use quorate_core::member::Input;
use quorate_core::raft::Entry;
use quorate_core::request::{RequestOutcome, requester_of};
use quorate_core::store::{Effects, Revision, Row, Store};
use quorate_core::types::{LeaseId, LogId};
use quorate_core::watch::WatchInput;
use quorate_timeline::Category;

use super::checker::{AppliedEntry, Check};
use super::events;
use super::hooks::Hooks;
use super::{
    Cluster, Name, activities, archiver, backend_reads, membership, releases, router, snapshotter,
    sweeper, values, watch_hub,
};
use crate::base::counters::Counter;
use crate::base::subjects;
use crate::base::trace::Link;
use crate::base::violation::{Invariant, Violation};
use crate::cluster::raft_model::State;
use crate::plan::{Actor, Moment};

/// Applies the entries up to the snapshot, installs the snapshot, and applies the rest.
pub(crate) fn run(cluster: &mut Cluster, hooks: &mut Hooks, member: usize) -> Check {
    let Some(boot) = cluster.hosts[member].boot() else { return Ok(()) };
    let Some(running) = cluster.hosts[member].running() else { return Ok(()) };
    let delays_install = running.applier.is_suspended() && running.snapshots.install.is_some();
    cluster.out.add(Counter::InstallsMidEntry, u64::from(delays_install));
    if running.applier.values().is_waiting() {
        let index = running.store.applied().index.next();
        if backend_reads::exit_if_disk_fails(cluster, hooks, member) {
            return Ok(());
        }
        let purpose = format_args!("entry {index}");
        if let Err(error) =
            backend_reads::load_in(cluster, member, purpose, |it| it.applier.values())
        {
            backend_reads::exit(cluster, hooks, member, error);
        }
    }
    let Some(running) = cluster.hosts[member].running() else { return Ok(()) };
    let mut entries = std::mem::take(&mut running.entries);
    let before = running
        .snapshots
        .install
        .map_or(0, |snapshot| entries.partition_point(|entry| entry.index <= snapshot.index));
    let mut applied = apply_all(cluster, hooks, member, &entries[..before])?;
    if applied == before && cluster.is_alive(member, boot) {
        snapshotter::install(cluster, hooks, member)?;
    }
    if applied == before && cluster.is_alive(member, boot) {
        applied += apply_all(cluster, hooks, member, &entries[before..])?;
    }
    if applied < entries.len()
        && cluster.is_alive(member, boot)
        && let Some(running) = cluster.hosts[member].running()
    {
        running.entries.splice(..0, entries.drain(applied..));
        running.consensus.apply_progressed();
        cluster.wake_after(member, Actor::Applier, values::step_pause(cluster, member));
        activities::observe(cluster, member);
        hooks.moment(cluster, member, Moment::Suspends);
    }
    Ok(())
}

/// Applies entries until one needs another step. Returns the number that finished.
fn apply_all(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    entries: &[Entry],
) -> Result<usize, Violation> {
    if entries.is_empty() {
        return Ok(0);
    }
    let resumes = cluster.hosts[member].as_running().is_some_and(|it| it.applier.is_suspended());
    let compacted = |cluster: &Cluster| cluster.hosts[member].store().map(Store::compact_revision);
    let compacted_before = compacted(cluster);
    let was_compacting = cluster.hosts[member].store().is_some_and(Store::has_pending_compaction);
    let (mut effects, mut applied) = (Effects::default(), 0);
    for entry in entries {
        // A suspended entry has lines of its own.
        if applied == usize::from(resumes) {
            events::store::applying(cluster, member, &entries[applied..]);
        }
        let Some(more) = apply_one(cluster, hooks, member, entry)? else { break };
        applied += 1;
        effects.answers.extend(more.answers);
        effects.rows.extend(more.rows);
        effects.events.extend(more.events);
        effects.facts.extend(more.facts);
        effects.held.append(more.held);
        effects.log_ins.extend(more.log_ins);
        effects.auth |= more.auth;
        effects.alarms |= more.alarms;
        effects.members |= more.members;
        effects.version |= more.version;
    }
    if let Some(last) = entries[..applied].last() {
        if !was_compacting {
            sweeper::hash_step(cluster, member);
        }
        pass_effects(cluster, hooks, member, last.id(), effects)?;
    }
    if compacted(cluster) > compacted_before {
        hooks.moment(cluster, member, Moment::Compacts);
    }
    hooks.moment(cluster, member, Moment::Applies);
    Ok(applied)
}

/// Traces why an entry is suspended, and what it has changed so far.
fn trace_suspension(cluster: &mut Cluster, member: usize, entry: &Entry) {
    let Some(running) = cluster.hosts[member].running() else { return };
    let is_waiting = running.applier.values().is_waiting();
    let reason = if is_waiting { "to load values" } else { "at its step limit" };
    let (index, changes) = (entry.index, Unfinished(&running.store));
    cluster.out.trace.add(cluster.now, &[member as u64, index.0], || {
        let text = format!("suspends entry {index} {reason}, {changes}");
        events::other(member, Category::Store, text).about([subjects::entry(entry.id())])
    });
}

/// Displays the changes of a store's suspended entry.
struct Unfinished<'a>(&'a Store);

impl fmt::Display for Unfinished<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let main = self.0.revision() + 1;
        let keys = (0..u32::MAX).map_while(|sub| self.0.key_at(Revision { main, sub }));
        match keys.enumerate().last() {
            Some((sub, key)) => write!(f, "after change {} ({})", sub + 1, key.escape_ascii()),
            None => f.write_str("before its first change"),
        }
    }
}

/// Applies one entry at a time, so that the state after each of them is checked. Returns `None` if
/// the entry needs another step.
fn apply_one(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    entry: &Entry,
) -> Result<Option<Effects>, Violation> {
    events::store::note_input(cluster, member, entry);
    hooks.checker.before_apply(cluster, member, entry)?;
    let is_first = cluster.ledger.applied.is_first(entry.index.0);
    let command = is_first.then(|| Command::decode(entry.command.clone()).unwrap_or_default());
    if let Some(command) = &command {
        hooks.checker.before_first_apply(cluster, member, command)?;
    }
    let Some(running) = cluster.hosts[member].running() else { return Ok(None) };
    let v2_expiry_before = running.store.v2_next_end();
    let is_awaited = |id| running.waiters.is_own(id);
    let is_watched = running.hub.backlog.is_open();
    running.applier.has_watchers = is_watched;
    let (before, compacted) = (Visible::of(&running.store), running.store.compact_revision());
    let (entries, resumes) = (std::slice::from_ref(entry), running.applier.is_suspended());
    let step = || running.applier.step(&mut running.store, entries, is_awaited, |_, _| {});
    let step = match backend_reads::step(step) {
        Ok(step) => step,
        Err(error) => {
            backend_reads::exit(cluster, hooks, member, error);
            return Ok(None);
        }
    };
    let (name, index) = (Name(member), entry.index);
    if step.entries == 0 {
        let change = Visible::of(&running.store).change_since(&before);
        trace_suspension(cluster, member, entry);
        let Some(change) = change else { return Ok(None) };
        let what = format!("{name} has not finished entry {index}, but readers see {change}");
        return Violation::of(Invariant::ReplicaEquality, what);
    }
    if resumes {
        cluster.log(member, Category::Store, format_args!("finishes entry {index}"));
    }
    events::store::applied(cluster, member, entry, &step.effects, compacted);
    archiver::on_applied(cluster, hooks, member, entry, &step);
    let Some(running) = cluster.hosts[member].running() else { return Ok(None) };
    if running.store.v2_next_end() != v2_expiry_before {
        running.v2_expiry.recheck();
    }
    let state = State::from(&running.store);
    if step.lacks_previous && is_watched {
        watch_hub::reopen_hub(cluster, member);
    }
    cluster.raft_model.on_apply(member, entry)?;
    let check = cluster.raft_model.on_state(member, entry.index, state);
    check.map_err(|violation| cluster.ledger.applied.with_difference(violation, &step.effects))?;
    hooks.checker.on_store_change(cluster, member)?;
    if let Some(command) = &command {
        let applied = AppliedEntry { entry, command, effects: &step.effects, step: &step, state };
        record_first_apply(cluster, hooks, member, &applied)?;
    }
    hooks.checker.on_apply(cluster, member, entry, &step)?;
    let Some(running) = cluster.hosts[member].running() else { return Ok(None) };
    cluster.out.add(Counter::ValuesOmitted, step.omitted_pairs.len() as u64);
    running.hub.omitted.append(step.omitted_previous);
    running.responses.omitted.extend(step.omitted_pairs);
    Ok(Some(step.effects))
}

/// Records and checks an entry that no other member has applied.
fn record_first_apply(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    applied: &AppliedEntry,
) -> Check {
    let AppliedEntry { entry, command, effects, state, .. } = *applied;
    let expiring = expiring_lease(cluster, entry, command);
    let first = cluster.ledger.applied.record_apply(cluster.now, entry.index.0, expiring, effects);
    let Some(first_applied) = first else { return Ok(()) };
    if let Some(writes) = &mut cluster.ledger.application_writes {
        let expired = expiring.filter(|_| first_applied.lease_expired);
        writes.on_applied(cluster.now, applied, expired);
    }
    cluster.ledger.tokens.extend(effects.log_ins.iter().cloned());
    if let [(_, RequestOutcome::Applied(Ok(quorate_core::api::Response::V2(v2))))] =
        &effects.answers[..]
    {
        cluster.ledger.v2_index = v2.index;
    }
    hooks.checker.on_first_apply(cluster, member, applied)?;
    cluster.out.add(Counter::AlarmsChanged, u64::from(effects.alarms));
    cluster.out.add(Counter::LeasesExpired, u64::from(first_applied.lease_expired));
    let overtaken = expiring.is_some() && !first_applied.lease_expired;
    cluster.out.add(Counter::LeaseEndsOvertaken, u64::from(overtaken));
    if cluster.ledger.applied.record_compaction(state.compact_revision) {
        cluster.out.count(Counter::Compactions);
        let tombstone = cluster.ledger.applied.removes(state.compact_revision);
        cluster.out.add(Counter::TombstonesAtCompaction, u64::from(tombstone));
    }
    Ok(())
}

/// The state that readers see without naming a revision, which an unfinished entry must not change.
struct Visible {
    revision: i64,
    keys: usize,
    attached: Vec<(LeaseId, Vec<String>)>,
    position: Row,
}

impl Visible {
    fn of(store: &Store) -> Self {
        let keys = |id| store.keys_of(id).map(|key| String::from_utf8_lossy(key).into()).collect();
        Self {
            revision: store.revision(),
            keys: store.keys(),
            attached: store.leases().map(|(id, _)| (id, keys(id))).collect(),
            position: store.position_row(),
        }
    }

    fn change_since(&self, before: &Self) -> Option<String> {
        let mut leases = self.attached.iter().zip(&before.attached);
        Some(if self.revision != before.revision {
            format!("revision {}; expected {}", self.revision, before.revision)
        } else if self.keys != before.keys {
            format!("{} keys; expected {}", self.keys, before.keys)
        } else if self.attached.len() != before.attached.len() {
            format!("{} leases; expected {}", self.attached.len(), before.attached.len())
        } else if let Some(((id, keys), (_, old))) = leases.find(|(now, before)| now != before) {
            format!("the keys {keys:?} on lease {id}; expected {old:?}")
        } else if self.position != before.position {
            "a new applied index, checksum, size or feature level; expected no change".to_owned()
        } else {
            return None;
        })
    }
}

fn pass_effects(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    id: LogId,
    effects: Effects,
) -> Check {
    let version = effects.version;
    let Some(running) = cluster.hosts[member].running() else { return Ok(()) };
    running.image.push(effects.rows);
    // Calls that wait until compacted history is removed have already taken effect.
    let mut held = effects.held.clone();
    held.synced(Some(i64::MAX));
    running.held.append(effects.held);
    // As in the server, consensus is woken only if it needs this input. Otherwise it sees it on its
    // next turn.
    let awaited = !effects.facts.is_empty() || running.consensus.awaits_store();
    running.inbox.push(Input::Applied { id, facts: effects.facts });
    running.tokens.learn(effects.log_ins);
    if effects.auth {
        let auth = WatchInput::auth(&running.store);
        watch_hub::send(cluster, member, auth);
    }
    if effects.members {
        membership::members_changed(cluster, hooks, member);
    }
    watch_hub::publish(cluster, hooks, member, effects.events)?;
    cluster.ledger.outcomes.record_responses(&held.release());
    cluster.ledger.outcomes.record_responses(&effects.answers);
    router::deliver_responses(cluster, hooks, member, effects.answers);
    if awaited {
        hooks.checker.on_apply_wakeup(cluster, member)?;
        cluster.wake(member, Actor::Consensus);
    }
    cluster.wake_after(member, Actor::Storage, cluster.plan.settings.backend_batch_interval);
    sweeper::wake_sweeper(cluster, member);
    if version {
        releases::exit_if_too_old(cluster, hooks, member);
    }
    Ok(())
}

/// Writes the next batch to the backend. If there is nothing to write, syncs the backend when that
/// is due.
pub(crate) fn run_storage(cluster: &mut Cluster, hooks: &mut Hooks, member: usize) {
    let settings = &cluster.plan.settings;
    let (batch_interval, sync_interval, write_latency) = (
        settings.backend_batch_interval,
        settings.backend_sync_interval,
        settings.disk_write_latency,
    );
    let Some(running) = cluster.hosts[member].running() else { return };
    if running.snapshots.is_replacing_backend() {
        return snapshotter::replace_backend_step(cluster, hooks, member);
    }
    if write_batch(cluster, hooks, member) {
        cluster.wake_after(member, Actor::Storage, write_latency);
        return hooks.moment(cluster, member, Moment::Stores);
    }
    let Some(running) = cluster.hosts[member].running() else { return };
    let due = running.synced_at + sync_interval;
    // A physical compaction responds only once the removal is synced.
    let is_awaited = running.held.would_release(running.removed);
    if is_awaited || (running.written > running.stored && cluster.now >= due) {
        sync_storage(cluster, hooks, member);
    } else if running.written > running.stored {
        cluster.wake_after(member, Actor::Storage, batch_interval.min(due - cluster.now).max(1));
    }
}

/// Writes the remaining rows at a graceful shutdown.
pub(crate) fn flush(cluster: &mut Cluster, hooks: &mut Hooks, member: usize) {
    let running = cluster.hosts[member].as_running();
    if running.is_some_and(|it| it.snapshots.is_idle()) {
        while write_batch(cluster, hooks, member) {}
    }
}

/// Returns whether there was a batch, and the continuous backup did not hold it back.
fn write_batch(cluster: &mut Cluster, hooks: &mut Hooks, member: usize) -> bool {
    let Some(running) = cluster.hosts[member].running() else { return false };
    // The last step of a compaction may change no rows, but a call may still be waiting for it.
    let (removed, removed_in_backend) = (running.store.removed(), running.removed);
    let awaited =
        running.held.would_release(removed) && !running.held.would_release(removed_in_backend);
    if running.batches.is_empty() && (running.image.bytes() > 0 || awaited) {
        running.batches = running.image.take(&running.store).into();
    }
    let Some(index) = running.batches.front().map(|batch| batch.applied.index) else {
        return false;
    };
    if !archiver::may_write(cluster, hooks, member, index, awaited) {
        return false;
    }
    let host = &mut cluster.hosts[member];
    let Some(running) = host.running() else { return false };
    let Some(batch) = running.batches.pop_front() else { return false };
    (running.written, running.removed) = (batch.applied.index, batch.removed);
    let event = || events::other(member, Category::Store, format!("stores {}", batch.applied));
    cluster.out.trace.add(cluster.now, &[member as u64, batch.applied.index.0], event);
    cluster.out.trace.link(cluster.now, Link::Batch(member));
    running.history.write(&batch);
    host.data.store.write(batch.rows);
    sweeper::wake_sweeper(cluster, member);
    cluster.report(hooks.checker.on_backend_step(cluster, member, "write"));
    true
}

fn sync_storage(cluster: &mut Cluster, hooks: &mut Hooks, member: usize) {
    let host = &mut cluster.hosts[member];
    host.data.store.sync();
    cluster.report(hooks.checker.on_backend_step(cluster, member, "sync"));
    let Some(running) = cluster.hosts[member].running() else { return };
    running.stored = running.written;
    running.synced_at = cluster.now;
    running.inbox.push(Input::Stored(running.stored));
    running.held.synced(running.removed);
    let responses = running.held.release();
    cluster.wake(member, Actor::Consensus);
    router::deliver_responses(cluster, hooks, member, responses);
}

/// Returns the lease that an entry removes, unless a client requested the removal.
fn expiring_lease(cluster: &Cluster, entry: &Entry, command: &Command) -> Option<LeaseId> {
    let is_from_client =
        requester_of(&entry.command).is_some_and(|id| cluster.ledger.outcomes.is_from_client(id));
    match command.action.as_ref()? {
        Action::LeaseEnd(end) => Some(LeaseId(end.id)),
        Action::LeaseRevoke(revoke) if !is_from_client => Some(LeaseId(revoke.id)),
        Action::LeaseRevoke(_)
        | Action::Put(_)
        | Action::DeleteRange(_)
        | Action::Txn(_)
        | Action::Compact(_)
        | Action::LeaseGrant(_)
        | Action::LeaseCheckpoint(_)
        | Action::Configuration(_)
        | Action::Auth(_)
        | Action::Alarm(_)
        | Action::RaisedAlarm(_)
        | Action::MemberChange(_)
        | Action::Voters(_)
        | Action::Downgrade(_)
        | Action::Running(_)
        | Action::V2Change(_)
        | Action::Publish(_) => None,
    }
}
