//! Drives the expiry of v2 keys at the leader.

use quorate_core::api::wire::V2Change;
use quorate_core::api::wire::v2_change::Change;
use quorate_core::maintenance::V2Expiry;
use quorate_core::raft::RoleKind;
use quorate_core::router::{Call, Caller, Request};
use quorate_core::store::{Store, V2Limits};

use super::Cluster;
use super::origin::CallOrigin;
use crate::base::time::MILLI;
use crate::plan::{Fault, FaultKind};

/// The state of v2 key expiry in one process.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct V2ExpiryState {
    /// Whether an expiry command is in flight.
    is_pending: bool,
    /// Whether the last expiry command failed.
    is_lost: bool,
    /// The ticks until the next check.
    ticks_until_check: u64,
}

impl V2ExpiryState {
    /// Forces a check on the next tick, because the earliest expiry time has changed.
    pub(crate) const fn recheck(&mut self) {
        self.ticks_until_check = 0;
    }
}

/// Returns the limits of the event history that serves v2 waits.
pub(crate) fn v2_limits(cluster: &Cluster) -> V2Limits {
    let settings = &cluster.plan.settings;
    V2Limits {
        events: settings.v2_history_events as usize,
        bytes: settings.v2_history_bytes as usize,
    }
}

/// The clock of a member, in milliseconds.
pub(crate) fn v2_clock(cluster: &Cluster, member: usize) -> i64 {
    (cluster.hosts[member].clock.local(cluster.now) / MILLI).cast_signed()
}

/// Advances the expiry timer. The leader proposes to expire the keys that are due.
pub(crate) fn tick(cluster: &mut Cluster, member: usize, ticks: u64) {
    if !cluster.plan.settings.v2_requests {
        return;
    }
    let now = v2_clock(cluster, member);
    let Some(running) = cluster.hosts[member].running() else { return };
    let state = &mut running.v2_expiry;
    state.ticks_until_check = state.ticks_until_check.saturating_sub(ticks);
    if state.is_pending || state.ticks_until_check > 0 {
        return;
    }
    let leads = running.view.role == RoleKind::Leader;
    let lost = std::mem::take(&mut state.is_lost);
    match V2Expiry::at(now, running.store.v2_next_end(), leads, lost) {
        V2Expiry::Propose(until) => {
            state.is_pending = true;
            let change = V2Change { path: "/".to_owned(), change: Some(Change::Expire(until)) };
            let call = Call { caller: Caller::System, request: Request::V2Change(change) };
            cluster.submit(member, CallOrigin::V2Expiry, call);
        }
        V2Expiry::Wait(time) => state.ticks_until_check = time.0,
        V2Expiry::Sleep => state.ticks_until_check = u64::MAX,
    }
}

/// Whether a member is the leader and still has expired keys. Plans with clock jumps are exempt,
/// because a jump can delay expiry.
pub(crate) fn has_overdue_v2_keys(cluster: &mut Cluster, member: usize) -> bool {
    let is_clock_jump = |fault: &Fault| matches!(fault.what, FaultKind::Jump(..));
    let now = v2_clock(cluster, member);
    let leads = cluster.leader() == Some(member) && !cluster.plan.faults.iter().any(is_clock_jump);
    let next = cluster.hosts[member].store().and_then(Store::v2_next_end);
    leads && next.is_some_and(|end| end <= now)
}

/// Handles the result of an expiry command.
pub(crate) fn on_response(cluster: &mut Cluster, member: usize, is_lost: bool) {
    if let Some(running) = cluster.hosts[member].running() {
        running.v2_expiry = V2ExpiryState { is_pending: false, is_lost, ticks_until_check: 0 };
    }
}
