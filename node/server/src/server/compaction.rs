//! Drives the core's `AutoCompaction`, which decides when and how far to compact.

use std::sync::Arc;
use std::time::Instant;

use quorate_common::clock::{TICK, passed};
use quorate_core::api::etcdserverpb::CompactionRequest;
use quorate_core::api::{Failure, RequestError};
use quorate_core::maintenance::{AutoCompaction, CompactionInput, CompactionStep, Retention};
use quorate_core::raft::RoleKind;
use quorate_core::router::{Call, Caller, Request};
use quorate_core::types::Ticks;
use tokio::time::sleep;

use crate::member::Member;

/// Runs auto-compaction until the runtime shuts down.
pub(crate) async fn compact_history(member: Arc<Member>, retention: Retention) {
    let mut machine = AutoCompaction::new(retention);
    let mut input = CompactionInput::Tick(Ticks(0));
    let mut clock = Instant::now();
    loop {
        input = match machine.step(input) {
            CompactionStep::Look => {
                let leads = member.status.view().role == RoleKind::Leader;
                CompactionInput::Seen { revision: member.store().revision(), leads }
            }
            CompactionStep::Compact(revision) => {
                CompactionInput::Answered(compact(&member, revision).await)
            }
            CompactionStep::Wait(time) => {
                sleep(TICK * u32::try_from(time.0).unwrap_or(u32::MAX)).await;
                CompactionInput::Tick(passed(&mut clock))
            }
        };
    }
}

/// Compacts up to `revision`, and returns whether history is now compacted that far.
async fn compact(member: &Member, revision: i64) -> bool {
    let request = Request::Compact(CompactionRequest { revision, physical: false });
    match member.calls().call(Call { caller: Caller::System, request }).await {
        Ok(_) => {
            tracing::info!(revision, "compacted history");
            true
        }
        Err(Failure::Refused(RequestError::Compacted)) => true,
        Err(error) => {
            tracing::warn!(revision, "cannot compact history yet: {error}");
            false
        }
    }
}
