//! Runs one member: the order in which its parts start and stop.
//!
//! ```text
//!   start: flags; ports (before any file is changed); data directory, locked and read; threads;
//!          connections to other members; clients; name and URLs; "ready to serve client requests"
//!   stop:  leadership transfer; GOAWAY to clients; last responses; ports; threads (threads/mod.rs)
//! ```
//! A killed process loses nothing either. Only its next start takes longer.
//!
//! Not here: what the threads do (`member/threads/`), how a member is loaded and joins (`startup/`).

mod compaction;
mod corruption_check;
mod start_timeout;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorate_common::net::connections::Connections;
use quorate_common::net::hosts::Hosts;
use quorate_common::net::listener::Settings;
use quorate_common::runtime::{runtime, wait_for_signal};
use quorate_common::{descriptors, logging, systemd};
use quorate_core::actors::{self, Comparisons};
use quorate_core::types::NodeId;
use tokio::runtime::Runtime;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use self::compaction::compact_history;
use self::corruption_check::{compare_at_start, compare_members};
use crate::allocator;
use crate::config::{Config, texts};
use crate::datadir::DataDir;
use crate::http::v2;
use crate::link::Peers;
use crate::member::Member;
use crate::member::queues::responses::{AnswerQueue, Wakeup};
use crate::member::threads::Threads;
use crate::member::threads::hub::HubTask;
use crate::peer::acceptor::OnceJoined;
use crate::startup::join::{exit_when_rejected, join};
use crate::startup::load::load_or_found;
use crate::startup::peers::NamedOthers;
use crate::startup::publish::{publish, resign};
use crate::startup::security::Security;
use crate::startup::waiting::Doors;
use crate::startup::{self, existing};
use crate::transport::sockets::{Ports, Runtimes};
use crate::transport::{Apis, ClientPort, PagesPort, PeerPort};

/// How long these may take to finish their requests when the member stops.
const PATIENCE: Duration = Duration::from_secs(2);

/// Runs a member until it stops.
pub fn serve(config: &Config) -> Result<(), String> {
    logging::start(&config.log)?;
    abort_on_panic();
    startup::announce::configuration(config);
    descriptors::raise()?;
    allocator::return_freed_memory()?;
    for remark in &config.remarks {
        match remark.is_warning {
            true => tracing::warn!("{}", remark.text),
            false => tracing::info!("{}", remark.text),
        }
    }
    let runtimes =
        Runtimes { clients: runtime("clients", config.workers)?, members: runtime("members", 1)? };
    let served = serve_on(&runtimes, config);
    // Without waiting for its tasks: looking up a name can take very long.
    runtimes.members.shutdown_background();
    served
}

/// Has a panic in any thread end the process: the other threads must not go on with a wrong state.
fn abort_on_panic() {
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        print(panic);
        std::process::abort();
    }));
}

fn serve_on(runtimes: &Runtimes, config: &Config) -> Result<(), String> {
    let runs = Arc::new(AtomicBool::new(false));
    let signalled = runtimes.clients.spawn(end_start_at_signal(Arc::clone(&runs)));
    let start_timeout = start_timeout::StartTimeout::extend_while_loading(&runtimes.clients);
    let ports = Ports::bind(config, runtimes)?;
    let security = Security::read(config)?;
    let data = DataDir::open(&config.data_dir, config.wal_dir.as_deref())?;
    let doors = Doors { ports: &ports, runtimes, config, security: &security, data: &data };
    let state = load_or_found(config, &data, &NamedOthers { doors })?;
    let version = state.started.store.version();
    startup::announce::identity(state.started.wal.identity, &state.started.members, version);
    let own = state.started.wal.identity.member;
    let others = state.started.members.iter().filter(|member| NodeId(member.id) != own);
    let others: Vec<_> =
        others.map(|member| (NodeId(member.id), member.peer_ur_ls.clone())).collect();
    let security =
        security.complete(config, data.root(), others.iter().flat_map(|(_, urls)| urls.iter()))?;
    let peers = Arc::new(Peers::new(others, security.to_members.clone()));
    let voters = state.started.voters.clone().map(|voters| {
        let (sender, voters) = watch::channel(voters);
        let cluster = state.started.wal.identity.cluster;
        runtimes.members.spawn(existing::follow_voters(Arc::clone(&peers), cluster, sender));
        voters
    });
    let (answers, wakeup) =
        AnswerQueue::new().map_err(|error| format!("cannot make a pipe: {error}"))?;
    runs.store(true, Ordering::SeqCst);
    let (member, threads) = Threads::start(config, state, data.snap(), &peers, answers)?;
    let publish =
        publish(Arc::clone(&member), config.name.clone(), texts(&config.advertise_client));
    runtimes.members.spawn(exit_when_rejected(Arc::clone(&member)));
    let acceptor = OnceJoined::default();
    let (joining, others) = (Arc::clone(&member), Arc::clone(&peers));
    let (once_joined, compared) = (Arc::clone(&acceptor), config.compared);
    runtimes.members.spawn(async move {
        if compared.at_start {
            compare_at_start(&joining, &others).await;
        }
        join(joining, others, once_joined, voters).await;
    });
    let served = runtimes.clients.block_on(async {
        tokio::spawn(deliver_answers(Arc::clone(&member), wakeup));
        tokio::spawn(publish);
        if let Some(retention) = config.space.retention {
            tokio::spawn(compact_history(Arc::clone(&member), retention));
        }
        if config.compared.while_leading != Comparisons::default() {
            let (member, peers) = (Arc::clone(&member), Arc::clone(&peers));
            tokio::spawn(compare_members(member, peers, config.compared.while_leading));
        }
        tokio::spawn(v2::end_keys(Arc::clone(&member)));
        tokio::spawn(wake_hub_for_leader(Arc::clone(&member)));
        tokio::spawn(systemd::watchdog());
        tokio::spawn(start_timeout.extend_while_catching_up(Arc::clone(&member)));
        serve_ports(
            ports,
            &runtimes.members,
            (&member, &peers),
            acceptor,
            (config, security),
            signalled,
        )
        .await
    });
    threads.stop(&member);
    tracing::info!("stopped");
    served
}

/// Waits for the signal to end. Until the member `runs`, that ends the process at once, which is safe at any moment. The first
/// process of a container would not hear of a signal for which nobody waits.
async fn end_start_at_signal(runs: Arc<AtomicBool>) -> Result<&'static str, String> {
    let signal = wait_for_signal().await?;
    if !runs.load(Ordering::SeqCst) {
        logging::end(format_args!("stopping after {signal}, before the start is over"));
    }
    Ok(signal)
}

/// Serves until a signal comes, and then until the last response is sent.
async fn serve_ports(
    ports: Ports,
    runtime: &Runtime,
    (member, peers): (&Arc<Member>, &Arc<Peers>),
    acceptor: OnceJoined,
    (config, security): (&Config, Security),
    signalled: JoinHandle<Result<&'static str, String>>,
) -> Result<(), String> {
    let (stop, stopped) = watch::channel(false);
    // Connections between members never end by themselves, so there is no time to wait for
    // them.
    let end = (stopped.clone(), Duration::ZERO);
    let shares = descriptors::shares();
    let connections = actors::Connections::of_members(shares.members, None);
    let connections = Connections::new("members", connections);
    runtime.spawn(Arc::clone(&connections).close_silent());
    let port = PeerPort::new(member, Arc::clone(peers), acceptor, Arc::clone(&connections));
    let (http2, hosts) = (config.http2, Hosts::default());
    let settings = Settings { metrics: None, tls: security.members, http2, hosts };
    let members = runtime.spawn(ports.members.serve(port, connections, settings, end));
    let limit = config.requests.message_bytes();
    let pages = (config.origins.clone(), config.profiles);
    let apis = Apis { gateway: config.gateway, v2: config.v2 };
    let port = ClientPort::new(member, Arc::clone(peers), pages, apis, limit);
    let connections = actors::Connections::of_clients(shares.clients);
    let connections = Connections::new("clients", connections);
    let end = (stopped, PATIENCE);
    let hosts = Hosts::default();
    let settings = Settings { metrics: None, tls: security.clients, http2, hosts };
    let pages = (PagesPort::of(&port), Arc::clone(&connections), settings.clone());
    tokio::spawn(ports.metrics.serve(pages.0, pages.1, pages.2, end));
    let (drain, draining) = watch::channel(false);
    let end = (draining, PATIENCE);
    let (metrics, hosts) = (Some(Arc::clone(&member.metrics.clients)), config.hosts.clone());
    let settings = Settings { metrics, hosts, ..settings };
    let clients = tokio::spawn(ports.clients.serve(port, connections, settings, end));
    let mut ended = Ok(());
    tokio::select! {
        Ok(signal) = signalled => tracing::info!("stopping after {}", signal?),
        () = member.releases.too_early() => ended = startup::load::check_release(&member.store()),
        () = member.removed() => {
            let id = member.identity.member;
            tracing::info!("member {id} was removed from its cluster, and stops");
        }
    }
    systemd::notify(systemd::STOPPING);
    resign(member).await;
    // Close the listeners and send GOAWAY before any request is rejected. gRPC retries a
    // rejected request only once, and without GOAWAY it would do so on the same connection.
    let _ = drain.send(true);
    member.finish_calls().await;
    member.waiters.stop();
    member.watchers.stop();
    member.v2_changes.send_replace(true);
    let _ = stop.send(true);
    // There are no errors to see: a panic has ended the process.
    let _ = (clients.await, members.await);
    ended
}

async fn deliver_answers(member: Arc<Member>, wakeup: Wakeup) {
    member.waiters.deliver(wakeup).await;
}

/// Wakes the hub whenever a leader is lost or found: some clients want their streams to end then.
async fn wake_hub_for_leader(member: Arc<Member>) {
    let mut leader = member.status.leader();
    while leader.changed().await.is_ok() {
        member.watchers.inbox.push(HubTask::Wake);
    }
}
