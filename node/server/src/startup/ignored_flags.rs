//! Logs the bootstrap flags that have no effect because the member has data (BO-1).

use std::collections::BTreeSet;
use std::path::Path;

use quorate_core::api::etcdserverpb::Member;
use quorate_core::types::NodeId;

use crate::config::Config;

/// Names the flags about founding and joining a cluster that have no effect, since the member has data.
pub fn name_ignored_flags(config: &Config, root: &Path, own: NodeId, members: &[Member]) {
    let other = other_flags(config, own, members);
    let state = (!config.may_found).then_some("--initial-cluster-state=existing");
    let names: Vec<&str> = state.into_iter().chain(other.iter().copied()).collect();
    if names.is_empty() {
        return;
    }
    let verb = if names.len() == 1 { "has" } else { "have" };
    let (names, root, members) = (names.join(", "), root.display(), listed(members));
    let text =
        format!("{names} {verb} no effect: {root} already belongs to member {own} of {members}");
    if other.is_empty() {
        tracing::info!("{text}");
    } else {
        tracing::warn!("{text}; the stored configuration takes precedence");
    }
}

/// The flags that say something else than the data. The cluster's id need not follow from them: that of a
/// restored cluster does not.
fn other_flags(config: &Config, own: NodeId, members: &[Member]) -> Vec<&'static str> {
    if !config.founders_given {
        return Vec::new();
    }
    let by_flags = config.founders().members();
    let ids = |members: &[Member]| members.iter().map(|member| member.id).collect::<Vec<_>>();
    let urls = |members: &[Member]| -> BTreeSet<_> {
        members.iter().map(|member| member.peer_ur_ls.clone()).collect()
    };
    let is_own = config.founders().identity(&by_flags).member == own;
    if urls(&by_flags) != urls(members) {
        // After a change of address the ids are still those of the flags.
        return if is_own && ids(&by_flags) == ids(members) {
            vec![]
        } else {
            vec!["--initial-cluster"]
        };
    }
    // Ids are made of the URLs and the token; that of an added member is random.
    if config.may_found && !is_own { vec!["--initial-cluster-token"] } else { Vec::new() }
}

fn listed(members: &[Member]) -> String {
    members.iter().map(|member| NodeId(member.id).to_string()).collect::<Vec<_>>().join(", ")
}
