//! The hub actor: sends the changes of the store to the clients that watch.
//!
//! ```text
//!   changes, requests, what clients read, ticks --> Watching::drain --> messages --> streams
//!     ^ dropped while the backlog is closed              ^    |  more to do: another turn
//!                                                        +- store
//! ```
//! In some runs the hub is slow. Then it may take what waits when it begins, and work on that while
//! more arrives. A stream is a connection: messages arrive in order, or the connection breaks, and
//! the client loses what it has not read.
//!
//! Not here: the client's end (`clients/streams.rs`).

use std::cell::Cell;
use std::collections::VecDeque;

use quorate_core::actors::{BACKLOG_BYTES, Backlog, Dispatch, Load, StoreAccess, Watching};
use quorate_core::api::etcdserverpb::WatchResponse;
use quorate_core::store::{Store, Written};
use quorate_core::types::{Term, Ticks};
use quorate_core::watch::{Audience, Fetch, Hub, Settings, WatchInput};

use super::boot::setting_or;
use super::led_streams::{LedStreams, Note};
use super::{CLUSTER, Name, World, id};
use crate::clock::{Micros, TICK};
use crate::counters::Counter;
use crate::plan::{Actor, Moment};
use crate::verdict::{Invariant, Violation};

/// More than a client of a plan ever has in progress.
const UNREAD_REQUESTS: usize = 1000;

/// The hub actor's state.
#[derive(Debug)]
pub struct HubActor {
    watching: Watching,
    inbox: VecDeque<WatchInput>,
    /// Taken out of the inbox, and not handled yet.
    inputs: VecDeque<WatchInput>,
    /// Counts the changes that wait for the hub.
    pub backlog: Backlog,
    /// Ticks that have passed since the hub ran last.
    ticks: u64,
    /// What it was last told about the leader.
    leader: (Term, bool),
    /// The newest revision that it has received.
    received: i64,
    led: LedStreams,
    /// What was wrong with the streams that it ended last, or did not end.
    wrong: Option<String>,
    /// Whether it has left something to do, and said that there was nothing.
    idles: bool,
    /// When it last had watchers that were behind.
    pub behind_at: Option<Micros>,
}

/// A store that notes when it reads too much history in one step.
struct Weighed<'a> {
    store: &'a Store,
    /// The bytes before the last revision of such a piece, and how many there may be.
    excess: Cell<Option<(usize, usize)>>,
}

impl StoreAccess for Weighed<'_> {
    fn now(&self) -> [WatchInput; 2] {
        self.store.now()
    }

    fn read(&self, fetch: Fetch, audience: &Audience<'_>) -> WatchInput {
        let read = fetch.read(self.store, audience);
        if let WatchInput::History(past) = &read {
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
    pub fn new(
        (settings, turn): (Settings, u64),
        backlog: Backlog,
        revision: i64,
        compacted: i64,
    ) -> Self {
        let led = LedStreams::new(settings.leaderless.0);
        let watching = Watching::new(Hub::new(settings, revision, compacted));
        let watching = if turn > 0 { watching.with_enough(turn as usize) } else { watching };
        Self {
            watching,
            inbox: VecDeque::new(),
            inputs: VecDeque::new(),
            backlog,
            ticks: 0,
            leader: (Term(0), false),
            received: revision,
            led,
            wrong: None,
            idles: false,
            behind_at: None,
        }
    }
}

impl World {
    pub(super) fn hub_settings(&self, member: usize) -> Settings {
        let settings = &self.plan.settings;
        Settings {
            cluster: CLUSTER,
            member: id(member),
            queue: settings.watch_queue as usize,
            all_queues: 2 * settings.watch_queue as usize,
            least_queue: settings.watch_queue as usize / 4,
            unread_requests: UNREAD_REQUESTS,
            message: settings.watch_message as usize,
            fragment: settings.watch_fragment as usize,
            fetch: settings.watch_fetch as usize,
            watchers_per_step: settings.watch_cohort as usize,
            progress: Ticks((settings.progress / TICK).max(1)),
            leaderless: Ticks((3 * settings.election / TICK).max(1)),
            seed: self.fate("hub").of(member as u64).of(self.hosts[member].boots).number(),
            planted: self.planted,
        }
    }

    /// An empty backlog, with the limit of the plan.
    pub(super) fn backlog(&self) -> Backlog {
        Backlog::new(setting_or(self.plan.settings.watch_backlog, BACKLOG_BYTES), self.planted)
    }

    /// The applier changed the store.
    pub(super) fn publish(
        &mut self,
        member: usize,
        changes: Vec<Written>,
    ) -> Result<(), Violation> {
        let limit = self.plan.settings.watch_backlog as usize;
        let Some(running) = self.hosts[member].running() else { return Ok(()) };
        let was_open = running.hub.backlog.is_open();
        let input = running.hub.backlog.hand_over(changes, &running.store);
        let waiting = if limit > 0 { running.hub.waiting() } else { 0 };
        let shut = was_open && !running.hub.backlog.is_open();
        self.counters.add(Counter::BacklogsFull, u64::from(shut));
        let Some(input) = input else { return Ok(()) };
        if waiting > limit {
            let what = format!("{waiting} bytes wait for the hub of {}, not {limit}", Name(member));
            return Violation::of(Invariant::BoundedMemory, what);
        }
        self.tell_hub(member, input);
        Ok(())
    }

    /// The store was replaced, so the changes in between were never published.
    pub(super) fn reopen_hub(&mut self, member: usize) {
        let Some(running) = self.hosts[member].running() else { return };
        running.hub.backlog.close();
        self.wake(member, Actor::Hub);
    }

    /// Puts an input into the inbox of the hub.
    pub(super) fn tell_hub(&mut self, member: usize, input: WatchInput) {
        let Some(running) = self.hosts[member].running() else { return };
        if !matches!(input, WatchInput::Drained { .. }) {
            let line = format_args!("{} hub: {input}", Name(member));
            self.trace.numbers(self.now, &[member as u64], line);
        }
        running.hub.inbox.push_back(input);
        self.wake_hub(member);
    }

    /// Time has passed for a member, and it may have lost or found a leader.
    pub(super) fn pass_hub_time(&mut self, member: usize, ticks: u64) {
        let Some(running) = self.hosts[member].running() else { return };
        let view = running.view;
        let leader = (view.term, view.leader.is_some());
        let hub = &mut running.hub;
        hub.ticks += ticks;
        let changed = hub.leader != leader;
        if changed {
            hub.leader = leader;
            hub.inbox.push_back(WatchInput::Leader { term: leader.0, known: leader.1 });
        }
        let due = hub.watching.hub().rest().is_some_and(|rest| rest.0 <= hub.ticks);
        if changed || due {
            self.wake(member, Actor::Hub);
        }
    }

    /// Lets the hub run. In some runs it is slow until the faults are over.
    fn wake_hub(&mut self, member: usize) {
        let settings = &self.plan.settings;
        let slow = if self.healthy_since.is_none() { settings.hub_turn } else { 0 };
        let time = self.now;
        self.wake_after(member, Actor::Hub, slow.max(settings.service));
        let early = slow > 0 && self.fate("hub begins").of(member as u64).of(time).happens(500_000);
        if early && let Some(running) = self.hosts[member].running() {
            running.hub.begin();
        }
    }

    pub(super) fn run_hub(&mut self, member: usize) -> Result<(), Violation> {
        let Some(running) = self.hosts[member].running() else { return Ok(()) };
        let hub = &mut running.hub;
        let store = Weighed { store: &running.store, excess: Cell::default() };
        let dispatch = hub.drain(&store);
        if let Some((bytes, most)) = store.excess.get() {
            let what =
                format!("{} reads {bytes} bytes of history at once, not {most}", Name(member));
            return Violation::of(Invariant::BoundedMemory, what);
        }
        if let Some(what) = hub.wrong.take() {
            let what = format!("{} {what}", Name(member));
            return Violation::of(Invariant::LedStreams, what);
        }
        if std::mem::take(&mut hub.idles) {
            let what = format!("the hub of {} rests, and has something to do", Name(member));
            return Violation::of(Invariant::WorkIsDone, what);
        }
        let behind = hub.watching.hub().counts().slow > 0;
        if behind {
            hub.behind_at = Some(self.now);
        }
        let received = hub.received;
        let opened = hub.update_backlog(dispatch.taken, &running.store);
        let goes_on = dispatch.more || opened || !hub.inbox.is_empty();
        if dispatch.more {
            self.counters.count(Counter::CatchUps);
        }
        if goes_on {
            self.wake_hub(member);
        }
        for (stream, message) in dispatch.messages {
            self.trace.event(self.now, format_args!("{} tells {stream} {message}", Name(member)));
            let (response, bytes) = (message.response(), message.encoded_len());
            check_told(member, received, &response)?;
            if !self.lock_watched(stream, &response, bytes) {
                self.put_into_stream(stream, response, bytes);
            }
        }
        for (stream, why) in dispatch.endings {
            if !self.lock_unwatched(stream, why) {
                self.end_stream(stream, why.reason());
            }
        }
        if behind {
            self.moment(member, Moment::CatchesUp);
        }
        Ok(())
    }
}

impl HubActor {
    /// Opens the backlog if there are streams, or closes it. Returns whether it was opened.
    fn update_backlog(&mut self, taken: Load, store: &Store) -> bool {
        self.backlog.taken(taken);
        let opens = self.backlog.wants_to_open(self.watching.hub().counts().streams > 0);
        if opens {
            self.inputs.extend(self.backlog.open(store));
        }
        opens
    }

    /// The bytes of waiting changes, counted independently of the core.
    fn waiting(&self) -> usize {
        let bytes = |written: &Written| written.record.as_ref().len();
        let changes = self.inputs.iter().chain(&self.inbox).filter_map(|input| {
            let WatchInput::Published { changes, .. } = input else { return None };
            Some(changes)
        });
        changes.flatten().map(bytes).sum()
    }

    /// Takes what is in the inbox, unless something is left of what it took before.
    fn begin(&mut self) {
        if self.inputs.is_empty() {
            self.inputs.append(&mut self.inbox);
        }
    }

    /// Handles what it took, and then the time that has passed.
    fn drain(&mut self, store: &Weighed<'_>) -> Dispatch {
        self.begin();
        let ticks = std::mem::take(&mut self.ticks);
        if ticks > 0 {
            self.inputs.push_back(WatchInput::Tick(Ticks(ticks)));
        }
        let news: Vec<Option<i64>> = self.inputs.iter().map(published).collect();
        let notes: Vec<Option<Note>> = self.inputs.iter().map(Note::of).collect();
        let dispatch = self.watching.drain(&mut self.inputs, store);
        let taken = news.len() - self.inputs.len();
        self.wrong = self.led.judge(&notes[..taken], &dispatch.endings);
        self.received = news[..taken].iter().flatten().copied().fold(self.received, i64::max);
        if !dispatch.more {
            let again = self.watching.drain(&mut self.inputs, store);
            self.idles = again != Dispatch::default();
        }
        dispatch
    }
}

/// The newest revision that the hub knows after an input.
fn published(input: &WatchInput) -> Option<i64> {
    match input {
        WatchInput::Published { revision, .. } | WatchInput::Installed { revision, .. } => {
            Some(*revision)
        }
        WatchInput::Open { .. }
        | WatchInput::Close(_)
        | WatchInput::Now { .. }
        | WatchInput::Auth(_)
        | WatchInput::Create(..)
        | WatchInput::Cancel(..)
        | WatchInput::Progress(_)
        | WatchInput::History(_)
        | WatchInput::Compacted(_)
        | WatchInput::Drained { .. }
        | WatchInput::Leader { .. }
        | WatchInput::Tick(_)
        | WatchInput::Stop => None,
    }
}

/// Checks that a progress message goes no further than the changes that the hub has received. The
/// store is ahead of them.
fn check_told(member: usize, received: i64, told: &WatchResponse) -> Result<(), Violation> {
    let shown = told.header.as_ref().map_or(0, |header| header.revision);
    let progress = !told.created && !told.canceled && told.events.is_empty();
    if progress && shown > received {
        let what = format!(
            "{} promises that all is told up to {shown}; it was handed {received}",
            Name(member)
        );
        return Violation::of(Invariant::WatchBookmarkable, what);
    }
    Ok(())
}
