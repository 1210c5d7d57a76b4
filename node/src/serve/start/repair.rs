//! Makes a damaged or lost key space whole again, if the log is whole.
//!
//! ```text
//!   the log begins with the first entry   the key space is made anew from it
//!   its head was discarded                the member starts with an empty one, votes and acknowledges
//!                                         as before, and gets the state of another member
//! ```
//! What this member has promised is in its log, and stays there. So the others lose no quorum. Its log does
//! not tell who the members are now, so one of them is asked for that first.
//!
//! The damaged key space is removed when a member has answered that has one itself.
//!
//! Not here: a damaged log (`mend.rs`), and how the state comes (core's `raft/lost_store.rs`).

use quorate_core::types::{Index, NodeId};
use quorate_core::wal::Recovered;

use super::alone;
use super::existing::Joining;
use super::others::Others;
use crate::serve::config::Config;
use crate::serve::start::datadir::DataDir;
use crate::serve::start::waiting::NEEDS_STORE;
use crate::serve::storage::clear_store;

/// Removes a key space that is of no use. `damage` says what is wrong with it. Returns the cluster in which
/// another member has one; none, if the log has all entries.
pub fn repair(
    config: &Config,
    data: &DataDir,
    recovered: &Recovered,
    damage: &str,
    others: &dyn Others,
) -> Result<Option<Joining>, String> {
    if recovered.base.index == Index(0) {
        tracing::warn!(
            "{damage}; the log has all entries, and the key space is made anew from them"
        );
        return clear(data).map(|()| None);
    }
    if config.force_new_cluster && !alone::is_done(data) {
        return Err(format!(
            "{damage}; nothing was changed; the log does not have all entries, and with \
             --force-new-cluster nobody else is asked: restore a backup"
        ));
    }
    let lost = alone::lost(data);
    if !lost.is_empty() {
        tracing::warn!(
            "{damage}; only members that were added after --force-new-cluster can replace it: name \
             them with --initial-cluster; if there are none, restore a backup"
        );
    }
    let cluster = others.find(Some(recovered.identity), NEEDS_STORE);
    let cluster = cluster.map_err(|why| format!("{damage}; nothing was changed; {why}"))?;
    if let Some(lost) = cluster.members.iter().map(|it| NodeId(it.id)).find(|id| lost.contains(id))
    {
        return Err(format!(
            "{damage}; nothing was changed; whoever has answered still lists member {lost}, which \
             --force-new-cluster has cut off, and lacks all that was written since: stop it"
        ));
    }
    tracing::warn!("{damage}; this member votes as before, and gets the key space of another one");
    clear(data).map(|()| Some(cluster))
}

fn clear(data: &DataDir) -> Result<(), String> {
    let store = data.store();
    clear_store(&store).map_err(|error| format!("cannot clear {}: {error}", store.display()))
}
