//! Seeds run the server's configuration, with other sizes and timings. A few turn off what a user
//! of the libraries can omit.

use crate::plan::generator::draft::Draft;
use crate::plan::generator::draws::Draws;
use crate::plan::{FaultKind, NetworkModel, Plan, Settings};

/// Raft must tolerate duplicated and reordered messages, which streams never produce.
pub(crate) fn use_unordered_network(draft: &mut Draft, _: &mut Draws) {
    draft.plan.settings.network = NetworkModel::Connections;
}

/// Turns off half of the mechanisms on which no scenario of the plan depends.
pub(crate) fn turn_some_off(draft: &mut Draft, draws: &mut Draws) {
    let tests_failover = draft.has_connection_faults() || draft.changes_membership();
    let tests_elections = draft.requests_must_succeed() || draft.plan.settings.catchup_check;
    let Plan { settings, faults, .. } = &mut draft.plan;
    let fills_disks = faults.iter().any(|fault| matches!(fault.what, FaultKind::LowDiskSpace(_)));
    settings.publish_attributes = settings.spare_machines > 0 || draws.chance(50);
    settings.feature_levels = settings.repeated_txn_keys || draws.chance(50);
    settings.disk_reports = fills_disks || draws.chance(50);
    settings.pre_vote = tests_elections || draws.chance(50);
    settings.check_quorum = tests_elections || draws.chance(50);
    if settings.batching_threshold == Settings::DEFAULT.batching_threshold && draws.chance(50) {
        settings.batching_threshold = 0;
    }
    if !tests_failover && draws.chance(75) {
        settings.fast_failover = false;
        if settings.has_peer_streams() && draws.chance(67) {
            settings.network = NetworkModel::Messages;
        }
    }
}
