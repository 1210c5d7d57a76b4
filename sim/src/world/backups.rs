//! Backups that are made while the member goes on, in plans that ask for them.
//!
//! ```text
//!   begin: note what the store holds --a step at each tick--> file --restore--> the same?
//!                                                             \--with a raised revision--> a watch from there?
//! ```
//! A backup that its member does not survive is never whole, and nobody can restore it.
//!
//! Not here: the file (core's `store/backup`).

use std::collections::VecDeque;

use bytes::Bytes;
use quorate_core::actors::Watching;
use quorate_core::api::Subject;
use quorate_core::api::etcdserverpb::WatchCreateRequest;
use quorate_core::store::{
    Backup, BackupStep, Database, HashStep, KvHash, Restoration, Store, Summary,
};
use quorate_core::types::{LeaseId, Seconds};
use quorate_core::watch::{Hub, StreamId, WatchInput};

use super::liveness::Phase;
use super::{Name, World};
use crate::clock::{MILLI, Micros};
use crate::counters::Counter;
use crate::verdict::{Invariant, Violation};

/// Backups begin in such a span of time, and none begins in the next one.
const PAUSE: Micros = 200 * MILLI;
/// Bytes of records in a step, while there are faults: then whoever takes a backup is slow as well.
const STEP: usize = 300;
/// So many of a million backups are restored a second time, with a raised revision.
const RAISED: u32 = 200_000;

/// A backup under way.
#[derive(Debug)]
pub struct BackupUnderWay {
    backup: Backup,
    file: Vec<u8>,
    content: Content,
}

/// What must be the same afterwards.
#[derive(PartialEq, Eq, Debug)]
struct Content {
    hash: KvHash,
    keys: usize,
    leases: Vec<(LeaseId, Seconds)>,
    alarms: usize,
}

impl Content {
    fn of(store: &Store) -> Option<Self> {
        let Ok(HashStep::Done(hash)) = store.hash_kv(0, None, usize::MAX) else { return None };
        let leases = store.leases().map(|(id, span)| (id, span.ttl)).collect();
        Some(Self { hash, keys: store.keys(), leases, alarms: store.alarms(0).len() })
    }
}

impl World {
    /// Takes the next step of a member's backup, or begins one.
    pub(super) fn back_up(&mut self, member: usize) {
        if self.plan.settings.backups == 0 {
            return;
        }
        // While there is a backup, no history is removed. At the end all of it must be.
        let may_begin = self.phase == Phase::Safety && (self.now / PAUSE).is_multiple_of(2);
        let Some(running) = self.hosts[member].running() else { return };
        let Some(under_way) = &mut running.backup else {
            if !may_begin {
                return;
            }
            let content = Content::of(&running.store);
            running.backup = content.map(|content| BackupUnderWay {
                backup: running.store.back_up(),
                file: Vec::new(),
                content,
            });
            return;
        };
        let step = if self.phase == Phase::Safety { STEP } else { usize::MAX };
        match under_way.backup.step(&running.store, step) {
            BackupStep::Counting => {}
            BackupStep::Replaced => running.backup = None,
            BackupStep::Part(part, _) => under_way.file.extend(part),
            BackupStep::Done => {
                let done = running.backup.take().expect("it was there a moment ago");
                self.restore(member, done);
            }
        }
    }

    fn restore(&mut self, member: usize, done: BackupUnderWay) {
        self.counters.count(Counter::Backups);
        let size = done.file.len() as u64;
        let restored = Database::open(Bytes::from(done.file)).and_then(|database| {
            let told = Summary::read(&database)?;
            if self.fate("raised").of(self.now).happens(RAISED) {
                let raising = Restoration { bump: Some(1000), ..Restoration::default() };
                self.watch_raised(member, &Store::restore(&database, raising)?);
            }
            Ok((told, Store::restore(&database, Restoration::default())?))
        });
        let what = match restored {
            Ok((_, store)) if Content::of(&store).as_ref() != Some(&done.content) => {
                format!("holds {:?}, not {:?}", Content::of(&store), done.content)
            }
            Ok((told, _))
                if (told.keys, told.size) != (done.content.keys, size)
                    || told.revision > done.content.hash.current =>
            {
                format!("is told to be {told:?}, and has {size} bytes and {:?}", done.content)
            }
            Ok(_) => return,
            Err(why) => format!("cannot be restored: {why}"),
        };
        let what = format!("a backup of {} {what}", Name(member));
        self.fail(Violation { invariant: Invariant::Backups, what });
    }

    /// A client that was turned away watches from the compact revision (WA-7), which has no change here.
    fn watch_raised(&mut self, member: usize, store: &Store) {
        let (stream, start_revision) = (StreamId(1), store.compact_revision());
        let (key, range_end) = (Bytes::from_static(b"\0"), Bytes::from_static(b"\0"));
        let all = WatchCreateRequest { key, range_end, start_revision, ..Default::default() };
        let open = WatchInput::Open { stream, needs_leader: false, subject: Subject::Anonymous };
        let mut inputs = VecDeque::from([open, WatchInput::Create(stream, all)]);
        let hub = Hub::new(self.hub_settings(member), store.revision(), start_revision);
        let mut watching = Watching::new(hub);
        let told = watching.drain(&mut inputs, store).messages;
        // It is created, or refused for want of a right, and that is all.
        if told.len() != 1 || watching.hub().counts().slow > 0 {
            let what = format!("a raised backup of {} tells a watcher {told:?}", Name(member));
            self.fail(Violation { invariant: Invariant::Backups, what });
        }
    }
}
