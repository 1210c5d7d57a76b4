//! `--force-new-cluster`: a member goes on alone with all that it has, because the others are lost.
//!
//! ```text
//!   its log, to the last entry  +  "this is the only member"  -->  applied before it takes part
//! ```
//! The ids of cluster and member stay. The others count as removed: should one of them come back, it is told
//! so, and ends.
//!
//! It happens once, though the flag may stay where it is: a file beside the data notes it. Otherwise the
//! next restart would cut off members that were added since. Each member that was cut off gets a file, too, which
//! stays when that one is removed: a member that has lost its key space knows them from nowhere else.

use std::fs;

use quorate_core::api::etcdserverpb::Member;
use quorate_core::request;
use quorate_core::store::{Image, Store};
use quorate_core::types::{Index, NodeId};
use quorate_core::wal::Recovered;

use super::datadir::DataDir;
use super::member_list::replayed;
use crate::serve::disk::{Disk, make_empty_file};
use crate::serve::storage::Storage;

/// The file that notes it.
const DONE: &str = "forced";
/// Before the id of a member that was cut off.
const LOST: &str = "cut-off-";

/// Whether it was carried out in this directory.
pub fn is_done(data: &DataDir) -> bool {
    data.member().join(DONE).exists()
}

/// The members that it has cut off. Whoever lists one of them has the history from before.
pub fn lost(data: &DataDir) -> Vec<NodeId> {
    let id = |name: &str| u64::from_str_radix(name.strip_prefix(LOST)?, 16).ok().map(NodeId);
    let files = fs::read_dir(data.member()).into_iter().flatten().flatten();
    files.filter_map(|file| id(file.file_name().to_str()?)).collect()
}

/// All members, if this one is to be cut off from the others. `members` are those of the store.
pub fn due(
    data: &DataDir,
    members: &[Member],
    store: &Store,
    log: &Recovered,
) -> Result<Option<Vec<Member>>, String> {
    if is_done(data) {
        tracing::warn!(
            "--force-new-cluster was carried out before, and is ignored: take the flag away; to do it \
             again, remove {}",
            data.member().join(DONE).display()
        );
        return Ok(None);
    }
    // The store is some seconds behind the log, and whoever was added in these counts already.
    let later = || replayed(store.clone(), log).members().to_vec();
    let members = if members.len() > 1 { members.to_vec() } else { later() };
    let has_data = log.base.index > Index(0) || log.entries.len() > 1;
    // One that waits for entries which it has lost does not lead, even if it is alone.
    if has_data && (members.len() > 1 || log.promised.is_some()) {
        return Ok(Some(members));
    }
    if members.len() > 1 {
        // It would serve an empty key space in the name of the cluster, and remove those that have the data.
        tracing::warn!(
            "--force-new-cluster is ignored: {} has no data to go on with",
            data.root().display()
        );
    } else {
        tracing::info!("--force-new-cluster: this member is alone already");
    }
    note(data, DONE).map(|()| None)
}

/// Appends the entry that makes it the only member. The log must be read anew afterwards.
pub fn cut_off(
    data: &DataDir,
    disk: &mut Disk,
    recovered: Recovered,
    members: &[Member],
) -> Result<(), String> {
    let own = recovered.identity.member;
    let (stays, lost): (Vec<Member>, Vec<Member>) =
        members.iter().cloned().partition(|member| NodeId(member.id) == own);
    let names: Vec<String> =
        lost.iter().map(|member| format!("{} ({})", NodeId(member.id), member.name)).collect();
    let without = if lost.is_empty() { "the lost entries".to_owned() } else { names.join(", ") };
    tracing::warn!("--force-new-cluster: going on without {without}, for good");
    let stays = stays.into_iter().map(|member| Member { is_learner: false, ..member });
    let mut plan = Vec::new();
    recovered.go_on_alone(request::found(stays.collect()), &mut plan);
    plan.iter().try_for_each(|op| disk.execute(op)).map_err(|failed| failed.to_string())?;
    lost.iter().try_for_each(|member| note(data, &format!("{LOST}{}", NodeId(member.id))))?;
    note(data, DONE)
}

fn note(data: &DataDir, name: &str) -> Result<(), String> {
    let file = data.member().join(name);
    make_empty_file(&file).map_err(|error| format!("cannot write {}: {error}", file.display()))
}

/// Applies all of the log: nobody is left who could have another one.
pub fn apply(storage: &Storage, store: &mut Store, log: &Recovered) -> Result<(), String> {
    let (mut image, applied) = (Image::new(None), store.applied().index);
    for entry in log.entries.iter().filter(|entry| entry.index > applied) {
        image.push(store.replay(entry).rows);
    }
    let written =
        image.take(store).into_iter().try_for_each(|batch| storage.write(batch.rows).map(drop));
    written.map_err(|error| format!("cannot write the key space: {error}"))
}
