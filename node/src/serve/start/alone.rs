//! `--force-new-cluster`: a member goes on alone with all that it has, because the others are lost.
//!
//! ```text
//!   its log, to the last entry  +  "this is the only member"  -->  applied before it takes part
//! ```
//! The ids of cluster and member stay. The others count as removed: should one of them come back, it is told
//! so, and ends.
//!
//! It happens once, though the flag may stay where it is: a file beside the data notes it. Otherwise the
//! next restart would cut off members that were added since.

use quorate_core::api::etcdserverpb::Member;
use quorate_core::request;
use quorate_core::store::{Image, Store};
use quorate_core::types::NodeId;
use quorate_core::wal::Recovered;

use super::datadir::DataDir;
use super::member_list::replayed;
use crate::serve::disk::{Disk, make_empty_file};
use crate::serve::storage::Storage;

/// The file that notes it.
const DONE: &str = "forced";

/// Whether it was carried out in this directory.
pub fn is_done(data: &DataDir) -> bool {
    data.member().join(DONE).exists()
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
    if members.len() > 1 {
        return Ok(Some(members));
    }
    tracing::info!("--force-new-cluster: this member is alone already");
    note_done(data).map(|()| None)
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
    let lost: Vec<String> =
        lost.iter().map(|member| format!("{} ({})", NodeId(member.id), member.name)).collect();
    tracing::warn!("--force-new-cluster: going on without {}, for good", lost.join(", "));
    let stays = stays.into_iter().map(|member| Member { is_learner: false, ..member });
    let mut plan = Vec::new();
    recovered.go_on_alone(request::found(stays.collect()), &mut plan);
    plan.iter().try_for_each(|op| disk.execute(op)).map_err(|failed| failed.to_string())?;
    note_done(data)
}

fn note_done(data: &DataDir) -> Result<(), String> {
    let done = data.member().join(DONE);
    make_empty_file(&done).map_err(|error| format!("cannot write {}: {error}", done.display()))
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
