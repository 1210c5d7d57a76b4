//! Expires v2 keys. The core's `V2Expiry` decides when, and on which member.

use std::sync::Arc;

use quorate_common::clock::{TICK, now};
use quorate_core::api::wire::V2Change;
use quorate_core::api::wire::v2_change::Change;
use quorate_core::maintenance::V2Expiry;
use quorate_core::raft::RoleKind;
use quorate_core::router::{Call, Caller, Request};
use tokio::time::timeout;

use crate::member::Member;

/// Proposes expirations until the member stops.
pub(crate) async fn expire_keys(member: Arc<Member>) {
    let mut changes = member.v2_changes.subscribe();
    let mut has_failed = false;
    loop {
        let is_leader = member.status.view().role == RoleKind::Leader;
        let next_expiry = member.store().v2_next_end();
        let changed = match V2Expiry::at(now(), next_expiry, is_leader, has_failed) {
            V2Expiry::Propose(until) => {
                let change = V2Change { path: "/".to_owned(), change: Some(Change::Expire(until)) };
                let request = Request::V2Change(change);
                has_failed =
                    member.calls().call(Call { caller: Caller::System, request }).await.is_err();
                continue;
            }
            V2Expiry::Wait(time) => {
                let time = TICK * u32::try_from(time.0).unwrap_or(u32::MAX);
                timeout(time, changes.changed()).await.unwrap_or(Ok(()))
            }
            V2Expiry::Sleep => changes.changed().await,
        };
        has_failed = false;
        if changed.is_err() || *changes.borrow_and_update() {
            return;
        }
    }
}
