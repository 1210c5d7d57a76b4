//! Saves a backup, and makes data directories from it as `quorate utl snapshot restore` does.

use bytes::Bytes;
use quorate_core::api::etcdserverpb::Member;
use quorate_core::startup::Markers;
use quorate_core::store::{BackupStep, Database, RESTORED, Refill, Restoration, Store, blocking};
use quorate_core::wal::{Identity, Wal};

use crate::env::data_directory::DataDirectory;

#[derive(Clone)]
pub(super) struct Backup {
    pub file: Bytes,
    /// The acknowledged keys in it.
    pub keys: Vec<Bytes>,
}

pub(super) fn save(store: &Store) -> Bytes {
    let (mut backup, mut file) = (store.back_up(), Vec::new());
    loop {
        match blocking(|values| backup.step(store, usize::MAX, values)) {
            BackupStep::Counting => {}
            BackupStep::Part(part, _) => file.extend(part),
            BackupStep::Done | BackupStep::Replaced => return file.into(),
        }
    }
}

pub(super) fn restore(file: Bytes, identity: Identity, members: Vec<Member>) -> DataDirectory {
    let restoration = Restoration { members, bump: None };
    let store = Database::open(file).and_then(|database| Store::restore(&database, restoration));
    let store = store.expect("a backup can be restored");
    let mut capture = store.capture(identity.cluster);
    let (mut refill, mut steps) = Refill::begin(identity.cluster);
    while !refill.blocks().is_done() {
        steps.push(
            refill
                .part(&blocking(|values| capture.next(&store, usize::MAX, values)).bytes)
                .expect("a part is valid"),
        );
    }
    steps.extend(refill.end().expect("the capture is complete"));
    let mut data = DataDirectory::default();
    steps.into_iter().for_each(|step| data.refill_step(step));
    let mut ops = Markers::of_restored(identity.cluster, identity.member.0);
    ops.iter().for_each(|op| data.identity.execute(op));
    Wal::create_behind(identity, RESTORED, &mut ops);
    ops.iter().for_each(|op| data.log.execute(op));
    data
}
