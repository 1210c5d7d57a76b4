//! Drives automatic compaction. Each compaction is an operation in the history, like that of a
//! client.

use quorate_checks::history::{self, ClientId, OpNumber, Operation, Outcome};
use quorate_core::api::etcdserverpb::CompactionRequest;
use quorate_core::api::{Failure, RequestError};
use quorate_core::maintenance::{AutoCompaction, CompactionInput, CompactionStep, Retention};
use quorate_core::raft::RoleKind;
use quorate_core::router::{Call, Caller, Request};
use quorate_core::types::Ticks;

use super::Cluster;
use super::hooks::{CallResult, Hooks};
use super::origin::CallOrigin;
use super::reply::Reply;
use crate::base::counters::Counter;
use crate::base::time::TICK;
use crate::cluster::record;

/// The operation number of the first automatic compaction. It exceeds those of all client calls.
const FIRST_OP_NUMBER: u32 = 4_000_000_000;
/// The client ID of the first member's compactor. It exceeds those of all clients.
pub(crate) const FIRST_CLIENT_ID: u64 = 2_000_000_000;
/// The number of revisions to retain in revision mode.
pub(crate) const RETAINED_REVISIONS: i64 = 20;

/// Creates the compactor of a new process, if the plan sets a retention.
pub(crate) fn new(cluster: &Cluster) -> Option<AutoCompaction> {
    let ticks = Ticks(cluster.plan.settings.auto_compaction_retention / TICK);
    let retention = if is_revision_mode(cluster) {
        Retention::Revisions(RETAINED_REVISIONS, ticks)
    } else {
        Retention::Time(ticks)
    };
    (ticks.0 > 0).then(|| AutoCompaction::new(retention))
}

/// Whether compaction runs in revision mode rather than periodic mode.
pub(crate) fn is_revision_mode(cluster: &Cluster) -> bool {
    cluster.plan.settings.revision_retention && cluster.keyed_rng("retention").below(3) == 0
}

/// Passes an input to a member's compactor, and executes the resulting step.
pub(crate) fn step(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    input: CompactionInput,
) {
    let Some(running) = cluster.hosts[member].running() else { return };
    let Some(compactor) = &mut running.compactor else { return };
    let next = compactor.step(input);
    let (revision, leads) = (running.store.revision(), running.view.role == RoleKind::Leader);
    cluster.report(hooks.checker.on_compactor_step(cluster, member, input, &next));
    match next {
        CompactionStep::Wait(_) => {}
        CompactionStep::Look => {
            step(cluster, hooks, member, CompactionInput::Seen { revision, leads });
        }
        CompactionStep::Compact(revision) => compact(cluster, member, revision),
    }
}

fn compact(cluster: &mut Cluster, member: usize, revision: i64) {
    let request = Request::Compact(CompactionRequest { revision, physical: false });
    let number = FIRST_OP_NUMBER + cluster.ledger.compactions.len() as u32;
    cluster.ledger.compactions.push(Operation {
        number: OpNumber(number.into()),
        client: ClientId(FIRST_CLIENT_ID + member as u64),
        endpoint: None,
        invoked: history::Micros(cluster.now),
        request: record::request(&request).expect("the history has compactions"),
        outcome: Outcome::Unknown { why: "the member has ended".to_owned() },
    });
    cluster.out.count(Counter::OwnCompactions);
    let call = Call { caller: Caller::System, request };
    cluster.submit(member, CallOrigin::Compaction(number), call);
}

/// Handles the result of an automatic compaction.
pub(crate) fn on_response(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    number: u32,
    result: CallResult,
) {
    let done = matches!(result, Ok(_) | Err(Failure::Refused(RequestError::Compacted)));
    let reply = result.map_or_else(Reply::Failed, Reply::of);
    let operation = &mut cluster.ledger.compactions[(number - FIRST_OP_NUMBER) as usize];
    operation.outcome = record::outcome(&reply, cluster.now).expect("the history has compactions");
    if !done && cluster.timeline.healthy_since.is_some_and(|healthy| operation.invoked.0 < healthy)
    {
        cluster.timeline.compaction_failed_at = Some(cluster.now);
    }
    step(cluster, hooks, member, CompactionInput::Answered(done));
}
