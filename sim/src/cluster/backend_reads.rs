//! Loads evicted values from the backend, and injects read errors.
//!
//! | Error | The member |
//! |---|---|
//! | A read fails | exits at once |
//! | One read returns a corrupted record | reads it again, or exits |
//! | All reads of a record are corrupted, until a restart | exits when a step needs that record |
//!
//! A supervisor restarts the member. It must never use a corrupted record.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::{Arc, Weak};
use std::{fmt, mem};

use quorate_core::store::{Revision, Values};
use quorate_timeline::{Category, Lane};

use super::cache::Records;
use super::event::Event;
use super::events;
use super::hooks::Hooks;
use super::host::Running;
use super::symptoms::Symptom;
use super::{Cluster, Name, process};
use crate::base::counters::Counter;
use crate::base::time::{MILLI, Micros, SECOND};
use crate::base::violation::{Invariant, Violation};
use crate::env::archive::{History, ReadError};
use crate::plan::Actor;

const RESTART_DELAY: Micros = 100 * MILLI;
/// Errors stop this long before the other faults, because a member may exit some steps later.
const LAST_ERROR: Micros = SECOND;
/// A read-ahead may include a corrupted record that no step needs, but not this often.
const MAX_CORRUPTED_LOADS: u32 = 100;
/// One in this many loads of a hash meets a corrupted record.
const HASH_ERROR_EVERY: u64 = 8;
/// The number of corrupted reads of a record that stays corrupted.
const ALL_READS: u32 = u32::MAX;

/// A record that stays corrupted in one backend.
#[derive(Clone, Debug)]
pub(crate) struct CorruptedRecord {
    at: Revision,
    history: Weak<History>,
}

/// Reads the requested values, if there are any. Returns one that stays corrupted. After an error,
/// call [`exit`].
pub(crate) fn load(
    cluster: &mut Cluster,
    member: usize,
    purpose: impl fmt::Display,
    values: &mut Values,
) -> Result<Option<CorruptedRecord>, ReadError> {
    let requested: Vec<Revision> = values.requested().collect();
    if requested.is_empty() {
        return Ok(None);
    }
    trace(cluster, member, purpose, &requested);
    let corruption = draw_error(cluster, member, &requested)?;
    let Some(running) = cluster.hosts[member].as_running() else { return Ok(None) };
    if let Some((at, _)) = corruption {
        let record = Records(&running.store, &[at]);
        let text = format_args!("reads a corrupted copy of {record}");
        cluster.out.trace.log(cluster.now, Lane::Member(member), Category::Faults, text);
        cluster.out.count(Counter::CorruptedReads);
    }
    running.history.load(values, corruption);
    let Some((at, ALL_READS)) = corruption else { return Ok(None) };
    Ok(Some(CorruptedRecord { at, history: Arc::downgrade(&running.history) }))
}

/// Fails the run if a hash has continued after reading this record. A hash vouches for every record,
/// unless a compaction or a snapshot has removed it meanwhile.
pub(crate) fn require_exit(cluster: &mut Cluster, member: usize, record: &CorruptedRecord) {
    let Some(running) = cluster.hosts[member].as_running() else { return };
    let is_same_backend = record.history.ptr_eq(&Arc::downgrade(&running.history));
    let is_spilled = running.history.spilled.records().contains_key(&record.at);
    if is_same_backend && !is_spilled && running.store.key_at(record.at).is_some() {
        let what = format!(
            "{} continues a hash after reading the corrupted record of {}; expected it to exit",
            Name(member),
            Records(&running.store, &[record.at])
        );
        cluster.fail(Violation::new(Invariant::Loads, what));
    }
}

/// Adds a load to the trace, unless it is empty.
pub(crate) fn trace(
    cluster: &mut Cluster,
    member: usize,
    purpose: impl fmt::Display,
    all: &[Revision],
) {
    let (Some(store), Some(first)) = (cluster.hosts[member].store(), all.first()) else { return };
    cluster.out.trace.add(cluster.now, &[member as u64, first.main.cast_unsigned()], || {
        let text = format!("loads {} for {purpose}", Records(store, all));
        events::other(member, Category::Store, text)
    });
    cluster.out.count(Counter::Loads);
}

/// Like [`load`], for the values that an actor holds.
pub(crate) fn load_in(
    cluster: &mut Cluster,
    member: usize,
    purpose: impl fmt::Display,
    values_of: fn(&mut Running) -> &mut Values,
) -> Result<(), ReadError> {
    let Some(running) = cluster.hosts[member].running() else { return Ok(()) };
    let mut values = mem::take(values_of(running));
    load(cluster, member, purpose, &mut values)?;
    if let Some(running) = cluster.hosts[member].running() {
        *values_of(running) = values;
    }
    Ok(())
}

fn may_fail(cluster: &Cluster, member: usize) -> bool {
    let (settings, host) = (&cluster.plan.settings, &cluster.hosts[member]);
    // A stalled actor might notice the error only after the faults.
    settings.read_error_every > 0
        && cluster.now + LAST_ERROR <= settings.duration
        && !Actor::ALL.iter().any(|actor| host.is_stalled(*actor))
}

/// Sometimes corrupts a record that a hash is about to read. Hashes are too rare to meet the errors
/// that all loads share.
pub(crate) fn aim_at_hash(cluster: &mut Cluster, member: usize, values: &Values) {
    let rng = cluster.keyed_rng("corrupted hash").of(member as u64).of(cluster.now);
    if cfg!(panic = "unwind")
        && may_fail(cluster, member)
        && rng.below(HASH_ERROR_EVERY) == 0
        && let Some(at) = values.requested().last()
        && let Some(running) = cluster.hosts[member].running()
    {
        running.corrupted.get_or_insert((at, 0));
    }
}

/// Returns the record that a load finds corrupted, and in how many reads.
fn draw_error(
    cluster: &mut Cluster,
    member: usize,
    requested: &[Revision],
) -> Result<Option<(Revision, u32)>, ReadError> {
    if !may_fail(cluster, member) {
        return Ok(None);
    }
    let rng = cluster.keyed_rng("read error").of(member as u64).of(cluster.now);
    let fails = rng.below(cluster.plan.settings.read_error_every) == 0;
    let Some(running) = cluster.hosts[member].running() else { return Ok(None) };
    if fails {
        let at = requested[rng.named("record").below(requested.len() as u64) as usize];
        // `step` cannot work without unwinding, which WebAssembly lacks.
        match rng.named("kind").below(if cfg!(panic = "unwind") { 3 } else { 1 }) {
            0 => return Err(ReadError::Io),
            1 => return Ok(Some((at, 1))),
            _ => running.corrupted = Some((at, 0)),
        }
    }
    let corrupted = running.corrupted.as_mut().filter(|(at, _)| requested.contains(at));
    let Some((at, loads)) = corrupted else { return Ok(None) };
    *loads += 1;
    let at = *at;
    if *loads == MAX_CORRUPTED_LOADS {
        let what = format!(
            "{} loaded the corrupted record of {} {loads} times; expected it to exit",
            Name(member),
            Records(&running.store, &[at])
        );
        cluster.fail(Violation::new(Invariant::Loads, what));
    }
    Ok(Some((at, ALL_READS)))
}

/// Runs a step that uses loaded values. After an error, call [`exit`].
pub(crate) fn step<T>(step: impl FnOnce() -> T) -> Result<T, ReadError> {
    catch_unwind(AssertUnwindSafe(step))
        .map_err(|panic| *panic.downcast().unwrap_or_else(|other| resume_unwind(other)))
}

/// Stops the process, and schedules its restart.
pub(crate) fn exit(cluster: &mut Cluster, hooks: &mut Hooks, member: usize, error: ReadError) {
    cluster.log(member, Category::Members, format_args!("exits: {error}"));
    cluster.out.count(Counter::ReadErrorExits);
    process::crash(cluster, hooks, member, false);
    cluster.schedule_after(RESTART_DELAY, Event::Start { host: member });
}

/// Stops the process until the fault ends, if its disk is failing. Returns whether it did.
pub(crate) fn exit_if_disk_fails(cluster: &mut Cluster, hooks: &mut Hooks, member: usize) -> bool {
    let fails = !cluster.hosts[member].failing.is_empty();
    if fails {
        cluster.out.symptoms.note(member, Symptom::IoError);
        cluster.log(member, Category::Members, format_args!("exits: {}", ReadError::Io));
        process::crash(cluster, hooks, member, false);
    }
    fails
}
