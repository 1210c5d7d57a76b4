//! A restored backup contains what the store contained when the backup began.

use std::collections::VecDeque;

use bytes::Bytes;
use quorate_core::api::Subject;
use quorate_core::api::etcdserverpb::WatchCreateRequest;
use quorate_core::store::{Database, Restoration, Store, Summary};
use quorate_core::watch::{Hub, StreamId, WatchActor, WatchInput};

use crate::base::counters::Counter;
use crate::base::violation::{Invariant, Violation};
use crate::base::wording;
use crate::cluster::backups::Content;
use crate::cluster::checker::{Check, Checker};
use crate::cluster::{Cluster, Name, watch_hub};

/// The number of backups per million that are also restored with a revision bump.
const BUMP_PPM: u32 = 200_000;

/// Restores each finished backup.
pub(crate) struct Restore;

impl Checker for Restore {
    fn on_backup(
        &mut self,
        cluster: &Cluster,
        member: usize,
        file: &Bytes,
        content: &Content,
    ) -> Check {
        cluster.out.tally(Counter::Backups, 1);
        let size = file.len() as u64;
        let mut watched = Ok(());
        let restored = Database::open(file.clone()).and_then(|database| {
            let summary = Summary::read(&database)?;
            if cluster.keyed_rng("bump revision").of(cluster.now).happens(BUMP_PPM) {
                let with_bump = Restoration { bump: Some(1000), ..Restoration::default() };
                watched =
                    check_watch_after_bump(cluster, member, &Store::restore(&database, with_bump)?);
            }
            Ok((summary, Store::restore(&database, Restoration::default())?))
        });
        watched?;
        let what = match restored {
            Ok((_, store)) if Content::of(&store).as_ref() != Some(content) => {
                format!("restores to {}", wording::contrast(&Content::of(&store), content))
            }
            Ok((summary, _))
                if (summary.keys, summary.size) != (content.keys, size)
                    || summary.revision > content.hash.current =>
            {
                format!(
                    "has a status of {} keys, {} bytes and revision {}; expected {} keys, {size} \
                     bytes and at most revision {}",
                    summary.keys,
                    summary.size,
                    summary.revision,
                    content.keys,
                    content.hash.current
                )
            }
            Ok(_) => return Ok(()),
            Err(error) => format!("cannot be restored: {error}"),
        };
        let what = format!("a backup of {} {what}", Name(member));
        Violation::of(Invariant::Backups, what)
    }
}

/// Checks a watch from the compact revision, where a canceled watcher resumes (WA-7). After a bump,
/// that revision has no events.
fn check_watch_after_bump(cluster: &Cluster, member: usize, store: &Store) -> Check {
    let (stream, start_revision) = (StreamId(1), store.compact_revision());
    let (key, range_end) = (Bytes::from_static(b"\0"), Bytes::from_static(b"\0"));
    let all = WatchCreateRequest { key, range_end, start_revision, ..Default::default() };
    let open = WatchInput::Open { stream, needs_leader: false, subject: Subject::Anonymous };
    let mut inputs = VecDeque::from([open, WatchInput::Create(stream, all)]);
    let hub = Hub::new(watch_hub::hub_settings(cluster, member), store.revision(), start_revision);
    let mut watching = WatchActor::new(hub);
    let responses = watching.drain(&mut inputs, store).messages;
    // The only response is the watcher's creation, or a permission error.
    if responses.len() != 1 || watching.hub().counts().slow > 0 {
        let what = format!(
            "a backup of {} restored with a revision bump sends a new watcher {} responses, with \
             {} unsynced watchers; expected 1 and 0",
            Name(member),
            responses.len(),
            watching.hub().counts().slow
        );
        return Violation::of(Invariant::Backups, what);
    }
    Ok(())
}
