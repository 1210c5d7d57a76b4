//! Runs the core's archiver on every member, against one shared bucket (`continuous-backup`).
//!
//! It is polled after each turn of consensus. The seed scales its limits down, so that generations
//! rotate, overflow and expire within a run.

use std::time::Duration;

use quorate_core::archive::coordinator::{
    Action, BackendWrite, Coordinator, Event, Job, Response, Saved, Slot, SpoolFile, Task,
};
use quorate_core::archive::{Config, Failed, Generation, Notice, Now, Request};
use quorate_core::raft::Entry;
use quorate_core::store::{AppliedStep, Values};
use quorate_core::types::Index;
use quorate_core::wal::Identity;
use quorate_timeline::Category;

use super::archive_faults::{self, ArchiveFaults};
use super::hooks::Hooks;
use super::symptoms::Symptom;
use super::timeline::Phase;
use super::{CLUSTER, Cluster, applier, backend_reads};
use crate::base::counters::Counter;
use crate::base::ids::id;
use crate::base::time::Micros;
use crate::env::bucket::{Bucket, Course, MAX_LATENESS, TIMEOUT, generation_of, wall_clock};
use crate::plan::Actor;

/// The bucket, and the requests that are on their way to it or back.
#[derive(Debug, Default)]
pub(crate) struct Destination {
    pub bucket: Bucket,
    pub faults: ArchiveFaults,
    pending: Vec<Pending>,
    requests: u64,
    /// The requests that only verify the archive. They have their own numbers, so that they do not
    /// change which of the others meet a fault.
    verifications: u64,
}

#[derive(Debug)]
struct Pending {
    member: usize,
    boot: u64,
    slot: Slot,
    task: Task,
    /// When it takes effect and when it returns, until each has happened.
    effect: Option<Micros>,
    response: Option<Micros>,
    result: Result<Response, Failed>,
}

/// A process's archiver.
#[derive(Debug)]
pub(crate) struct Archiving {
    pub archiver: Coordinator,
    values: Values,
    /// Whether a backend batch waits for it.
    holds_batch: bool,
    /// The last batch that has become urgent. It stays so until it is written.
    urgent_batch: Option<Index>,
}

/// What checkers observe of a member's archiver.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ArchiveEvent<'a> {
    Created,
    Applied(&'a Entry),
    Logged(Event),
    /// A request is slow or fails, and returns at this time.
    Disturbed(Slot, Micros),
    /// A request takes effect, as of this time.
    Effect(&'a Task, Micros),
    /// The archiver learns that a request has succeeded.
    Acknowledged(&'a Task),
    /// The backend may advance to this entry. An urgent write cannot wait for the destination.
    Released {
        index: Index,
        is_urgent: bool,
    },
    /// It has nothing more to do for now.
    Polled,
    /// The process exits after a graceful shutdown.
    Stopped,
}

/// Whether members archive. The constant lets the playground's build omit the code.
#[inline]
pub(crate) fn is_enabled(cluster: &Cluster) -> bool {
    cfg!(not(target_family = "wasm")) && cluster.plan.settings.continuous_backup
}

pub(crate) fn config(cluster: &Cluster, member: usize) -> Config {
    let rng = cluster.keyed_rng("archiver");
    let pick = |name, all: [u64; 3]| all[rng.named(name).below(3) as usize];
    let identity = Identity { cluster: CLUSTER, member: id(member) };
    let mut config = Config::new(identity, "member", "sim://bucket");
    config.max_lag = Duration::from_millis(pick("lag", [100, 300, 1000]));
    config.retention = Duration::from_secs(pick("retention", [1, 2, 5]));
    config.stall_timeout = Duration::from_micros(TIMEOUT);
    config.quota = Some(cluster.plan.settings.quota_bytes).filter(|bytes| *bytes > 0);
    config.buffer_bytes = pick("buffer", [4 << 10, 16 << 10, 1 << 20]) as usize;
    config.object_bytes = pick("object", [1 << 10, 4 << 10, 64 << 10]) as usize;
    config.chunk_bytes = pick("chunk", [200, 1000, 4000]) as usize;
    config.generation_bytes = pick("generation", [1 << 10, 8 << 10, 1 << 20]);
    if cluster.plan.settings.archive_faults {
        config.buffer_bytes = config.buffer_bytes.min(8 << 10);
        (config.object_bytes, config.small_base_bytes) = (config.buffer_bytes / 8, 100);
    }
    config.spool_bytes = pick("spool", [1, 4, 64]) * config.buffer_bytes as u64;
    config
}

/// Whether the members' wall clocks jump. Otherwise the destination's does, because retention
/// needs one of them to be right.
pub(crate) fn member_clocks_jump(cluster: &Cluster) -> bool {
    cluster.keyed_rng("wall clocks").below(2) == 0
}

pub(crate) fn now(cluster: &Cluster, member: usize) -> Now {
    let jumps = member_clocks_jump(cluster).then(|| cluster.keyed_rng("jumps").of(member as u64));
    Now { monotonic: Duration::from_micros(cluster.now), unix_ms: wall_clock(cluster.now, jumps) }
}

/// Returns what the destination's clock showed at the time `at`.
pub(crate) fn destination_clock(cluster: &Cluster, at: Micros) -> u64 {
    wall_clock(at, (!member_clocks_jump(cluster)).then(|| cluster.keyed_rng("jumps")))
}

/// Creates the archiver of a process that has not applied an entry yet.
pub(crate) fn start(cluster: &mut Cluster, hooks: &mut Hooks, member: usize) {
    if !is_enabled(cluster) {
        return;
    }
    let (config, now, values) = (config(cluster, member), now(cluster, member), Values::deferred());
    let seed = cluster.keyed_rng("generations").of(member as u64).of(cluster.hosts[member].boots);
    let data = &cluster.hosts[member].data;
    let (record, state) = (data.generations.clone(), data.backup_state.clone());
    let files = data.backup_spool.iter();
    let spool =
        Vec::from_iter(files.filter_map(|(name, it)| SpoolFile::parse(name, it.len() as u64)));
    let saved = Saved { record: record.as_deref(), state: state.as_deref(), spool: &spool };
    let Some(running) = cluster.hosts[member].running() else { return };
    let archiver = Coordinator::new(config, seed.number(), saved, &running.store, now);
    running.archiving =
        Some(Box::new(Archiving { archiver, values, holds_batch: false, urgent_batch: None }));
    running.applier.reports_states = true;
    observe(cluster, hooks, member, ArchiveEvent::Created);
}

pub(crate) fn on_applied(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    entry: &Entry,
    step: &AppliedStep,
) {
    if !is_enabled(cluster) {
        return;
    }
    let now = now(cluster, member);
    let Some(running) = cluster.hosts[member].running() else { return };
    let Some(archiving) = &mut running.archiving else { return };
    archiving.archiver.on_applied(&running.store, std::slice::from_ref(entry), step, now);
    observe(cluster, hooks, member, ArchiveEvent::Applied(entry));
}

/// Whether the backend may write the batch that ends at `index`. Some batches become urgent at
/// random, as they do in the server when the next one is full.
pub(crate) fn may_write(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    index: Index,
    is_awaited: bool,
) -> bool {
    if !is_enabled(cluster) {
        return true;
    }
    let rng = cluster.keyed_rng("full batch").of(member as u64).of(index.0);
    let is_urgent = is_awaited || rng.of(cluster.now / TIMEOUT).below(4) == 0;
    let now = now(cluster, member);
    let Some(archiving) = archiving(cluster, member) else { return true };
    let is_urgent = is_urgent || archiving.urgent_batch == Some(index);
    archiving.urgent_batch = is_urgent.then_some(index);
    let decision = archiving.archiver.poll_backend_write(index, is_urgent, now);
    archiving.holds_batch = decision == BackendWrite::Wait;
    if decision == BackendWrite::Write {
        observe(cluster, hooks, member, ArchiveEvent::Released { index, is_urgent });
    }
    decision == BackendWrite::Write
}

/// Flushes the archiver, and then the backend. The process exits without waiting for slow requests.
pub(crate) fn stop(cluster: &mut Cluster, hooks: &mut Hooks, member: usize) {
    let now = now(cluster, member);
    let Some(archiving) = archiving(cluster, member) else { return };
    archiving.archiver.shut_down(now);
    poll(cluster, hooks, member);
    applier::flush(cluster, hooks, member);
    observe(cluster, hooks, member, ArchiveEvent::Stopped);
}

pub(crate) fn poll(cluster: &mut Cluster, hooks: &mut Hooks, member: usize) {
    while is_enabled(cluster) {
        take_effects(cluster, hooks);
        archive_faults::inject(cluster, member);
        for pending in cluster.destination.pending.iter().filter(|it| it.member == member) {
            if pending.result.is_ok() && pending.response.is_some_and(|at| at <= cluster.now) {
                let event = ArchiveEvent::Acknowledged(&pending.task);
                if let Err(violation) = hooks.checker.on_archive(cluster, member, event) {
                    return cluster.fail(violation);
                }
            }
        }
        let (now, disk) = (now(cluster, member), archive_faults::disk(cluster, member));
        let view = cluster.hosts[member].view().filter(|view| view.leader.is_some());
        let Some(running) = cluster.hosts[member].running() else { return };
        let Some(Archiving { archiver, values, holds_batch, .. }) =
            running.archiving.as_deref_mut()
        else {
            return;
        };
        for pending in cluster.destination.pending.iter_mut().filter(|it| it.member == member) {
            if pending.response.take_if(|at| *at <= cluster.now).is_some() {
                archiver.complete(
                    pending.slot,
                    std::mem::replace(&mut pending.result, Err(Failed)),
                    now,
                );
            }
        }
        archiver.set_disk(archiver.needs_disk().then_some(disk));
        archiver.set_commit_index(view.map(|view| view.commit), now);
        match backend_reads::step(|| archiver.poll(&running.store, values, now)) {
            Ok(None) => {
                if *holds_batch {
                    cluster.wake(member, Actor::Storage);
                }
                return observe(cluster, hooks, member, ArchiveEvent::Polled);
            }
            Ok(Some(Action::Yield)) => values.load(),
            Ok(Some(Action::Start(slot, task))) => send(cluster, hooks, member, slot, task),
            Ok(Some(Action::Log(event))) => log(cluster, hooks, member, event),
            Err(error) => return backend_reads::exit(cluster, hooks, member, error),
        }
    }
}

fn archiving(cluster: &mut Cluster, member: usize) -> Option<&mut Archiving> {
    cluster.hosts[member].running()?.archiving.as_deref_mut()
}

fn observe(cluster: &mut Cluster, hooks: &mut Hooks, member: usize, event: ArchiveEvent) {
    cluster.report(hooks.checker.on_archive(cluster, member, event));
}

fn log(cluster: &mut Cluster, hooks: &mut Hooks, member: usize, event: Event) {
    cluster.log(member, Category::Snapshots, format_args!("archiver: {event}"));
    match event {
        Event::Notice(Notice::Stalled(_) | Notice::NearQuota(_) | Notice::Replaced(_)) => {
            cluster.out.count(Counter::BasesAbandoned);
        }
        Event::Notice(Notice::Overflowed(_)) | Event::Discarded(..) => {
            cluster.out.count(Counter::ArchiveOverflows);
        }
        Event::Delayed(_) => cluster.out.count(Counter::BasesDelayed),
        Event::Missing(_) => cluster.out.count(Counter::GenerationsMissed),
        Event::Notice(_)
        | Event::Continued(..)
        | Event::BacklogLost(..)
        | Event::Resumed
        | Event::Returned(_)
        | Event::Accepted(_)
        | Event::StateIgnored
        | Event::Defective(_)
        | Event::Forked(_) => {}
    }
    observe(cluster, hooks, member, ArchiveEvent::Logged(event));
}

fn send(cluster: &mut Cluster, hooks: &mut Hooks, member: usize, slot: Slot, task: Task) {
    let (mut course, now) = (draw_course(cluster, member, slot, &task), cluster.now);
    if let Task::Request(_, Some(timeout)) = task {
        course = course.canceled_after(timeout.as_micros() as Micros);
    }
    cluster.destination.pending.push(Pending {
        member,
        boot: cluster.hosts[member].boots,
        slot,
        task,
        effect: course.effect.map(|delay| now + delay),
        response: Some(now + course.response),
        result: if course.succeeds { Ok(Response::Done) } else { Err(Failed) },
    });
    if course != Course::INSTANT {
        observe(cluster, hooks, member, ArchiveEvent::Disturbed(slot, now + course.response));
    }
}

fn draw_course(cluster: &mut Cluster, member: usize, slot: Slot, task: &Task) -> Course {
    let Destination { requests, verifications, .. } = &mut cluster.destination;
    let count = if matches!(slot, Slot::Job(Job::Scrub | Job::Coverage)) {
        verifications
    } else {
        requests
    };
    *count += 1;
    let number = *count;
    let rng = cluster.keyed_rng("bucket").of(member as u64);
    let has_faults = cluster.plan.settings.archive_faults;
    if task.is_in_data_directory() && !cluster.hosts[member].full.is_empty() {
        cluster.out.symptoms.note(member, Symptom::NoSpace);
        Course::REJECTED
    } else if task.is_in_data_directory() || cluster.timeline.phase != Phase::Safety {
        Course::INSTANT
    } else if slot == Slot::Job(Job::Spool) || matches!(task, Task::ReadSpool(_)) {
        match rng.named("spool").of(number).below(100) {
            0 if has_faults => Course::REJECTED,
            1..5 => Course { effect: Some(0), response: TIMEOUT / 10, succeeds: true },
            _ => Course::INSTANT,
        }
    } else if has_faults {
        Course::draw_severe(rng, cluster.now, number)
    } else {
        Course::draw(rng, cluster.now, number)
    }
}

/// Executes the requests of all members that have arrived by now, in order.
fn take_effects(cluster: &mut Cluster, hooks: &mut Hooks) {
    let mut all = std::mem::take(&mut cluster.destination.pending);
    all.sort_by_key(|pending| pending.effect);
    for pending in &mut all {
        if !cluster.is_alive(pending.member, pending.boot) {
            pending.response = None;
            pending.effect.take_if(|at| *at > cluster.now + MAX_LATENESS);
        }
        if let Some(at) = pending.effect.take_if(|at| *at <= cluster.now) {
            observe(cluster, hooks, pending.member, ArchiveEvent::Effect(&pending.task, at));
            execute(cluster, pending, at);
        }
    }
    all.retain(|pending| pending.effect.is_some() || pending.response.is_some());
    cluster.destination.pending = all;
}

fn execute(cluster: &mut Cluster, pending: &mut Pending, at: Micros) {
    let (modified, member) = (destination_clock(cluster, at), pending.member);
    let (bucket, data) = (&mut cluster.destination.bucket, &mut cluster.hosts[pending.member].data);
    let mut response = Response::Done;
    match &pending.task {
        Task::Request(Request::Put(upload), _) => {
            bucket.0.insert(upload.name(), (upload.encode(), modified));
            cluster.destination.faults.on_upload(pending.member, &upload.name());
            cluster.out.add(Counter::AmbiguousUploads, u64::from(pending.result.is_err()));
            cluster.log(member, Category::Snapshots, format_args!("archiver: puts {upload:?}"));
        }
        Task::Request(Request::Delete(name), _) => {
            bucket.0.remove(name);
            cluster.log(member, Category::Snapshots, format_args!("archiver: deletes {name}"));
        }
        Task::Request(Request::List(directory), _) => {
            response = Response::Listing(bucket.list(&format!("{directory}/")));
        }
        Task::ListGenerations => {
            let mut ids = Vec::from_iter(bucket.0.keys().flat_map(|it| generation_of(it).parse()));
            ids.dedup();
            response = Response::Generations(ids);
        }
        Task::Inspect(id) => {
            let listing = bucket.list(&format!("{}/", id.directory()));
            response = Response::Generation(Generation::of(*id, listing));
        }
        Task::Verify(object) => {
            let stored = bucket.0.get(&object.listed.name);
            let is_intact = stored.is_some_and(|(content, _)| object.verify(content).is_ok());
            response = Response::IsIntact(is_intact);
        }
        Task::PutReport(name, file) => {
            drop(bucket.0.insert(name.clone(), (file.clone(), modified)));
        }
        Task::Request(Request::SaveRecord(file), _) => data.generations = Some(file.clone()),
        Task::SaveState(file) => data.backup_state = Some(file.clone()),
        Task::SetMarker(exists) => data.has_backup_marker = *exists,
        Task::CheckMarker => response = Response::HasMarker(data.has_backup_marker),
        Task::WriteSpool(file, upload) => {
            data.backup_spool.insert(file.file_name(), upload.encode());
        }
        Task::ReadSpool(file) => {
            let upload = data.backup_spool.get(&file.file_name()).and_then(|it| file.decode(it));
            response = upload.map_or(Response::IsIntact(false), Response::Segment);
            cluster.out.count(Counter::SegmentsSpooled);
        }
        Task::RemoveSpool(file) => drop(data.backup_spool.remove(&file.file_name())),
    }
    if pending.result.is_ok() {
        pending.result = Ok(response);
    }
}
