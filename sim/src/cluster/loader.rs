//! The threads that load values for clients, driven by the core's [`LoadQueue`] as in the server.
//!
//! Time passes before a thread starts, before it reads, and before it returns the values. So a
//! compaction, an eviction or a snapshot install can come at each of these points.

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::{fmt, mem};

use quorate_core::router::Route;
use quorate_core::store::{CacheBypass, LoadQueue, QueuedLoad, Values};
use quorate_core::watch::StreamId;

use super::backend_reads::CorruptedRecord;
use super::event::ReadEvent;
use super::hooks::Hooks;
use super::origin::CallOrigin;
use super::{
    Cluster, activities, backend_reads, cache, lazy_responses, router, slow_readers, stream_queues,
    values,
};
use crate::base::counters::Counter;
use crate::base::time::{Micros, SECOND};
use crate::plan::{Moment, Settings};

/// The loads of one process, numbered in the order of their arrival.
#[derive(Debug)]
pub(crate) struct Loader {
    queue: LoadQueue<u64>,
    bypass: CacheBypass,
    loads: BTreeMap<u64, Load>,
    next: u64,
}

#[derive(Debug)]
struct Load {
    waiter: Waiter,
    values: Values,
    /// `None` for a repeated load, which is neither retried nor offered to the cache.
    queued: Option<QueuedLoad>,
    /// For a hash: a requested record whose every read is corrupted.
    corrupted: Option<CorruptedRecord>,
}

/// What continues after a load.
#[derive(Debug)]
pub(crate) enum Waiter {
    Call(CallOrigin, Box<Route>),
    SlowReader(u32),
    Response(CallOrigin, u64),
    Stream(StreamId),
}

/// A decision of the core about a load, for the invariants.
#[derive(Clone, Copy, Debug)]
pub(crate) enum LoadDecision {
    Queued(u64, QueuedLoad),
    Repeated {
        load: u64,
        starts_thread: bool,
    },
    Retried(u64, Option<QueuedLoad>),
    /// An idle thread takes this load, or exits.
    Taken(Option<u64>),
    Bypassed,
    Offered {
        found_cache_full: bool,
    },
}

impl Loader {
    pub(crate) fn new(settings: &Settings) -> Self {
        let queue = LoadQueue::new(max_threads(settings));
        Self { queue, bypass: CacheBypass::default(), loads: BTreeMap::new(), next: 0 }
    }

    /// Returns the number of unfinished loads.
    pub(crate) fn len(&self) -> usize {
        self.loads.len()
    }

    /// Returns the calls that wait for a load before their response.
    pub(crate) fn calls(&self) -> impl Iterator<Item = CallOrigin> {
        self.loads.values().filter_map(|load| match load.waiter {
            Waiter::Call(origin, _) => Some(origin),
            Waiter::SlowReader(_) | Waiter::Response(..) | Waiter::Stream(_) => None,
        })
    }
}

impl Waiter {
    /// Of the observer's requests, only hashes read the backend.
    fn is_hash(&self) -> bool {
        matches!(self, Self::Call(CallOrigin::Observer, _))
    }
}

impl fmt::Display for Waiter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Call(origin, _) | Self::Response(origin, _) => Purpose(*origin).fmt(f),
            Self::SlowReader(number) => Purpose(CallOrigin::SlowRead(*number)).fmt(f),
            Self::Stream(stream) => stream.fmt(f),
        }
    }
}

/// Displays the call that a load is for.
pub(crate) struct Purpose(pub CallOrigin);

impl fmt::Display for Purpose {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let CallOrigin::Client(client, number) = self.0 {
            write!(f, "request #{number} of c{client}")
        } else if let CallOrigin::SlowRead(number) = self.0 {
            write!(f, "slow reader {number}")
        } else {
            f.write_str("a background request")
        }
    }
}

pub(crate) fn max_threads(settings: &Settings) -> NonZeroUsize {
    NonZeroUsize::new(settings.load_threads as usize).expect("`load-threads` is positive")
}

/// Queues a load.
pub(crate) fn push(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    waiter: Waiter,
    values: Values,
) {
    let Some(loader) = loader(cluster, member) else { return };
    let (number, queued) = (loader.next, loader.queue.push(loader.next));
    loader.next += 1;
    loader.loads.insert(number, Load { waiter, values, queued: Some(queued), corrupted: None });
    cluster.report(hooks.checker.on_load(cluster, member, LoadDecision::Queued(number, queued)));
    activities::observe(cluster, member);
    wait(cluster, member, number, queued);
    hooks.moment(cluster, member, Moment::Loads);
}

/// Queues the load of a value that a slow reader had to release.
pub(crate) fn push_repeated(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    reader: u32,
    values: Values,
) {
    let Some(loader) = loader(cluster, member) else { return };
    let (load, starts_thread) = (loader.next, loader.queue.push_repeated(loader.next));
    loader.next += 1;
    let waiter = Waiter::SlowReader(reader);
    loader.loads.insert(load, Load { waiter, values, queued: None, corrupted: None });
    cluster.out.count(Counter::LoadsRepeated);
    let decision = LoadDecision::Repeated { load, starts_thread };
    cluster.report(hooks.checker.on_load(cluster, member, decision));
    if starts_thread {
        start_thread(cluster, member);
    }
}

/// Retries a load that has not finished in time.
pub(crate) fn retry(cluster: &mut Cluster, hooks: &mut Hooks, member: usize, number: u64) {
    let Some(loader) = loader(cluster, member) else { return };
    let Some(Load { queued: Some(load), .. }) = loader.loads.get_mut(&number) else { return };
    let queued = loader.queue.retry(*load);
    *load = queued.unwrap_or(*load);
    cluster.report(hooks.checker.on_load(cluster, member, LoadDecision::Retried(number, queued)));
    if let Some(queued) = queued {
        cluster.out.count(Counter::LoadsRetried);
        wait(cluster, member, number, queued);
    }
}

fn wait(cluster: &mut Cluster, member: usize, number: u64, queued: QueuedLoad) {
    if queued.starts_thread {
        start_thread(cluster, member);
    }
    let delay = (queued.retry_after.as_micros() as Micros).max(1);
    router::schedule(cluster, member, delay, ReadEvent::LoadIsLate(number));
}

fn start_thread(cluster: &mut Cluster, member: usize) {
    let delay = cluster.plan.settings.scheduling_delay;
    router::schedule(cluster, member, delay, ReadEvent::ThreadStarts);
}

/// Gives an idle thread its next load.
pub(crate) fn take(cluster: &mut Cluster, hooks: &mut Hooks, member: usize) {
    let Some(next) = loader(cluster, member).map(|loader| loader.queue.take()) else { return };
    cluster.report(hooks.checker.on_load(cluster, member, LoadDecision::Taken(next)));
    if let Some(number) = next {
        router::schedule(cluster, member, latency(cluster, member), ReadEvent::LoadReads(number));
    }
}

/// Reads the backend.
pub(crate) fn read(cluster: &mut Cluster, hooks: &mut Hooks, member: usize, number: u64) {
    if backend_reads::exit_if_disk_fails(cluster, hooks, member) {
        return;
    }
    let Some(mut load) = remove(cluster, member, number) else { return };
    if load.waiter.is_hash() {
        backend_reads::aim_at_hash(cluster, member, &load.values);
    }
    let read = backend_reads::load(cluster, member, &load.waiter, &mut load.values);
    if load.waiter.is_hash() {
        load.corrupted = read.clone().ok().flatten();
    }
    if let Some(loader) = loader(cluster, member) {
        loader.loads.insert(number, load);
    }
    if let Err(error) = read {
        return backend_reads::exit(cluster, hooks, member, error);
    }
    router::schedule(cluster, member, latency(cluster, member), ReadEvent::LoadReturns(number));
}

/// Offers the loaded values to the cache, and repeats the step that requested them.
pub(crate) fn finish(cluster: &mut Cluster, hooks: &mut Hooks, member: usize, number: u64) {
    let Some(Load { waiter, values, queued, corrupted }) = remove(cluster, member, number) else {
        return;
    };
    take(cluster, hooks, member);
    if queued.is_some() {
        offer(cluster, hooks, member, &values);
    }
    match waiter {
        Waiter::Call(origin, mut route) => {
            *route.values() = values;
            router::advance(cluster, hooks, member, origin, *route);
            if let Some(record) = corrupted {
                backend_reads::require_exit(cluster, member, &record);
            }
        }
        Waiter::SlowReader(reader) => slow_readers::send(cluster, hooks, member, reader, values),
        Waiter::Response(_, number) => lazy_responses::send(cluster, hooks, member, number, values),
        Waiter::Stream(stream) => {
            stream_queues::load(cluster, hooks, member, stream, values);
            stream_queues::flush(cluster, hooks, member, stream);
        }
    }
}

fn offer(cluster: &mut Cluster, hooks: &mut Hooks, member: usize, values: &Values) {
    let is_free = cluster.keyed_rng("store lock").of(member as u64).of(cluster.now).below(8) > 0;
    let Some(bypass) = loader(cluster, member).map(|it| mem::take(&mut it.bypass)) else { return };
    let mut decision = LoadDecision::Bypassed;
    bypass.offer(values, || {
        let was_full = is_free.then(|| cache::admit(cluster, hooks, member, values));
        decision = LoadDecision::Offered { found_cache_full: was_full == Some(true) };
        was_full
    });
    if let Some(loader) = loader(cluster, member) {
        loader.bypass = bypass;
    }
    cluster.out.add(Counter::CacheBypasses, u64::from(matches!(decision, LoadDecision::Bypassed)));
    cluster.report(hooks.checker.on_load(cluster, member, decision));
}

/// Returns the time of half a load. Slow loads are most frequent and longest before a snapshot, so
/// that they span its install.
fn latency(cluster: &Cluster, member: usize) -> Micros {
    let (settings, rng) =
        (&cluster.plan.settings, cluster.keyed_rng("load latency").of(cluster.now));
    let may_be_long = settings.slow_loads && cluster.now + 2 * SECOND < settings.duration;
    if may_be_long && rng.named("long").below(3) == 0 && values::needs_snapshot(cluster, member) {
        1 + rng.below(3 * SECOND / 2)
    } else if values::is_slow(cluster, member) {
        values::within_faults(cluster, 100 << rng.below(12))
    } else {
        1
    }
}

fn remove(cluster: &mut Cluster, member: usize, number: u64) -> Option<Load> {
    loader(cluster, member)?.loads.remove(&number)
}

fn loader(cluster: &mut Cluster, member: usize) -> Option<&mut Loader> {
    Some(&mut cluster.hosts[member].running()?.loader)
}
