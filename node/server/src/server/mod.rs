//! Runs one member: the order in which its parts start and stop.
//!
//! ```text
//!   start: flags; ports (before any file is changed); data directory, locked and read; threads;
//!          connections to other members; clients; name and URLs; "ready to serve client requests"
//!   stop:  leadership transfer; GOAWAY to clients; last responses; ports; threads (threads/mod.rs)
//! ```
//! A killed process loses no data, but its next startup takes longer.

mod compaction;
mod corruption_check;
mod directory_check;
mod start_timeout;

use std::cell::RefCell;
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::mpsc::Sender;
use std::time::Duration;

use quorate_common::net::connections::Connections;
use quorate_common::net::hosts::Hosts;
use quorate_common::net::listener::Settings;
use quorate_common::url::Url;
use quorate_common::{descriptors, systemd};
use quorate_core::limits;
use quorate_core::maintenance::HashCheckSchedule;
use quorate_core::types::NodeId;
use tokio::runtime::Runtime;
use tokio::sync::watch;

use self::compaction::compact_history;
use self::corruption_check::{compare_at_start, compare_members, raise_state_alarms};
use self::directory_check::check_directories;
use self::start_timeout::StartTimeout;
use crate::error::{Classify, Error, ErrorKind};
use crate::supervisor::{Phase, Supervisor, critical};

use crate::config::Config;
use crate::datadir::fence::Fence;
use crate::datadir::paths::OpenDirectory;
use crate::datadir::{DataDir, running};
use crate::diagnostics::view::follow_certificates;
use crate::http::v2;
use crate::link::{Dialer, Peers};
use crate::member::Member;
use crate::member::queues::responses::{ReplyQueue, Wakeup};
use crate::member::threads::Threads;
use crate::member::threads::hub::HubTask;
use crate::migration::Migration;
use crate::migration::cleanup::Cleanup;
use crate::peer::acceptor::OnceJoined;
use crate::peer::reload_check;
use crate::startup::join::{exit_when_rejected, join};
use crate::startup::load::load_or_bootstrap;
use crate::startup::peers::ConfiguredPeers;
use crate::startup::publish::{publish, resign};
use crate::startup::security::Security;
use crate::startup::separation::ListedPeers;
use crate::startup::waiting::StartupListeners;
use crate::startup::{self, existing};
use crate::transport::sockets::{Addresses, Ports, Runtimes};
use crate::transport::{Apis, ClientPort, MetricsPort, PeerPort};

/// How long client connections may take to finish their requests at shutdown.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs a member until it has stopped and released everything. Sends its addresses to `opened` once
/// it owns its ports and its data directory.
pub(crate) fn run(
    supervisor: &Arc<Supervisor>,
    mut config: Config,
    peer_listener: Option<TcpListener>,
    opened: &Sender<Addresses>,
) {
    startup::announce::configuration(&config);
    // These outlive an error or a panic, so that they are released in the order below.
    let (mut runtimes, mut data) = (None, None);
    let start = || {
        descriptors::check().or_kind(ErrorKind::System)?;
        let runtimes = &*runtimes.insert(Runtimes {
            clients: supervisor.runtime("clients", config.workers)?,
            peers: supervisor.runtime("members", 1)?,
        });
        let ports = Ports::bind(&config, runtimes, peer_listener)?;
        if supervisor.hooks.is_none() {
            ports.assign_free_ports(&mut config);
        }
        let security = Security::read(&config)?;
        let start_timeout =
            supervisor.hooks.map(|_| StartTimeout::extend_while_loading(&runtimes.clients));
        let report_addresses = || _ = opened.send(ports.addresses(&config));
        let listeners =
            StartupListeners { ports: &ports, runtimes, config: &config, security: &security };
        if let Some(migration) = Migration::begin(&listeners)?
            && !migration.finish(&listeners, supervisor, &report_addresses)?
        {
            return Ok(());
        }
        let data = data.insert(DataDir::open(&config.data_dir, config.wal_dir.as_deref())?);
        report_addresses();
        serve(supervisor, runtimes, &config, (ports, security), data, start_timeout)
    };
    supervisor.run(|| start().unwrap_or_else(|error| supervisor.record(|| error)));
    match runtimes {
        // A process that is about to exit need not wait for a slow DNS lookup.
        Some(runtimes) if supervisor.hooks.is_some() => runtimes.peers.shutdown_background(),
        runtimes => drop(runtimes),
    }
    supervisor.join();
    if data.is_some() && supervisor.result().is_ok() {
        running::remove(&config.data_dir);
    }
    drop(data);
}

fn serve(
    supervisor: &Arc<Supervisor>,
    runtimes: &Runtimes,
    config: &Config,
    (ports, security): (Ports, Security),
    data: &DataDir,
    start_timeout: Option<StartTimeout>,
) -> Result<(), Error> {
    let listeners = StartupListeners { ports: &ports, runtimes, config, security: &security };
    let others = ConfiguredPeers {
        listeners,
        supervisor,
        migration: data.migration(),
        own_report: RefCell::default(),
    };
    let load = || {
        let state = load_or_bootstrap(config, data, &others)?;
        let listed = ListedPeers::new(config, &state.started);
        if let Some(listed) = &listed {
            listed.check_at_startup(&state.started, &state.directory, &others)?;
        }
        Ok::<_, Error>((state, listed))
    };
    let (state, listed) = match load() {
        Err(_) if supervisor.phase() == Phase::Stopping => return Ok(()),
        loaded => loaded.or_kind(ErrorKind::Startup)?,
    };
    let needs_tls = listed.iter().flat_map(|listed| &listed.urls).any(Url::is_secure);
    let listed_dialer = others.listeners.dialer(needs_tls)?;
    let own_report = others.own_report.take();
    let version = state.started.store.version();
    startup::announce::identity(state.started.wal.identity, &state.started.members, version);
    let own = state.started.wal.identity.member;
    let others = state.started.members.iter().filter(|member| NodeId(member.id) != own);
    let others: Vec<_> =
        others.map(|member| (NodeId(member.id), member.peer_ur_ls.clone())).collect();
    let security =
        security.complete(config, data.root(), others.iter().flat_map(|(_, urls)| urls.iter()))?;
    let dialer = Dialer::new(config, security.to_members.clone());
    let peers = Arc::new(Peers::new(own, others, dialer));
    let voters = state.started.voters.clone().map(|voters| {
        let (sender, voters) = watch::channel(voters);
        let cluster = state.started.wal.identity.cluster;
        runtimes.peers.spawn(critical(existing::follow_voters(
            Arc::clone(&peers),
            cluster,
            sender,
        )));
        voters
    });
    let directories = OpenDirectory::all(data).or_kind(ErrorKind::Startup)?;
    let (replies, wakeup) =
        ReplyQueue::new().map_err(|error| ErrorKind::System.wrap("cannot create a pipe", error))?;
    supervisor.advance(Phase::Running);
    let (member, threads) =
        Threads::start(config, state, data.snap(), &peers, replies).or_kind(ErrorKind::Startup)?;
    let cleanup = Cleanup::new(Arc::clone(&member), Fence::of(data.root()));
    let publish = publish(Arc::clone(&member), Arc::clone(supervisor), config.clone());
    runtimes.peers.spawn(critical(exit_when_rejected(Arc::clone(&member))));
    if let Some(listed) = listed {
        runtimes.peers.spawn(critical(listed.follow(Arc::clone(&member), listed_dialer)));
    }
    let acceptor = OnceJoined::default();
    let (joining, others) = (Arc::clone(&member), Arc::clone(&peers));
    let (once_joined, checks) = (Arc::clone(&acceptor), config.compared);
    runtimes.peers.spawn(critical(async move {
        if checks.at_start {
            compare_at_start(&joining, &others).await;
        }
        join(joining, others, once_joined, voters).await;
    }));
    let served = runtimes.clients.block_on(async {
        tokio::spawn(critical(deliver_replies(Arc::clone(&member), wakeup)));
        tokio::spawn(critical(publish));
        tokio::spawn(critical(crate::responses::watch_clients(Arc::clone(&member))));
        tokio::spawn(critical(Arc::clone(&cleanup).run()));
        if let Some(retention) = config.space.retention {
            tokio::spawn(critical(compact_history(Arc::clone(&member), retention)));
        }
        if config.compared.while_leading != HashCheckSchedule::default() {
            let (member, peers) = (Arc::clone(&member), Arc::clone(&peers));
            tokio::spawn(critical(compare_members(member, peers, config.compared.while_leading)));
        }
        tokio::spawn(critical(check_directories(Arc::clone(&member), directories)));
        tokio::spawn(critical(raise_state_alarms(Arc::clone(&member))));
        tokio::spawn(critical(v2::expire_keys(Arc::clone(&member))));
        let token_ttl = config.auth.ttl;
        tokio::spawn(critical(v2::wake_watchers(Arc::clone(&member), token_ttl)));
        tokio::spawn(critical(wake_hub_for_leader(Arc::clone(&member))));
        let tls = [security.clients.clone(), security.members.clone()];
        tokio::spawn(critical(follow_certificates(Arc::clone(&member), tls)));
        runtimes.peers.spawn(critical(reload_check::run(Arc::clone(&member), Arc::clone(&peers))));
        if let Some(start_timeout) = start_timeout {
            tokio::spawn(systemd::watchdog());
            tokio::spawn(start_timeout.extend_while_catching_up(Arc::clone(&member)));
        }
        drop(own_report);
        let served = serve_ports(
            ports,
            &runtimes.peers,
            (&member, &peers),
            acceptor,
            (config, security),
            supervisor,
        );
        tokio::select! {
            served = served => served,
            () = supervisor.reached(Phase::Failed) => Ok(()),
        }
    });
    supervisor.result()?;
    cleanup.check();
    member.space.close();
    drop(threads);
    supervisor.join();
    tracing::info!("stopped");
    served
}

/// Serves until shutdown begins, and then until the last response is sent.
async fn serve_ports(
    ports: Ports,
    runtime: &Runtime,
    (member, peers): (&Arc<Member>, &Arc<Peers>),
    acceptor: OnceJoined,
    (config, security): (&Config, Security),
    supervisor: &Supervisor,
) -> Result<(), Error> {
    let (stop, stopped) = watch::channel(false);
    // Peer connections never close on their own, so do not wait for them.
    let end = (stopped.clone(), Duration::ZERO);
    let shares = descriptors::shares();
    let connections = limits::Connections::of_members(shares.members, peers.dialer.scale());
    let connections = Connections::new("members", connections);
    runtime.spawn(critical(Arc::clone(&connections).close_silent()));
    let port = PeerPort::new(member, Arc::clone(peers), acceptor, Arc::clone(&connections));
    let settings = Settings {
        metrics: None,
        tls: security.members,
        http2: config.http2,
        hosts: Hosts::default(),
        origins: config.origins.clone(),
    };
    let members = runtime.spawn(ports.peers.serve(port, connections, settings.clone(), end));
    let limit = config.requests.message_bytes();
    let apis = Apis { gateway: config.gateway, v2: config.v2 };
    let port = ClientPort::new(member, Arc::clone(peers), config.profiles, apis, limit);
    let connections = limits::Connections::of_clients(shares.clients);
    let connections = Connections::new("clients", connections);
    let end = (stopped, DRAIN_TIMEOUT);
    let settings = Settings { tls: security.clients, ..settings };
    let pages = (MetricsPort::new(&port), Arc::clone(&connections), settings.clone());
    tokio::spawn(critical(ports.metrics.serve(pages.0, pages.1, pages.2, end)));
    let (drain, draining) = watch::channel(false);
    let end = (draining, DRAIN_TIMEOUT);
    let (metrics, hosts) = (Some(Arc::clone(&member.metrics.clients)), config.hosts.clone());
    let settings = Settings { metrics, hosts, ..settings };
    let clients = tokio::spawn(ports.clients.serve(port, connections, settings, end));
    let result = tokio::select! {
        () = supervisor.reached(Phase::Stopping) => Ok(()),
        () = member.releases.unsupported() => {
            startup::load::check_release(&member.store())
        }
        () = member.removed() => {
            let id = member.identity.member;
            let message = format!("member {id} was removed from its cluster and is exiting");
            tracing::info!("{message}");
            Err(ErrorKind::Removed.with(message))
        }
    };
    supervisor.result()?;
    supervisor.notify(systemd::STOPPING);
    resign(member).await;
    // Close the listeners and send GOAWAY before any request is rejected. gRPC retries a
    // rejected request only once, and without GOAWAY it would do so on the same connection.
    let _ = drain.send(true);
    member.drain.finish_calls(&member.waiters).await;
    member.waiters.stop();
    member.watchers.stop();
    member.v2_changes.send_replace(true);
    let _ = stop.send(true);
    // The panic hook has reported any error.
    let _ = (clients.await, members.await);
    result
}

async fn deliver_replies(member: Arc<Member>, wakeup: Wakeup) {
    member.waiters.deliver(wakeup, || member.watchers.run_inline()).await;
}

/// Wakes the hub on each leader change, so that it can close the streams that require a leader.
async fn wake_hub_for_leader(member: Arc<Member>) {
    let mut leader = member.status.leader();
    while leader.changed().await.is_ok() {
        member.watchers.inbox.push(HubTask::Wake);
    }
}
