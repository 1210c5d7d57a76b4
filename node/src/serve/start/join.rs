//! A member with a new data directory asks the others whether it may join, and only then connects
//! to them. From then on its connections follow the list of members.
//!
//! Until then it treats its clients as a member without a leader does, and answers the join
//! requests of others.
//!
//! Not here: whom it asks and when, and what is decided (core's `startup/`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use quorate_core::startup::{self, Input, Newcomer, Output, Verdict};
use quorate_core::types::{NodeId, Ticks};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, interval};

use crate::peer::acceptor::Acceptor;
use crate::peer::greeting::OTHER_CLUSTER;
use crate::peer::join_request;
use crate::peer::link::Peers;
use crate::ports::OnceJoined;
use crate::serve::Member;
use crate::serve::start::directory_identity::DirectoryIdentity;
use crate::serve::threads::consensus::TICK;

/// How often the core is told the time.
const STEP: Ticks = Ticks(5);
/// If joining takes longer, the log says which members it waits for.
const SILENCE: Duration = Duration::from_secs(2);

/// Joins, unless the member has joined in an earlier start; then keeps connections to the other members,
/// for as long as the runtime runs.
///
/// `voters` are those of the running cluster that it was added to, if it was; they may change meanwhile.
pub async fn join(
    member: Arc<Member>,
    peers: Arc<Peers>,
    acceptor: OnceJoined,
    voters: Option<watch::Receiver<BTreeSet<NodeId>>>,
) {
    if member.directory.has_joined() {
        drop(voters); // Or they would be asked for each second, for ever.
    } else {
        ask_others(&member.directory, &peers, voters).await;
        member.directory.join();
    }
    let accepting = acceptor.get_or_init(|| Acceptor::new(Arc::clone(&member), peers));
    loop {
        member.members_changed.notified().await;
        member.store_is_free().await;
        accepting.follow_members();
    }
}

/// Asks the other members until this one may join. If it must not, the process ends.
async fn ask_others(
    directory: &Arc<DirectoryIdentity>,
    peers: &Arc<Peers>,
    mut voters: Option<watch::Receiver<BTreeSet<NodeId>>>,
) {
    let mut newcomer = match &voters {
        Some(_) => Newcomer::added(),
        None => Newcomer::new(peers.links().keys().copied()),
    };
    let (answers, mut answered) = mpsc::unbounded_channel();
    let mut clock = interval(TICK * u32::try_from(STEP.0).unwrap_or(1));
    let mut out = Vec::new();
    let mut log = JoinLog::new();
    while newcomer.verdict().is_none() {
        let input = tokio::select! {
            _ = clock.tick() => match &mut voters {
                Some(voters) if voters.has_changed().unwrap_or(false) => {
                    Input::Voters(voters.borrow_and_update().clone())
                }
                Some(_) | None => Input::Tick(STEP),
            },
            Some((peer, answer)) = answered.recv() => log.note(peer, answer),
        };
        newcomer.step(input, &mut out);
        for output in out.drain(..) {
            match output {
                Output::Ask(peer) => {
                    let (directory, peers) = (Arc::clone(directory), Arc::clone(peers));
                    let answers = answers.clone();
                    tokio::spawn(async move {
                        // An error: the decision has fallen without this answer.
                        let urls = peers.urls(peer).unwrap_or_default();
                        let place = (&urls[..], peers.tls());
                        let answer = join_request::send(place, peer, &directory).await;
                        let _ = answers.send((peer, answer));
                    });
                }
                Output::Decided(verdict) => tracing::debug!("{verdict:?}: {newcomer:?}"),
            }
        }
        log.warn_if_slow(&newcomer);
    }
    if let Some(Verdict::Refuse(why)) = newcomer.verdict() {
        directory.give_up(&newcomer.opponents().collect::<Vec<_>>(), why);
    }
}

/// Logs which members were not reached, and, if joining takes long, which ones it waits for.
struct JoinLog {
    since: Instant,
    /// The last warning, which is not repeated.
    warned: String,
    /// The last error of each member, which is not repeated either.
    errors: BTreeMap<NodeId, String>,
}

impl JoinLog {
    fn new() -> Self {
        Self { since: Instant::now(), warned: String::new(), errors: BTreeMap::new() }
    }

    fn note(&mut self, peer: NodeId, answer: Result<startup::JoinReply, String>) -> Input {
        match answer {
            Ok(answer) => Input::Answered(peer, answer),
            Err(error) => {
                if self.errors.get(&peer) != Some(&error) {
                    tracing::info!(%peer, "not asked yet: {error}");
                    self.errors.insert(peer, error);
                }
                Input::Unreached(peer)
            }
        }
    }

    fn warn_if_slow(&mut self, newcomer: &Newcomer) {
        if self.since.elapsed() < SILENCE || newcomer.verdict().is_some() {
            return;
        }
        let others = newcomer.answers().map(|(peer, answer)| match answer {
            None => match self.errors.get(&peer) {
                Some(why) => format!("{peer} was not asked ({why})"),
                None => format!("{peer} was not reached"),
            },
            Some(startup::JoinReply::Remembered { joined: true, .. }) => {
                format!("{peer} has joined")
            }
            Some(startup::JoinReply::Remembered { joined: false, .. }) => {
                format!("{peer} is new as well")
            }
            Some(startup::JoinReply::Refused(_)) => {
                format!("{peer} knows it with another data directory")
            }
            Some(startup::JoinReply::CannotTell) => {
                format!("{peer} runs a release that cannot tell")
            }
        });
        let others = others.collect::<Vec<_>>().join(", ");
        let added = if others.contains(OTHER_CLUSTER) {
            "; if it was added to a running cluster, empty its --data-dir and start it with \
             --initial-cluster-state existing"
        } else {
            ""
        };
        if others != self.warned {
            tracing::warn!(
                "this member is new and waits for a quorum before it joins: {others}{added}"
            );
            self.warned = others;
        }
    }
}
