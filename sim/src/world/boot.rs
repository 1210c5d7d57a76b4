//! Starts a process, and assembles its actors.
//!
//! ```text
//!   start --> planner (`planner.rs`) --> admission (`startup.rs`) --> actors (`host.rs`)
//! ```

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use quorate_core::actors::{self, Connections, Consensus, INBOX_BYTES, Inbox};
use quorate_core::member::{Config, FORWARDS, Input};
use quorate_core::raft::{Bounds, RETENTION_BYTES, WINDOW_BYTES};
use quorate_core::request::RequestLimits;
use quorate_core::router::{Limits, Waiters};
use quorate_core::snap::SnapshotFiles;
use quorate_core::startup::Started;
use quorate_core::store::{Held, Image, Store};
use quorate_core::tokens::Tokens;
use quorate_core::types::{Index, LogId, NodeId, Ticks};
use quorate_core::wal::{Layout, Recovered};

use super::clients::KeepAliveStreams;
use super::comparisons::comparison;
use super::host::{Process, Running, Stage};
use super::hub::HubActor;
use super::inputs::Inputs;
use super::lifecycle::Lifecycle;
use super::links::SILENT_CONNECTIONS;
use super::log_ins::PendingLogIns;
use super::operations::Compactor;
use super::preallocator::Preallocator;
use super::snapshotter::Snapshots;
use super::v2_keys::V2Ends;
use super::{CLUSTER, Name, ProcessChange, World, id};
use crate::clock::{TICK, Ticker};
use crate::counters::Counter;
use crate::history::History;
use crate::log_model::LogModel;
use crate::oracle::State;
use crate::plan::{Actor, Moment};
use crate::verdict::{Invariant, Violation};

/// So short that some expire in a run.
const TOKEN_TTL: Ticks = Ticks::from_millis(1500);

impl World {
    /// Starts the process of a machine, unless it runs.
    pub(super) fn start(&mut self, member: usize) -> Result<(), Violation> {
        let members = self.hosts.len();
        let host = &mut self.hosts[member];
        if host.process.is_some() || host.retired {
            return Ok(());
        }
        host.boots += 1;
        host.turned_away = None;
        host.shown_before = host.shown;
        let boot = host.boots;
        self.choose_release(member);
        self.hosts[member].process = Some(Process {
            boot,
            ops: VecDeque::new(),
            wrote: 0,
            stage: Stage::Starting(Box::new(self.new_startup(member))),
            due: [None; Actor::ALL.len()],
            tried: Default::default(),
            stalls: [0; Actor::ALL.len()],
            admission: None,
            met: vec![0; members],
        });
        self.changes.push(ProcessChange::Started(member));
        self.tell_those_without_store();
        self.trace.event(self.now, format_args!("{} start {boot}", Name(member)));
        if boot > 1 {
            self.counters.count(Counter::Restarts);
        }
        self.continue_startup(member)?;
        self.moment(member, Moment::Starts);
        Ok(())
    }

    /// Starts the actors of a member that was admitted.
    pub(super) fn open_store(&mut self, member: usize, started: Started) -> Result<(), Violation> {
        let others = started.keyspace_sources();
        let Started { wal: recovered, mut store, .. } = started;
        let log_model = LogModel::new(recovered.hard, recovered.base, &recovered.entries);
        let promised = recovered.promised;
        if others.is_none() {
            self.store_is_replaced(member);
        }
        store.keep_v2_events(self.v2_limits());
        let history = History::of(&mut store, self.plan.settings.recent);
        history.fill(&self.hosts[member].data.store, store.revision());
        let applied = store.applied();
        let line = format_args!(
            "{} opens {} log {}..{} torn={} applied={applied}",
            Name(member),
            log_model.hard,
            log_model.base,
            log_model.last(),
            recovered.torn
        );
        self.trace.event(self.now, line);
        self.check_log(member, log_model, promised)?;
        self.oracle.on_load(member, applied.index, State::from(&store))?;
        let lacks_store = others.is_some();
        let running = match self.assemble(member, recovered, (store, history, others)) {
            Ok(running) => running,
            Err(why) => return must_start(member, &why),
        };
        if let Some(process) = &mut self.hosts[member].process {
            process.stage = Stage::Running(Box::new(running));
        }
        if lacks_store && self.has_former() {
            self.tell_who_may_be_asked(member);
        }
        self.check_version(member)?;
        self.members_changed(member);
        self.set_tick_timer(member);
        self.wake(member, Actor::Consensus);
        self.wake_sweeper(member);
        self.moment(member, Moment::Opens);
        self.end_if_too_early(member);
        Ok(())
    }

    /// Tells the oracle what a member has read.
    fn check_log(
        &mut self,
        member: usize,
        read: LogModel,
        promised: Option<LogId>,
    ) -> Result<(), Violation> {
        let host = &mut self.hosts[member];
        host.rotten &= !host.mended || promised.is_some();
        host.rot_unread &= !host.mended;
        let mended = std::mem::take(&mut host.mended);
        if self.hosts[member].data_lost {
            self.oracle.on_loss(member, read);
            return Ok(());
        }
        if mended {
            return self.oracle.on_mended(member, read, promised);
        }
        self.oracle.on_start(member, read, promised)
    }

    fn assemble(
        &mut self,
        member: usize,
        mut recovered: Recovered,
        (store, history, others): (Store, Arc<History>, Option<Vec<NodeId>>),
    ) -> Result<Running, String> {
        let config = self.config(member);
        let (boot, lease_floor) = (config.boot, config.lease_floor());
        let LogId { index: applied, .. } = store.applied();
        let (revision, mark) = (store.revision(), store.compact_revision());
        let hub = (self.hub_settings(member), self.plan.settings.hub_messages);
        let hub = HubActor::new(hub, self.backlog(), revision, mark);
        let removed = store.removed();
        let mut held = Held::default();
        held.synced(removed);
        let consensus = actors::start(config, &mut recovered, &store, others)?;
        let consensus = consensus.with_bounds(self.bounds());
        let limits = Limits {
            lease_floor,
            requests: RequestLimits::USUAL,
            page: self.plan.settings.page as usize,
        };
        let mut waiters = Waiters::new(id(member), boot, self.room(member));
        let first = waiters.catch_up();
        if let Some(Input::Request(id, _)) = &first {
            self.note_read(*id);
        }
        let inbox = Inputs::new(first, self.plan.settings.crowd);
        let consensus = Consensus::new(consensus);
        Ok(Running {
            view: consensus.view(),
            consensus,
            inbox,
            received: Inbox::new(setting_or(self.plan.settings.inbox, INBOX_BYTES), self.planted),
            arrivals: Vec::new(),
            ticker: Ticker::new(self.hosts[member].clock.local(self.now)),
            peer_links: self.new_peer_links(member),
            silent: Connections::of_members(SILENT_CONNECTIONS, self.planted),
            lifecycle: Lifecycle::new(self.plan.settings.publishes > 0, self.planted),
            compactor: Compactor::new(
                self.plan.settings.history_kept,
                self.keeps_revisions(),
                self.planted,
            ),
            comparison: comparison(
                self.plan.settings.comparison,
                self.plan.settings.members as usize,
                self.planted,
            ),
            backup: None,
            v2_ends: V2Ends::default(),
            wal: recovered.wal,
            writes: Vec::new(),
            unsynced: None,
            removals: Vec::new(),
            preallocator: Preallocator::default(),
            store,
            entries: Vec::new(),
            image: Image::new(self.planted),
            history,
            held,
            removed,
            batches: VecDeque::new(),
            written: applied,
            stored: Index(0),
            synced_at: self.now,
            snapshots: Snapshots::new(
                member,
                self.plan.settings.part as usize,
                SnapshotFiles::default().with_planted(self.planted),
                self.planted,
            ),
            hub,
            waiters,
            keep_alives: KeepAliveStreams::default(),
            tokens: Tokens::new(TOKEN_TTL),
            log_ins: PendingLogIns::new(),
            open_pages: BTreeMap::new(),
            calls: VecDeque::new(),
            member_changes: 0,
            limits,
        })
    }

    pub(super) fn config(&self, member: usize) -> Config {
        let settings = &self.plan.settings;
        let boot = self.hosts[member].boots;
        Config {
            id: id(member),
            cluster: CLUSTER,
            boot,
            heartbeat: Ticks((settings.heartbeat / TICK).max(1)),
            election: self.election_timeout(),
            discard_batch: settings.discard,
            lease_checkpoint: Ticks((settings.checkpoint / TICK).max(1)),
            kept_tail: settings.tail,
            window: setting_or(settings.window, WINDOW_BYTES),
            retention: setting_or(settings.retention, RETENTION_BYTES),
            forwards: setting_or(settings.forwards, FORWARDS),
            seed: self.fate("member").of(member as u64).of(boot).number(),
            planted: self.planted,
        }
    }

    fn bounds(&self) -> Bounds {
        let settings = &self.plan.settings;
        Bounds {
            applying: setting_or(settings.applying, Bounds::REAL.applying as usize) as u64,
            in_flight: setting_or(settings.in_flight, Bounds::REAL.in_flight),
            unapplied: setting_or(settings.unapplied, Bounds::REAL.unapplied as usize) as u64,
            chunks: setting_or(settings.parts_in_flight, Bounds::REAL.chunks),
            repeats: setting_or(settings.repeats, Bounds::REAL.repeats as usize) as u64,
            loaded: setting_or(settings.loaded, Bounds::REAL.loaded as usize) as u64,
        }
    }

    pub(super) fn election_timeout(&self) -> Ticks {
        Ticks((self.plan.settings.election / TICK).max(1))
    }

    pub(super) fn layout(&self) -> Layout {
        Layout { segment_size: self.plan.settings.segment, planted: self.planted }
    }
}

/// A setting of the plan, or the value of a real member if it is 0.
pub(super) fn setting_or(setting: u64, real: usize) -> usize {
    if setting == 0 { real } else { setting as usize }
}

pub(super) fn must_start<T>(member: usize, why: &dyn std::fmt::Display) -> Result<T, Violation> {
    Violation::of(Invariant::MemberMustStart, format!("{} does not start: {why}", Name(member)))
}
