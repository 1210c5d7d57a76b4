//! Drives the core's `HashCheck`, which detects corruption by comparing the members' keyspace
//! hashes.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_common::clock::passed;
use quorate_core::api::diagnosispb::WarningCause;
use quorate_core::api::etcdserverpb::alarm_request::AlarmAction;
use quorate_core::api::etcdserverpb::{AlarmRequest, AlarmType};
use quorate_core::maintenance::{
    HashCheck, HashCheckInput, HashCheckOutput, HashCheckSchedule, HashQuery, MemberSample,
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
const TICK_INTERVAL: Duration = Duration::from_millis(200);

/// Runs the periodic checks until the runtime shuts down, and raises a CORRUPT alarm for each
/// mismatch.
pub(crate) async fn compare_members(
    member: Arc<Member>,
    peers: Arc<Peers>,
    schedule: HashCheckSchedule,
) {
    let comparison = HashCheck::new(all_members(&member, &peers), schedule);
    let mut comparison = CheckDriver::new(member, peers, comparison);
    loop {
        for wrong in comparison.next().await {
            raise_alarm(&comparison.member, wrong).await;
        }
        // etcd's messages for its two checks. One comparison serves as both.
        if schedule.compactions.is_some() {
            tracing::info!("finished compaction hash check");
        }
        if schedule.regular.is_some() {
            tracing::info!("finished peer corruption check");
        }
    }
}

/// Raises a CORRUPT alarm for each voter that the state check finds in a conflict without a quorum.
pub(crate) async fn raise_state_alarms(member: Arc<Member>) {
    let mut conflicting = member.state_check.conflicting.subscribe();
    while conflicting.changed().await.is_ok() {
        let voters = conflicting.borrow_and_update().clone();
        for voter in voters {
            if member.store().is_corrupt(voter) {
                continue;
            }
            let name = member.names.get(voter);
            tracing::error!(member = %voter, name, "state hashes differ, and none has a quorum");
            raise_alarm(&member, voter).await;
        }
    }
}

/// Runs the initial corruption check before this member participates. Stops the member if its
/// keyspace differs.
pub(crate) async fn compare_at_start(member: &Arc<Member>, peers: &Arc<Peers>) {
    let revision = member.store().revision();
    let comparison = HashCheck::once(all_members(member, peers), revision);
    let mut comparison = CheckDriver::new(Arc::clone(member), Arc::clone(peers), comparison);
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

fn all_members(member: &Member, peers: &Peers) -> Vec<NodeId> {
    peers.links().keys().copied().chain([member.identity.member]).collect()
}

/// The state machine and its hash requests.
struct CheckDriver {
    member: Arc<Member>,
    peers: Arc<Peers>,
    machine: HashCheck,
    clock: Interval,
    /// The time up to which ticks have been delivered.
    last: Instant,
    /// The requests of the current check. They are canceled with it, because hashing is expensive.
    requests: JoinSet<(HashQuery, Option<KvHash>)>,
}

impl CheckDriver {
    fn new(member: Arc<Member>, peers: Arc<Peers>, machine: HashCheck) -> Self {
        let (clock, last) = (interval(TICK_INTERVAL), Instant::now());
        Self { member, peers, machine, clock, last, requests: JoinSet::new() }
    }

    /// Waits for a check to finish, and returns the members whose keyspace differs.
    async fn next(&mut self) -> Vec<NodeId> {
        let (mut out, mut wrong) = (Vec::new(), Vec::new());
        loop {
            let input = tokio::select! {
                _ = self.clock.tick() => {
                    if self.machine.set_members(all_members(&self.member, &self.peers)) {
                        self.requests = JoinSet::new();
                    }
                    HashCheckInput::Tick(passed(&mut self.last), local_state(&self.member))
                }
                Some(Ok((request, hash))) = self.requests.join_next() => {
                    HashCheckInput::Told(request, hash)
                }
            };
            self.machine.step(input, &mut out);
            for output in out.drain(..) {
                match output {
                    HashCheckOutput::Ask(request) => self.request_hash(request),
                    HashCheckOutput::Differs(member) => {
                        let name = self.member.names.get(member);
                        tracing::error!(%member, name, "keyspace hash differs from other members");
                        wrong.push(member);
                    }
                    HashCheckOutput::Compared(members) => {
                        tracing::info!(
                            members,
                            wrong = wrong.len(),
                            "compared the members' keyspace hashes"
                        );
                        self.requests = JoinSet::new();
                        return wrong;
                    }
                }
            }
        }
    }

    fn request_hash(&mut self, request: HashQuery) {
        let HashQuery { member: target, revision, .. } = request;
        let (member, peers) = (Arc::clone(&self.member), Arc::clone(&self.peers));
        self.requests.spawn(async move {
            let hash = if target == member.identity.member {
                hash_request::local_hash(&member, revision).await
            } else {
                hash_request::send(&member, &peers, target, revision).await
            };
            let hash = hash.inspect_err(|error| {
                tracing::info!(peer = %target, revision, "cannot get a keyspace hash: {error}");
            });
            (request, hash.ok())
        });
    }
}

fn local_state(member: &Member) -> MemberSample {
    let leads = member.status.view().role == RoleKind::Leader;
    let store = member.store();
    MemberSample { leads, revision: store.revision(), compacted: store.compact_revision() }
}

async fn raise_alarm(member: &Member, wrong: NodeId) {
    let request = AlarmRequest {
        action: AlarmAction::Activate.into(),
        member_id: wrong.0,
        alarm: AlarmType::Corrupt.into(),
    };
    let call = Call { caller: Caller::System, request: Request::Alarm(request) };
    if let Err(error) = member.calls().call(call).await {
        let name = member.names.get(wrong);
        member.view.warnings.record(WarningCause::HashMismatch, Some(wrong));
        tracing::warn!(member = %wrong, name, "cannot raise the CORRUPT alarm: {error}");
    }
}
