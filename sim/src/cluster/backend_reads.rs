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
use crate::env::archive::ReadError;
use crate::plan::Actor;

const RESTART_DELAY: Micros = 100 * MILLI;
/// Errors stop this long before the other faults, because a member may exit some steps later.
const LAST_ERROR: Micros = SECOND;
/// A read-ahead may include a corrupted record that no step needs, but not this often.
const MAX_CORRUPTED_LOADS: u32 = 100;

/// Reads the requested values, if there are any. After an error, call [`exit`].
pub(crate) fn load(
    cluster: &mut Cluster,
    member: usize,
    purpose: impl fmt::Display,
    values: &mut Values,
) -> Result<(), ReadError> {
    let requested: Vec<Revision> = values.requested().collect();
    if requested.is_empty() {
        return Ok(());
    }
    trace(cluster, member, purpose, &requested);
    let corruption = draw_error(cluster, member, &requested)?;
    let Some(running) = cluster.hosts[member].as_running() else { return Ok(()) };
    if let Some((at, _)) = corruption {
        let record = Records(&running.store, &[at]);
        let text = format_args!("reads a corrupted copy of {record}");
        cluster.out.trace.log(cluster.now, Lane::Member(member), Category::Faults, text);
        cluster.out.count(Counter::CorruptedReads);
    }
    running.history.load(values, corruption);
    Ok(())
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

/// Returns the record that a load finds corrupted, and in how many reads.
fn draw_error(
    cluster: &mut Cluster,
    member: usize,
    requested: &[Revision],
) -> Result<Option<(Revision, u32)>, ReadError> {
    let (settings, host) = (&cluster.plan.settings, &cluster.hosts[member]);
    // A stalled actor might notice the error only after the faults.
    if settings.read_error_every == 0
        || cluster.now + LAST_ERROR > settings.duration
        || Actor::ALL.iter().any(|actor| host.is_stalled(*actor))
    {
        return Ok(None);
    }
    let rng = cluster.keyed_rng("read error").of(member as u64).of(cluster.now);
    let fails = rng.below(settings.read_error_every) == 0;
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
    Ok(Some((at, u32::MAX)))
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
