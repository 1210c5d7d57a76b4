//! The watch hub actor: sends the store's changes to watch streams.
//!
//! In some runs the hub is slow, and inputs keep arriving while it works. A stream delivers
//! messages in order until it breaks; the client then loses those that it has not read.

use std::cell::Cell;
use std::collections::VecDeque;

use quorate_core::limits::Load;
use quorate_core::store::{OmittedPrevious, Store, Values, Written};
use quorate_core::types::{Term, Ticks};
use quorate_core::watch::{
    Audience, Backlog, Dispatch, Fetch, Fetched, Hub, Settings, StoreAccess, WatchActor, WatchInput,
};

use super::checker::Check;
use super::events;
use super::hooks::Hooks;
use super::{CLUSTER, Cluster, Name, backend_reads, stream_queues, values};
use crate::base::counters::Counter;
use crate::base::ids::id;
use crate::base::time::{Micros, TICK};
use crate::base::violation::{Invariant, Violation};
use crate::env::archive::ReadError;
use crate::plan::{Actor, Moment};

/// More than a client of a plan ever has in progress.
const UNREAD_REQUESTS: usize = 1000;

/// The hub actor's state.
#[derive(Debug)]
pub(crate) struct HubActor {
    watching: WatchActor,
    inbox: VecDeque<WatchInput>,
    /// Taken out of the inbox, and not handled yet.
    inputs: VecDeque<WatchInput>,
    /// Counts the changes that wait for the hub.
    pub backlog: Backlog,
    /// The previous values that the next changes to publish omit.
    pub omitted: OmittedPrevious,
    /// Ticks that have passed since the hub ran last.
    ticks: u64,
    /// The term last reported to the hub, and whether a leader was known.
    pub leader: (Term, bool),
    /// When it last had lagging watchers.
    pub behind_at: Option<Micros>,
}

/// A store wrapper that detects reading too much history in one step.
struct MeteredStore<'a> {
    store: &'a Store,
    /// The bytes of previous values that a read holds.
    inline_bytes: usize,
    /// The size of an oversized read, excluding its last revision, and the limit.
    excess: Cell<Option<(usize, usize)>>,
}

impl StoreAccess for MeteredStore<'_> {
    fn now(&self) -> [WatchInput; 2] {
        self.store.now()
    }

    fn read(&self, fetch: Fetch, audience: &Audience<'_>, values: &mut Values) -> Fetched {
        let read = fetch.read(|| self.store, audience, self.inline_bytes, values);
        if let Fetched::Ready(WatchInput::History(past))
        | Fetched::Omitting(WatchInput::History(past), _) = &read
        {
            let last = past.changes.last().map_or(0, |change| change.at.main);
            let bytes = past
                .changes
                .iter()
                .filter(|change| change.at.main < last)
                .map(Written::bytes)
                .sum();
            if bytes > fetch.budget << 10 {
                self.excess.set(Some((bytes, fetch.budget << 10)));
            }
        }
        read
    }
}

impl HubActor {
    /// A hub without watchers, for a store at this revision.
    pub(crate) fn new(
        (settings, turn): (Settings, u64),
        backlog: Backlog,
        revision: i64,
        compacted: i64,
    ) -> Self {
        let watching = WatchActor::new(Hub::new(settings, revision, compacted));
        let watching = watching.with_max_messages(turn as usize);
        Self {
            watching,
            inbox: VecDeque::new(),
            inputs: VecDeque::new(),
            backlog,
            omitted: OmittedPrevious::default(),
            ticks: 0,
            leader: (Term(0), false),
            behind_at: None,
        }
    }

    /// Opens the backlog if there are streams, or closes it. Returns whether it was opened.
    fn update_backlog(&mut self, taken: Load, store: &Store) -> bool {
        self.backlog.taken(taken);
        let opens = self.backlog.wants_to_open(self.watching.hub().counts().streams > 0);
        if opens {
            self.inputs.extend(self.backlog.open(store));
        }
        opens
    }

    pub(crate) fn state(&self) -> &Hub {
        self.watching.hub()
    }

    /// Whether a watcher is catching up.
    pub(crate) fn has_unsynced(&self) -> bool {
        self.watching.hub().counts().slow > 0
    }

    /// The inputs that it has not handled yet.
    pub(crate) fn queued(&self) -> impl Iterator<Item = &WatchInput> {
        self.inputs.iter().chain(&self.inbox)
    }

    /// Takes the inbox as the next batch, unless the previous batch is unfinished.
    fn begin(&mut self) {
        if self.inputs.is_empty() {
            self.inputs.append(&mut self.inbox);
        }
    }

    /// Completes the inputs of a turn. The elapsed time comes last.
    fn prepare(&mut self) {
        self.begin();
        let ticks = std::mem::take(&mut self.ticks);
        if ticks > 0 {
            self.inputs.push_back(WatchInput::Tick(Ticks(ticks)));
        }
    }
}

pub(crate) fn hub_settings(cluster: &Cluster, member: usize) -> Settings {
    let settings = &cluster.plan.settings;
    Settings {
        cluster: CLUSTER,
        member: id(member),
        queue: settings.watch_queue_bytes as usize,
        all_queues: 2 * settings.watch_queue_bytes as usize,
        least_queue: settings.watch_queue_bytes as usize / 4,
        unread_requests: UNREAD_REQUESTS,
        message: settings.watch_response_bytes as usize,
        fragment: settings.watch_fragment_bytes as usize,
        fetch: settings.watch_fetch_changes as usize,
        watchers_per_step: settings.watchers_per_step as usize,
        progress: Ticks((settings.watch_progress_interval / TICK).max(1)),
        leaderless: Ticks((3 * settings.election_timeout / TICK).max(1)),
        seed: cluster.keyed_rng("hub").of(member as u64).of(cluster.hosts[member].boots).number(),
    }
}

/// An empty backlog, with the limit of the plan.
pub(crate) fn backlog(cluster: &Cluster) -> Backlog {
    Backlog::new(cluster.plan.settings.watch_backlog_bytes as usize)
}

/// Passes the applier's changes to the hub, unless its backlog is closed.
pub(crate) fn publish(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    changes: Vec<Written>,
) -> Check {
    let Some(running) = cluster.hosts[member].running() else { return Ok(()) };
    let was_open = running.hub.backlog.is_open();
    let input = running.hub.backlog.forward(changes, &running.store);
    let omitted = std::mem::take(&mut running.hub.omitted);
    if input.is_some() {
        running.hub.watching.add_omitted(omitted);
    }
    let closed = was_open && !running.hub.backlog.is_open();
    cluster.out.add(Counter::BacklogsFull, u64::from(closed));
    if closed {
        hooks.checker.on_backlog_closed(cluster, member)?;
    }
    let Some(input) = input else { return Ok(()) };
    hooks.checker.before_publish(cluster, member)?;
    send(cluster, member, input);
    Ok(())
}

/// Makes the hub resynchronize with the store, after changes that could not be published.
pub(crate) fn reopen_hub(cluster: &mut Cluster, member: usize) {
    let Some(running) = cluster.hosts[member].running() else { return };
    running.hub.backlog.close();
    cluster.wake(member, Actor::Hub);
}

/// Puts an input into the inbox of the hub.
pub(crate) fn send(cluster: &mut Cluster, member: usize, input: WatchInput) {
    stream_queues::on_input(cluster, member, &input);
    if cluster.hosts[member].as_running().is_none() {
        return;
    }
    events::watches::input(cluster, member, &input);
    if let Some(running) = cluster.hosts[member].running() {
        running.hub.inbox.push_back(input);
    }
    wake_hub(cluster, member);
}

/// Advances the hub's clock, and notifies it of a change of term or leader availability.
pub(crate) fn tick(cluster: &mut Cluster, member: usize, ticks: u64) {
    let Some(running) = cluster.hosts[member].running() else { return };
    let view = running.view;
    let leader = (view.term, view.leader.is_some() && !running.disks.hides_leader());
    let hub = &mut running.hub;
    hub.ticks += ticks;
    let changed = hub.leader != leader;
    if changed {
        hub.leader = leader;
        hub.inbox.push_back(WatchInput::Leader { term: leader.0, known: leader.1 });
    }
    let due = hub.watching.hub().next_timeout().is_some_and(|rest| rest.0 <= hub.ticks);
    if changed || due {
        cluster.wake(member, Actor::Hub);
    }
}

/// Wakes the hub. In some runs it is slow until the cluster has recovered from the faults.
fn wake_hub(cluster: &mut Cluster, member: usize) {
    let settings = &cluster.plan.settings;
    let slow = if cluster.timeline.healthy_since.is_none() { settings.watch_hub_delay } else { 0 };
    let time = cluster.now;
    cluster.wake_after(member, Actor::Hub, slow.max(settings.scheduling_delay));
    let early =
        slow > 0 && cluster.keyed_rng("hub begins").of(member as u64).of(time).happens(500_000);
    if early && let Some(running) = cluster.hosts[member].running() {
        running.hub.begin();
    }
}

/// Loads the values that the next chunk of history needs.
pub(crate) fn load(
    cluster: &mut Cluster,
    member: usize,
    mut values: Values,
) -> Result<(), ReadError> {
    backend_reads::load(cluster, member, "watchers", &mut values)?;
    if let Some(running) = cluster.hosts[member].running() {
        running.hub.watching.loaded(values);
    }
    Ok(())
}

pub(crate) fn run(cluster: &mut Cluster, hooks: &mut Hooks, member: usize) -> Check {
    let Some(running) = cluster.hosts[member].running() else { return Ok(()) };
    running.hub.prepare();
    let mut inputs = std::mem::take(&mut running.hub.inputs);
    let offered = inputs.len();
    events::watches::note_inputs(cluster, member, &inputs);
    hooks.checker.on_hub_inputs(cluster, member, &inputs)?;
    let inline_bytes = values::inline_bytes(cluster, member);
    let Some(running) = cluster.hosts[member].running() else { return Ok(()) };
    let hub = &mut running.hub;
    let store = MeteredStore { store: &running.store, inline_bytes, excess: Cell::default() };
    let dispatch = match backend_reads::step(|| hub.watching.drain(&mut inputs, &store)) {
        Ok(dispatch) => dispatch,
        Err(error) => {
            backend_reads::exit(cluster, hooks, member, error);
            return Ok(());
        }
    };
    let taken = offered - inputs.len();
    let left_work =
        !dispatch.more && hub.watching.drain(&mut inputs, &store) != Dispatch::default();
    hub.inputs = inputs;
    if let Some((bytes, max)) = store.excess.get() {
        let what = format!(
            "{} read {bytes} bytes of history at once; expected at most {max}",
            Name(member)
        );
        return Violation::of(Invariant::BoundedMemory, what);
    }
    events::watches::regrouped(cluster, member);
    hooks.checker.on_hub_turn(cluster, member, taken, &dispatch)?;
    if left_work {
        let what = format!(
            "the watch hub of {} went idle, but another step had output; expected none",
            Name(member)
        );
        return Violation::of(Invariant::NoMissedWakeup, what);
    }
    let is_slow = values::is_slow(cluster, member);
    let Some(running) = cluster.hosts[member].running() else { return Ok(()) };
    let hub = &mut running.hub;
    let is_lagging = hub.has_unsynced();
    if is_lagging {
        hub.behind_at = Some(cluster.now);
    }
    let opened = hub.update_backlog(dispatch.taken, &running.store);
    let mut has_more = dispatch.more || opened || !hub.inbox.is_empty();
    match hub.watching.take_load() {
        Some(values) if is_slow => running.hub_load = Some(values),
        Some(values) => {
            if let Err(error) = load(cluster, member, values) {
                backend_reads::exit(cluster, hooks, member, error);
                return Ok(());
            }
            has_more = true;
        }
        None => {}
    }
    if dispatch.more {
        cluster.out.count(Counter::CatchUps);
    }
    if has_more {
        wake_hub(cluster, member);
    }
    for (stream, message) in dispatch.messages {
        if message.event_count() == 0 {
            hooks.checker.on_hub_response(cluster, member, message.head())?;
        }
        stream_queues::push(cluster, hooks, member, stream, message);
    }
    for (stream, reason) in dispatch.endings {
        stream_queues::end(cluster, hooks, member, stream, reason);
    }
    if let Some(running) = cluster.hosts[member].running() {
        running.streams.has_replaced_changes &= has_more;
    }
    if is_lagging {
        hooks.moment(cluster, member, Moment::CatchesUp);
    }
    Ok(())
}
