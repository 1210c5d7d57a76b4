//! Drives the core's `Comparison`, which detects corruption by comparing the members' keyspace
//! hashes.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_common::clock::passed;
use quorate_core::api::etcdserverpb::alarm_request::AlarmAction;
use quorate_core::api::etcdserverpb::{AlarmRequest, AlarmType};
use quorate_core::maintenance::{
    Comparison, ComparisonInput, ComparisonOutput, Comparisons, HashQuestion, Sight,
};
use quorate_core::raft::RoleKind;
use quorate_core::router::{Call, Caller, Request};
use quorate_core::store::KvHash;
use quorate_core::types::NodeId;
use tokio::task::JoinSet;
use tokio::time::{Interval, interval};

use crate::error::ErrorKind;
use crate::link::Peers;
use crate::member::Member;
use crate::peer::hash_request;
use crate::supervisor::fail;

/// The interval between ticks of the state machine.
const STEP: Duration = Duration::from_millis(200);

/// Runs the periodic checks until the runtime shuts down, and raises a CORRUPT alarm for each
/// mismatch.
pub async fn compare_members(member: Arc<Member>, peers: Arc<Peers>, when: Comparisons) {
    let comparison = Comparison::new(everybody(&member, &peers), when);
    let mut comparison = Running::new(member, peers, comparison);
    loop {
        for wrong in comparison.next().await {
            raise(&comparison.member, wrong).await;
        }
        // etcd's messages for its two checks. One comparison serves as both.
        if when.compactions.is_some() {
            tracing::info!("finished compaction hash check");
        }
        if when.regular.is_some() {
            tracing::info!("finished peer corruption check");
        }
    }
}

/// Runs the initial corruption check before this member participates. Stops the member if its
/// keyspace differs.
pub async fn compare_at_start(member: &Arc<Member>, peers: &Arc<Peers>) {
    let revision = member.store().revision();
    let comparison = Comparison::once(everybody(member, peers), revision);
    let mut comparison = Running::new(Arc::clone(member), Arc::clone(peers), comparison);
    let own = member.identity.member;
    if comparison.next().await.contains(&own) {
        fail(
            ErrorKind::Corrupt,
            format_args!(
                "initial corruption check failed: the keyspace of member {own} differs from its \
                 peers' at revision {revision}. {}",
                member.directory.advice.replace()
            ),
        );
    }
}

fn everybody(member: &Member, peers: &Peers) -> Vec<NodeId> {
    peers.links().keys().copied().chain([member.identity.member]).collect()
}

/// The state machine and its hash requests.
struct Running {
    member: Arc<Member>,
    peers: Arc<Peers>,
    machine: Comparison,
    clock: Interval,
    /// The time up to which ticks have been delivered.
    last: Instant,
    /// The requests of the current check. They are canceled with it, because hashing is expensive.
    asking: JoinSet<(HashQuestion, Option<KvHash>)>,
}

impl Running {
    fn new(member: Arc<Member>, peers: Arc<Peers>, machine: Comparison) -> Self {
        let (clock, last) = (interval(STEP), Instant::now());
        Self { member, peers, machine, clock, last, asking: JoinSet::new() }
    }

    /// Waits for a check to finish, and returns the members whose keyspace differs.
    async fn next(&mut self) -> Vec<NodeId> {
        let (mut out, mut wrong) = (Vec::new(), Vec::new());
        loop {
            let input = tokio::select! {
                _ = self.clock.tick() => {
                    if self.machine.among(everybody(&self.member, &self.peers)) {
                        self.asking = JoinSet::new();
                    }
                    ComparisonInput::Tick(passed(&mut self.last), sight(&self.member))
                }
                Some(Ok((question, hash))) = self.asking.join_next() => {
                    ComparisonInput::Told(question, hash)
                }
            };
            self.machine.step(input, &mut out);
            for output in out.drain(..) {
                match output {
                    ComparisonOutput::Ask(question) => self.ask(question),
                    ComparisonOutput::Differs(member) => {
                        tracing::error!(%member, "keyspace hash differs from other members");
                        wrong.push(member);
                    }
                    ComparisonOutput::Compared(members) => {
                        tracing::info!(
                            members,
                            wrong = wrong.len(),
                            "compared the members' keyspace hashes"
                        );
                        self.asking = JoinSet::new();
                        return wrong;
                    }
                }
            }
        }
    }

    fn ask(&mut self, question: HashQuestion) {
        let HashQuestion { member: who, revision, .. } = question;
        let (member, peers) = (Arc::clone(&self.member), Arc::clone(&self.peers));
        self.asking.spawn(async move {
            let hash = if who == member.identity.member {
                hash_request::own(&member, revision).await
            } else {
                hash_request::send(&member, &peers, who, revision).await
            };
            let hash = hash.inspect_err(|why| {
                tracing::info!(peer = %who, revision, "cannot get a keyspace hash: {why}");
            });
            (question, hash.ok())
        });
    }
}

fn sight(member: &Member) -> Sight {
    let leads = member.status.view().role == RoleKind::Leader;
    let store = member.store();
    Sight { leads, revision: store.revision(), compacted: store.compact_revision() }
}

async fn raise(member: &Member, wrong: NodeId) {
    let request = AlarmRequest {
        action: AlarmAction::Activate.into(),
        member_id: wrong.0,
        alarm: AlarmType::Corrupt.into(),
    };
    let call = Call { caller: Caller::System, request: Request::Alarm(request) };
    if let Err(why) = member.calls().call(call).await {
        tracing::warn!(member = %wrong, "cannot raise the CORRUPT alarm: {why}");
    }
}
