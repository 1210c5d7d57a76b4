//! Starts a process: first the startup planner, then admission, then the actors.

use std::collections::{BTreeMap, VecDeque};
use std::num::NonZeroUsize;
use std::sync::Arc;

use quorate_core::limits::Connections;
use quorate_core::link::TimeoutScale;
use quorate_core::member::{Config, Consensus, Inbox, Input};
use quorate_core::raft::{self, Elections};
use quorate_core::request::RequestLimits;
use quorate_core::router::{Limits, Waiters};
use quorate_core::snap::SnapshotFiles;
use quorate_core::startup::Started;
use quorate_core::store::{FULL_BATCH_BYTES, Held, Image, Store};
use quorate_core::tokens::Tokens;
use quorate_core::types::{Index, LogId, NodeId, Ticks};
use quorate_core::wal::Recovered;
use quorate_timeline::{Kind, STARTING};

use super::checker::Check;
use super::compactor;
use super::corruption_check::comparison;
use super::event::ProcessChange;
use super::events;
use super::hooks::Hooks;
use super::host::{KeepAliveStreams, Process, Running, Stage};
use super::inbox::Inputs;
use super::lazy_responses::LazyResponses;
use super::lifecycle::Lifecycle;
use super::links::{self, SILENT_CONNECTIONS};
use super::loader::Loader;
use super::passwords::PendingLogIns;
use super::preallocator::Preallocator;
use super::response_memory::Budget;
use super::slow_readers::SlowReaders;
use super::snapshotter::Snapshots;
use super::stream_queues::StreamQueues;
use super::v2_expiry::{self, V2ExpiryState};
use super::watch_hub::{self, HubActor};
use super::{
    CLUSTER, Cluster, Name, archiver, consensus, lost_backend, membership, planner, releases,
    router, sweeper, values,
};
use crate::base::counters::Counter;
use crate::base::ids::id;
use crate::base::time::{Micros, SECOND, TICK};
use crate::base::violation::{Invariant, Violation};
use crate::cluster::log_model::LogModel;
use crate::cluster::raft_model::State;
use crate::env::archive::History;
use crate::env::clock::Ticker;
use crate::plan::Settings;
use crate::plan::{Actor, Moment};

/// The monotonic clocks of two processes differ by up to a day.
const MAX_CLOCK_ORIGIN: Micros = 86_400 * SECOND;

/// Short enough that some tokens expire during a run.
const TOKEN_TTL: Ticks = Ticks::from_millis(1500);

/// Starts a machine's process, unless it is already running or the machine is retired.
pub(crate) fn start(cluster: &mut Cluster, hooks: &mut Hooks, member: usize) -> Check {
    let members = cluster.hosts.len();
    let host = &mut cluster.hosts[member];
    if host.process.is_some() || host.retired {
        return Ok(());
    }
    host.boots += 1;
    host.removal_visible_at = None;
    let boot = host.boots;
    let origin =
        cluster.keyed_rng("clock origin").of(member as u64).of(boot).below(MAX_CLOCK_ORIGIN);
    cluster.hosts[member].clock_origin = origin;
    releases::choose_release(cluster, member);
    cluster.hosts[member].process = Some(Process {
        boot,
        ops: VecDeque::new(),
        last_write_offset: 0,
        stage: Stage::Starting(Box::new(planner::new_startup(cluster, member))),
        due: [None; Actor::ALL.len()],
        tried: Default::default(),
        stalls: [0; Actor::ALL.len()],
        admission: None,
        peer_boots: vec![0; members],
    });
    cluster.out.changes.push(ProcessChange::Started(member));
    let kind = Kind::Role { role: STARTING, term: None };
    let event = || events::of(member, kind, format!("start {boot}"));
    cluster.out.trace.add(cluster.now, &[member as u64, boot], event);
    cluster.out.trace.note_input(format_args!("the startup of {}", Name(member)));
    if boot > 1 {
        cluster.out.count(Counter::Restarts);
    }
    planner::continue_startup(cluster, hooks, member)?;
    hooks.moment(cluster, member, Moment::Starts);
    Ok(())
}

/// Starts the actors of a member that was admitted.
pub(crate) fn open_store(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    started: Started,
) -> Check {
    let keyspace_sources = started.keyspace_sources();
    let Started { wal: recovered, mut store, .. } = started;
    let log_model = LogModel::new(recovered.hard, recovered.base, &recovered.entries);
    let promised = recovered.lost_through;
    if keyspace_sources.is_none() {
        lost_backend::mark_recovered(cluster, member);
    }
    store.keep_v2_events(v2_expiry::v2_limits(cluster));
    let history = values::attach(cluster, member, &mut store);
    history.fill(&cluster.hosts[member].data.store, store.revision());
    let applied = store.applied();
    let LogModel { hard, base, .. } = log_model;
    let (last, torn) = (log_model.last(), recovered.torn);
    cluster.out.trace.add(cluster.now, &[member as u64, last.0, applied.index.0], || {
        let text = format!("opens {hard} log {base}..{last} torn={torn} applied={applied}");
        events::of(member, Kind::Role { role: "follower", term: Some(hard.term.0) }, text)
    });
    check_log(cluster, member, log_model, promised)?;
    cluster.raft_model.on_load(member, applied.index, State::from(&store))?;
    let running =
        match assemble(cluster, hooks, member, recovered, (store, history, keyspace_sources)) {
            Ok(running) => running,
            Err(error) => return startup_violation(member, &error),
        };
    if let Some(process) = &mut cluster.hosts[member].process {
        process.stage = Stage::Running(Box::new(running));
    }
    archiver::start(cluster, hooks, member);
    hooks.checker.on_running(cluster, member)?;
    hooks.checker.on_store_change(cluster, member)?;
    membership::members_changed(cluster, hooks, member);
    consensus::set_tick_timer(cluster, member);
    cluster.wake(member, Actor::Consensus);
    sweeper::wake_sweeper(cluster, member);
    hooks.moment(cluster, member, Moment::Opens);
    releases::exit_if_too_old(cluster, hooks, member);
    Ok(())
}

/// Reports the log that a member recovered to the Raft checker.
fn check_log(
    cluster: &mut Cluster,
    member: usize,
    read: LogModel,
    promised: Option<LogId>,
) -> Check {
    let host = &mut cluster.hosts[member];
    host.corrupted &= !host.repaired || promised.is_some();
    host.needs_repair &= !host.repaired;
    let repaired = std::mem::take(&mut host.repaired);
    if cluster.hosts[member].data_lost {
        cluster.raft_model.on_loss(member, read);
        return Ok(());
    }
    if repaired {
        return cluster.raft_model.on_wal_repaired(member, read, promised);
    }
    cluster.raft_model.on_start(member, read, promised)
}

fn assemble(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    mut recovered: Recovered,
    (store, history, keyspace_sources): (Store, Arc<History>, Option<Vec<NodeId>>),
) -> Result<Running, String> {
    let config = config(cluster, member);
    let (boot, lease_floor) = (config.raft.incarnation, config.lease_floor());
    let LogId { index: applied, .. } = store.applied();
    let (revision, compact_revision) = (store.revision(), store.compact_revision());
    let hub =
        (watch_hub::hub_settings(cluster, member), cluster.plan.settings.watch_responses_per_step);
    let hub = HubActor::new(hub, watch_hub::backlog(cluster), revision, compact_revision);
    let removed = store.removed();
    let consensus = quorate_core::startup::start(config, &mut recovered, &store, keyspace_sources)?;
    let limits = Limits {
        lease_floor,
        requests: RequestLimits::USUAL,
        page: cluster.plan.settings.range_step_keys as usize,
    };
    let mut waiters = Waiters::new(id(member), boot, router::wait_limits(cluster, member));
    let first = waiters.catch_up();
    if let Some(Input::Request(id, _)) = &first {
        cluster.report(hooks.checker.on_read_index_request(cluster, member, *id));
    }
    let inbox = Inputs::new(first, cluster.plan.settings.batching_threshold);
    let consensus = Consensus::new(consensus);
    Ok(Running {
        view: consensus.view(),
        shown: events::Shown::default(),
        consensus,
        inbox,
        received: Inbox::new(cluster.plan.settings.peer_inbox_bytes as usize),
        arrivals: Vec::new(),
        is_timeout_forced: false,
        disks: super::disk_reports::Disks::default(),
        observing: super::observations::Observing::new(cluster, member),
        ticker: Ticker::new(cluster.hosts[member].clock.local(cluster.now)),
        peer_links: links::new_peer_links(cluster, member),
        silent: Connections::of_members(SILENT_CONNECTIONS, TimeoutScale::default()),
        lifecycle: Lifecycle::new(cluster.plan.settings.publish_attributes),
        compactor: compactor::new(cluster),
        corruption_check: comparison(
            cluster.plan.settings.corrupt_check_interval,
            cluster.plan.settings.members as usize,
        ),
        state_check: super::state_check::StateChecking::default(),
        backup: None,
        archiving: None,
        v2_expiry: V2ExpiryState::default(),
        wal: recovered.wal,
        writes: Vec::new(),
        unsynced: None,
        removals: Vec::new(),
        preallocator: Preallocator::default(),
        store,
        entries: Vec::new(),
        applier: values::applier(cluster, member),
        hub_load: None,
        loader: Loader::new(&cluster.plan.settings),
        corrupted: None,
        image: Image::new(FULL_BATCH_BYTES),
        history,
        held: Held::default(),
        removed,
        batches: VecDeque::new(),
        written: applied,
        stored: Index(0),
        synced_at: cluster.now,
        snapshots: Snapshots::new(
            values::cache(cluster, member),
            member,
            cluster.plan.settings.snapshot_chunk_bytes as usize,
            SnapshotFiles::default(),
        ),
        installed_revision: None,
        installed_at: None,
        hub,
        streams: StreamQueues::default(),
        waiters,
        keep_alives: KeepAliveStreams::default(),
        tokens: Tokens::new(TOKEN_TTL),
        log_ins: PendingLogIns::new(),
        open_pages: BTreeMap::new(),
        readers: SlowReaders::default(),
        responses: LazyResponses::default(),
        budget: Budget::new(&cluster.plan.settings),
        calls: VecDeque::new(),
        member_changes: 0,
        limits,
    })
}

fn config(cluster: &Cluster, member: usize) -> Config {
    let settings = &cluster.plan.settings;
    let boot = cluster.hosts[member].boots;
    let seed = cluster.keyed_rng("member").of(member as u64).of(boot).number();
    let mut config = Config::new(CLUSTER, id(member), boot, seed);
    config.raft.heartbeat_interval = Ticks((settings.heartbeat_interval / TICK).max(1));
    config.raft.election_timeout = cluster.election_timeout();
    config.raft.elections = elections(settings);
    config.raft.limits = raft_limits(settings);
    config.lease_checkpoint_interval = Ticks((settings.lease_checkpoint_interval / TICK).max(1));
    // So that a few leases take several steps.
    config.lease_promotion_step = NonZeroUsize::MIN;
    config.forward_dedup_window = settings.forward_dedup_window as usize;
    config
}

fn elections(settings: &Settings) -> Elections {
    let mut elections = Elections::DEFAULT;
    let max = settings.max_election_timeout;
    elections.max_timeout = (max > 0).then_some(Ticks(max / TICK));
    elections.pre_vote = settings.pre_vote;
    elections.check_quorum = settings.check_quorum;
    elections
}

fn raft_limits(settings: &Settings) -> raft::Limits {
    let mut limits = raft::Limits::DEFAULT;
    limits.max_inflight_appends = settings.max_inflight_appends as usize;
    limits.max_inflight_bytes = settings.max_inflight_bytes as usize;
    limits.max_inflight_chunks = settings.max_inflight_chunks as usize;
    limits.max_chunk_timeouts = settings.max_chunk_timeouts;
    limits.max_applying_entries = settings.max_applying_entries;
    limits.max_unapplied_bytes = settings.max_unapplied_bytes;
    limits.cached_entries = settings.cached_entries;
    limits.compaction_batch = settings.compaction_batch;
    limits.trailing_entries = settings.trailing_entries;
    limits.catch_up_bytes = settings.catch_up_bytes as usize;
    limits
}

pub(crate) fn startup_violation<T>(
    member: usize,
    error: &dyn std::fmt::Display,
) -> Result<T, Violation> {
    Violation::of(Invariant::MemberMustStart, format!("{} fails to start: {error}", Name(member)))
}
