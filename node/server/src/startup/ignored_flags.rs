//! Logs the bootstrap flags that have no effect because the member has data (BO-1).

use std::collections::BTreeSet;
use std::path::Path;

use quorate_core::api::etcdserverpb::Member;
use quorate_core::types::NodeId;

use crate::config::Config;

/// Logs the ignored flags, as a warning if they contradict the stored configuration.
pub(crate) fn log_ignored_flags(config: &Config, root: &Path, own: NodeId, members: &[Member]) {
    let conflicting = conflicting_flags(config, own, members);
    let state = (!config.may_found).then_some("--initial-cluster-state=existing");
    let names: Vec<&str> = state.into_iter().chain(conflicting.iter().copied()).collect();
    if names.is_empty() {
        return;
    }
    let verb = if names.len() == 1 { "has" } else { "have" };
    let (names, root, members) = (names.join(", "), root.display(), listed(members));
    let text =
        format!("{names} {verb} no effect: {root} already belongs to member {own} of {members}");
    if conflicting.is_empty() {
        tracing::info!("{text}");
    } else {
        tracing::warn!("{text}; the stored configuration takes precedence");
    }
}

/// Returns the flags that contradict the stored membership. The cluster ID is not compared, because
/// a restored cluster's does not derive from the flags.
fn conflicting_flags(config: &Config, own: NodeId, members: &[Member]) -> Vec<&'static str> {
    if !config.founders_given {
        return Vec::new();
    }
    let by_flags = config.initial_cluster().members();
    let ids = |members: &[Member]| members.iter().map(|member| member.id).collect::<Vec<_>>();
    let urls = |members: &[Member]| -> BTreeSet<_> {
        members.iter().map(|member| member.peer_ur_ls.clone()).collect()
    };
    let is_own = config.initial_cluster().identity(&by_flags).member == own;
    if urls(&by_flags) != urls(members) {
        // After a peer URL update, the IDs still match the flags.
        return if is_own && ids(&by_flags) == ids(members) {
            vec![]
        } else {
            vec!["--initial-cluster"]
        };
    }
    // An initial member's ID derives from its URLs and the token. An added member's is random.
    if config.may_found && !is_own { vec!["--initial-cluster-token"] } else { Vec::new() }
}

fn listed(members: &[Member]) -> String {
    members.iter().map(|member| NodeId(member.id).to_string()).collect::<Vec<_>>().join(", ")
}
