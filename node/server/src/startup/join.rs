//! Drives the core's `Admission`, and then keeps the peer connections in step with the member list.
//!
//! Until a member is admitted, its clients wait as they do for any member that is not ready.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use quorate_common::clock::TICK;
use quorate_core::startup::{self, Input, Newcomer};
use quorate_core::types::{NodeId, Ticks};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep};

use crate::link::Peers;
use crate::member::Member;
use crate::peer::acceptor::{Acceptor, OnceJoined};
use crate::peer::error::PeerRequestError;
use crate::peer::{dial_failure, join_request};

/// The interval between ticks of the state machine.
const TICK_INTERVAL: Ticks = Ticks(5);
/// How long joining may take before a warning lists the awaited peers.
const WARN_AFTER: Duration = Duration::from_secs(2);
/// How long a rejected member waits for its handshake response to leave before it exits.
const LAST_RESPONSE: Duration = Duration::from_millis(50);
const WAITS_FOR_QUORUM: &str = "this member is new and is waiting for a quorum before it joins";

/// Joins the cluster unless an earlier start has, and then maintains the peer connections until the
/// runtime shuts down.
///
/// For a member that was added to a running cluster, `voters` tracks that cluster's voters.
pub(crate) async fn join(
    member: Arc<Member>,
    peers: Arc<Peers>,
    acceptor: OnceJoined,
    voters: Option<watch::Receiver<BTreeSet<NodeId>>>,
) {
    let connect =
        || acceptor.get_or_init(|| Acceptor::new(Arc::clone(&member), Arc::clone(&peers)));
    if member.directory.introduce().joined {
        connect(); // A sole voter dials its learners while it listens.
    }
    wait_for_admission(&member, &peers, voters).await;
    let accepting = connect();
    loop {
        member.members_changed.notified().await;
        member.wait_for_store().await;
        accepting.update_members();
    }
}

/// Stops serving and exits as soon as this member is rejected.
pub(crate) async fn exit_when_rejected(member: Arc<Member>) {
    let rejection = member.directory.rejected().await;
    member.waiters.stop();
    sleep(LAST_RESPONSE).await;
    member.directory.exit(rejection);
}

async fn wait_for_admission(
    member: &Member,
    peers: &Arc<Peers>,
    mut voters: Option<watch::Receiver<BTreeSet<NodeId>>>,
) {
    let directory = &member.directory;
    let (reply_sender, mut replies) = mpsc::unbounded_channel();
    let mut clock = interval(TICK * u32::try_from(TICK_INTERVAL.0).unwrap_or(1));
    // Time during which this thread did not run must not count as time spent listening.
    clock.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut elapsed = Ticks(0); // The first tick is immediate.
    let mut log = JoinLog::new();
    while !directory.is_admitted() {
        let input = tokio::select! {
            _ = clock.tick() => match &mut voters {
                Some(voters) if voters.has_changed().unwrap_or(false) => {
                    Input::Voters(voters.borrow_and_update().clone())
                }
                Some(_) | None => Input::Tick(std::mem::replace(&mut elapsed, TICK_INTERVAL)),
            },
            Some((peer, reply)) = replies.recv() => {
                member.view.on_dial(peer, dial_failure::of_request(&reply));
                log.on_reply(peer, reply)
            }
        };
        let targets = directory.with(|admission| {
            let targets = admission.step(input);
            admission.newcomer().inspect(|newcomer| log.warn_if_slow(member, newcomer));
            targets
        });
        for peer in targets {
            let (directory, peers, reply_sender) =
                (Arc::clone(directory), Arc::clone(peers), reply_sender.clone());
            tokio::spawn(async move {
                let urls = peers.urls(peer).unwrap_or_default();
                let reply = join_request::send((&urls, &peers.dialer), peer, &directory).await;
                // This fails only if the decision was made without this reply.
                let _ = reply_sender.send((peer, reply));
            });
        }
    }
    member.view.set_join_wait(None);
}

/// Logs which members were not reached, and, if joining takes long, which ones it waits for.
struct JoinLog {
    since: Instant,
    /// The last warning, which is not repeated.
    warned: String,
    /// The last error of each member, which is not repeated either.
    errors: BTreeMap<NodeId, PeerRequestError>,
}

impl JoinLog {
    fn new() -> Self {
        Self { since: Instant::now(), warned: String::new(), errors: BTreeMap::new() }
    }

    fn on_reply(
        &mut self,
        peer: NodeId,
        reply: Result<startup::JoinReply, PeerRequestError>,
    ) -> Input {
        match reply {
            Ok(reply) => Input::Answered(peer, reply),
            Err(error) => {
                if self.errors.get(&peer) != Some(&error) {
                    tracing::info!(%peer, "not contacted yet: {error}");
                    self.errors.insert(peer, error);
                }
                Input::Unreached(peer)
            }
        }
    }

    fn warn_if_slow(&mut self, member: &Member, newcomer: &Newcomer) {
        if self.since.elapsed() < WARN_AFTER || newcomer.verdict().is_some() {
            return;
        }
        let others = newcomer.answers().map(|(peer, reply)| match reply {
            None => match self.errors.get(&peer) {
                Some(error) => format!("{peer} could not be queried ({error})"),
                None => format!("{peer} is unreachable"),
            },
            Some(startup::JoinReply::Remembered { joined: true, .. }) => {
                format!("{peer} has joined")
            }
            Some(startup::JoinReply::Remembered { joined: false, .. }) => {
                format!("{peer} is also new")
            }
            Some(startup::JoinReply::Refused(_)) => {
                format!("{peer} recorded another data directory for this member")
            }
            Some(startup::JoinReply::CannotTell) => {
                format!("{peer} runs etcd, or Quorate 0.1.0, which must first be upgraded to 0.6.0")
            }
        });
        let others = others.collect::<Vec<_>>().join(", ");
        let is_other_cluster = newcomer.answers().any(|(peer, reply)| {
            reply.is_none()
                && self.errors.get(&peer).is_some_and(PeerRequestError::is_cluster_mismatch)
        });
        let added = if is_other_cluster {
            "; if it was added to a running cluster, empty its --data-dir and start it with \
             --initial-cluster-state existing"
        } else {
            ""
        };
        let bootstrap_wait = bootstrap_wait(member, newcomer);
        if others != self.warned {
            match &bootstrap_wait {
                Some(wait) => tracing::warn!(
                    "{wait}: {others}{added}. Start every initial member. If this cluster has run \
                     before, a missing member may have its only data; if it is new, \
                     --bootstrap-with-quorum lets it start without that member"
                ),
                None => tracing::warn!("{WAITS_FOR_QUORUM}: {others}{added}"),
            }
            self.warned = others;
        }
        let wait = bootstrap_wait.unwrap_or_else(|| WAITS_FOR_QUORUM.to_owned());
        member.view.set_join_wait(Some(wait));
    }
}

/// Names the initial members that a bootstrap waits for, if there are any.
fn bootstrap_wait(member: &Member, newcomer: &Newcomer) -> Option<String> {
    let name = |id: NodeId| member.names.get(id).unwrap_or_else(|| id.to_string());
    let missing: Vec<String> = newcomer.missing_members().into_iter().map(name).collect();
    if missing.is_empty() {
        return None;
    }
    Some(format!("a bootstrap needs all initial members, and waits for {}", missing.join(", ")))
}
