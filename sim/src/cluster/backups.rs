//! Takes backups of a running member, one step per tick. A crash discards an unfinished backup.

use std::task::Poll;

use quorate_core::store::{Backup, BackupStep, HashStep, KvHash, Store, Values};
use quorate_core::types::{LeaseId, Seconds};
use quorate_timeline::{Category, Lane};

use super::hooks::Hooks;
use super::timeline::Phase;
use super::{Cluster, backend_reads};
use crate::base::counters::Counter;
use crate::base::time::{MILLI, Micros};

/// Periods of this length alternate: backups may begin in one, but not in the next.
const PERIOD: Micros = 200 * MILLI;
/// The bytes of records per step during the faults, which models a slow client.
const STEP_BYTES: usize = 300;

/// A backup in progress.
#[derive(Debug)]
pub(crate) struct ActiveBackup {
    backup: Backup,
    values: Values,
    file: Vec<u8>,
    content: Content,
}

/// The state that restoring a backup must reproduce.
#[derive(PartialEq, Eq, Debug)]
pub(crate) struct Content {
    pub hash: KvHash,
    pub keys: usize,
    pub leases: Vec<(LeaseId, Seconds)>,
    pub alarms: usize,
}

impl Content {
    pub(crate) fn of(store: &Store) -> Option<Self> {
        let Ok(HashStep::Done(hash)) = store.hash_kv(0, None, usize::MAX) else { return None };
        let leases = store.leases().map(|(id, span)| (id, span.ttl)).collect();
        Some(Self { hash, keys: store.keys(), leases, alarms: store.alarms(0).len() })
    }
}

/// Takes the next step of a member's backup, or begins one.
pub(crate) fn back_up(cluster: &mut Cluster, hooks: &mut Hooks, member: usize) {
    if !cluster.plan.settings.backups {
        return;
    }
    // A backup blocks the removal of compacted history, which must finish before the run does.
    let may_begin =
        cluster.timeline.phase == Phase::Safety && (cluster.now / PERIOD).is_multiple_of(2);
    let values = Values::deferred();
    let Some(running) = cluster.hosts[member].running() else { return };
    let Some(mut active) = running.backup.take() else {
        if !may_begin {
            return;
        }
        if running.applier.is_suspended() {
            let index = running.store.applied().index.next();
            let text = format_args!("begins a backup while entry {index} is suspended");
            cluster.out.trace.log(cluster.now, Lane::Member(member), Category::Snapshots, text);
            cluster.out.count(Counter::BackupsMidEntry);
        }
        let content = Content::of(&running.store);
        running.backup = content.map(|content| ActiveBackup {
            backup: running.store.back_up(),
            values,
            file: Vec::new(),
            content,
        });
        return;
    };
    let budget = if cluster.timeline.phase == Phase::Safety { STEP_BYTES } else { usize::MAX };
    let ActiveBackup { backup, values, .. } = &mut active;
    let loaded = backend_reads::load(cluster, member, "a backup", values).map(drop);
    let Some(running) = cluster.hosts[member].running() else { return };
    let step = || backup.step(&running.store, budget, values);
    match loaded.and_then(|()| backend_reads::step(step)) {
        Err(error) => return backend_reads::exit(cluster, hooks, member, error),
        Ok(Poll::Pending | Poll::Ready(BackupStep::Counting)) => {}
        Ok(Poll::Ready(BackupStep::Part(part, _))) => active.file.extend(part),
        Ok(Poll::Ready(BackupStep::Replaced)) => return,
        Ok(Poll::Ready(BackupStep::Done)) => {
            let ActiveBackup { file, content, .. } = active;
            return cluster.report(hooks.checker.on_backup(
                cluster,
                member,
                &file.into(),
                &content,
            ));
        }
    }
    running.backup = Some(active);
}
