//! Runs the core's archiver on every member, against one shared bucket (`continuous-backup`).
//!
//! It is polled after each turn of consensus. The seed scales its limits down, so that generations
//! rotate, overflow and expire within a run.

use std::time::Duration;

use quorate_core::archive::{Archiver, Config, Failed, Lane, Listed, Notice, Now, Output, Request};
use quorate_core::raft::Entry;
use quorate_core::store::{AppliedStep, Values};
use quorate_core::wal::Identity;

use super::hooks::Hooks;
use super::symptoms::Symptom;
use super::timeline::Phase;
use super::{CLUSTER, Cluster, Name, backend_reads, values};
use crate::base::counters::Counter;
use crate::base::ids::id;
use crate::base::time::Micros;
use crate::env::bucket::{Bucket, Course, MAX_LATENESS, TIMEOUT, wall_clock};

/// The bucket, and the requests that are on their way to it or back.
#[derive(Debug, Default)]
pub struct Destination {
    pub bucket: Bucket,
    pending: Vec<Pending>,
    requests: u64,
}

#[derive(Debug)]
struct Pending {
    member: usize,
    boot: u64,
    lane: Lane,
    request: Request,
    /// When it takes effect and when it returns, until each has happened.
    effect: Option<Micros>,
    response: Option<Micros>,
    result: Result<Vec<Listed>, Failed>,
}

/// A process's archiver.
#[derive(Debug)]
pub struct Archiving {
    pub archiver: Archiver,
    values: Values,
}

/// What checkers observe of a member's archiver.
#[derive(Clone, Copy, Debug)]
pub enum ArchiveEvent<'a> {
    Created,
    Applied(&'a Entry),
    Notice(Notice),
    /// A request is slow or fails, and returns at this time.
    Disturbed(Lane, Micros),
    /// A request takes effect, as of this time.
    Effect(&'a Request, Micros),
    /// The archiver learns that a request has succeeded.
    Acknowledged(&'a Request),
    /// It has nothing more to do for now.
    Polled,
    /// The process exits after a graceful shutdown.
    Stopped,
}

/// Whether members archive. The constant lets the playground's build omit the code.
#[inline]
pub fn is_enabled(cluster: &Cluster) -> bool {
    cfg!(not(target_family = "wasm")) && cluster.plan.settings.continuous_backup
}

pub fn config(cluster: &Cluster, member: usize) -> Config {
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
    config
}

/// Whether the members' wall clocks jump. Otherwise the destination's does, because retention
/// needs one of them to be right.
pub fn member_clocks_jump(cluster: &Cluster) -> bool {
    cluster.keyed_rng("wall clocks").below(2) == 0
}

pub fn now(cluster: &Cluster, member: usize) -> Now {
    let jumps = member_clocks_jump(cluster).then(|| cluster.keyed_rng("jumps").of(member as u64));
    Now { monotonic: Duration::from_micros(cluster.now), unix_ms: wall_clock(cluster.now, jumps) }
}

/// Creates the archiver of a process that has not applied an entry yet.
pub fn start(cluster: &mut Cluster, hooks: &mut Hooks, member: usize) {
    if !is_enabled(cluster) {
        return;
    }
    let (config, now, values) =
        (config(cluster, member), now(cluster, member), values::new(cluster));
    let seed = cluster.keyed_rng("generations").of(member as u64).of(cluster.hosts[member].boots);
    let record = cluster.hosts[member].data.generations.clone();
    let Some(running) = cluster.hosts[member].running() else { return };
    let archiver = Archiver::new(config, seed.number(), record.as_deref(), &running.store, now);
    running.archiving = Some(Box::new(Archiving { archiver, values }));
    running.applier.reports_states = true;
    observe(cluster, hooks, member, ArchiveEvent::Created);
}

pub fn on_applied(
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

/// Flushes the archiver. The process exits without waiting for slow requests.
pub fn stop(cluster: &mut Cluster, hooks: &mut Hooks, member: usize) {
    let now = now(cluster, member);
    let Some(archiving) = archiving(cluster, member) else { return };
    archiving.archiver.shut_down(now);
    poll(cluster, hooks, member);
    observe(cluster, hooks, member, ArchiveEvent::Stopped);
}

pub fn poll(cluster: &mut Cluster, hooks: &mut Hooks, member: usize) {
    while is_enabled(cluster) {
        take_effects(cluster, hooks);
        for pending in cluster.destination.pending.iter().filter(|it| it.member == member) {
            if pending.result.is_ok() && pending.response.is_some_and(|at| at <= cluster.now) {
                let event = ArchiveEvent::Acknowledged(&pending.request);
                if let Err(violation) = hooks.checker.on_archive(cluster, member, event) {
                    return cluster.fail(violation);
                }
            }
        }
        let now = now(cluster, member);
        let Some(running) = cluster.hosts[member].running() else { return };
        let Some(Archiving { archiver, values }) = running.archiving.as_deref_mut() else { return };
        for pending in cluster.destination.pending.iter_mut().filter(|it| it.member == member) {
            if pending.response.take_if(|at| *at <= cluster.now).is_some() {
                archiver.complete(
                    pending.lane,
                    std::mem::replace(&mut pending.result, Err(Failed)),
                    now,
                );
            }
        }
        match backend_reads::step(|| archiver.poll(&running.store, values, now)) {
            Ok(None) => return observe(cluster, hooks, member, ArchiveEvent::Polled),
            Ok(Some(Output::Yield)) => values.load(),
            Ok(Some(Output::Request(lane, request))) => send(cluster, hooks, member, lane, request),
            Ok(Some(Output::Notice(notice))) => log(cluster, hooks, member, notice),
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

fn log(cluster: &mut Cluster, hooks: &mut Hooks, member: usize, notice: Notice) {
    cluster.log(format_args!("{} archiver: {notice}", Name(member)));
    match notice {
        Notice::Stalled(_) | Notice::NearQuota(_) | Notice::Replaced(_) => {
            cluster.out.count(Counter::BasesAbandoned);
        }
        Notice::Overflowed(_) => cluster.out.count(Counter::ArchiveOverflows),
        Notice::Started(..)
        | Notice::Completed(_)
        | Notice::Removed(_)
        | Notice::Lost(_)
        | Notice::RecordIgnored => {}
    }
    observe(cluster, hooks, member, ArchiveEvent::Notice(notice));
}

fn send(cluster: &mut Cluster, hooks: &mut Hooks, member: usize, lane: Lane, request: Request) {
    cluster.destination.requests += 1;
    let (host, now) = (&cluster.hosts[member], cluster.now);
    let course = if lane == Lane::Record {
        if host.full.is_empty() {
            Course::INSTANT
        } else {
            cluster.out.symptoms.note(member, Symptom::NoSpace);
            Course::REJECTED
        }
    } else if cluster.timeline.phase == Phase::Safety {
        Course::draw(
            cluster.keyed_rng("bucket").of(member as u64),
            now,
            cluster.destination.requests,
        )
    } else {
        Course::INSTANT
    };
    cluster.destination.pending.push(Pending {
        member,
        boot: host.boots,
        lane,
        request,
        effect: course.effect.map(|delay| now + delay),
        response: Some(now + course.response),
        result: if course.succeeds { Ok(Vec::new()) } else { Err(Failed) },
    });
    if course != Course::INSTANT {
        observe(cluster, hooks, member, ArchiveEvent::Disturbed(lane, now + course.response));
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
            observe(cluster, hooks, pending.member, ArchiveEvent::Effect(&pending.request, at));
            execute(cluster, pending, at);
        }
    }
    all.retain(|pending| pending.effect.is_some() || pending.response.is_some());
    cluster.destination.pending = all;
}

fn execute(cluster: &mut Cluster, pending: &mut Pending, at: Micros) {
    let jumps = (!member_clocks_jump(cluster)).then(|| cluster.keyed_rng("jumps"));
    let (bucket, member) = (&mut cluster.destination.bucket, Name(pending.member));
    match &pending.request {
        Request::Put(upload) => {
            bucket.0.insert(upload.name(), (upload.encode(), wall_clock(at, jumps)));
            cluster.out.add(Counter::AmbiguousUploads, u64::from(pending.result.is_err()));
            cluster.log(format_args!("{member} archiver: puts {upload:?}"));
        }
        Request::Delete(name) => {
            bucket.0.remove(name);
            cluster.log(format_args!("{member} archiver: deletes {name}"));
        }
        Request::List(directory) => {
            if let Ok(listing) = &mut pending.result {
                *listing = bucket.list(&format!("{directory}/"));
            }
        }
        Request::SaveRecord(file) => {
            cluster.hosts[pending.member].data.generations = Some(file.clone());
        }
    }
}
