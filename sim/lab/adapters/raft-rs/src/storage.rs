//! The library's storage, in memory and on the lab's disk.

use raft::prelude::{ConfState, Entry, HardState, Snapshot};
use raft::{GetEntriesContext, RaftState, Storage, StorageError};
use serde_json::{Value, json};

use crate::{Result, decode, encode, output};

#[derive(Default)]
pub struct Store {
    pub hard_state: HardState,
    /// Before the first real snapshot, it has only the initial members.
    pub snapshot: Snapshot,
    /// The entries after the snapshot.
    pub log: Vec<Entry>,
}

impl Store {
    pub fn load(disk: &Value, initial: Vec<u64>) -> Result<Self> {
        let mut store = Self::default();
        store.snapshot.mut_metadata().set_conf_state(ConfState::from((initial, [])));
        if let Some(log) = disk["log"].as_array() {
            store.hard_state = decode(&disk["hard_state"])?;
            store.snapshot = decode(&disk["snapshot"])?;
            store.log = log.iter().map(decode).collect::<Result<_>>()?;
        }
        Ok(store)
    }

    /// Stores everything. The lab holds back later outputs until that is durable.
    pub fn sync(&self) -> Result {
        let values = json!({
            "hard_state": encode(&self.hard_state)?,
            "snapshot": encode(&self.snapshot)?,
            "log": self.log.iter().map(encode).collect::<Result<Vec<_>>>()?,
        });
        output(json!({ "type": "write", "id": 0, "values": values }));
        Ok(())
    }

    pub fn append(&mut self, entries: &[Entry]) {
        if let Some(first) = entries.first() {
            self.log.retain(|entry| entry.index < first.index);
            self.log.extend_from_slice(entries);
        }
    }

    /// Replaces the entries up to `last` with a snapshot.
    pub fn compact(&mut self, last: &Entry, members: ConfState, state: Vec<u8>) {
        self.log.retain(|entry| entry.index > last.index);
        self.hard_state.commit = self.hard_state.commit.max(last.index);
        self.snapshot.data = state.into();
        let metadata = self.snapshot.mut_metadata();
        metadata.index = last.index;
        metadata.term = last.term;
        metadata.set_conf_state(members);
    }

    /// Returns the index of the snapshot.
    pub fn base(&self) -> u64 {
        self.snapshot.get_metadata().index
    }
}

impl Storage for Store {
    fn initial_state(&self) -> raft::Result<RaftState> {
        let members = self.snapshot.get_metadata().get_conf_state();
        Ok(RaftState::new(self.hard_state.clone(), members.clone()))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        _: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        if low <= self.base() {
            return Err(StorageError::Compacted.into());
        }
        let wanted = self.log.iter().filter(|entry| (low..high).contains(&entry.index));
        let mut entries = wanted.cloned().collect();
        raft::util::limit_size(&mut entries, max_size.into());
        Ok(entries)
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        match index.checked_sub(self.base()) {
            None => Err(StorageError::Compacted.into()),
            Some(0) => Ok(self.snapshot.get_metadata().term),
            Some(offset) => {
                Ok(self.log.get(offset as usize - 1).ok_or(StorageError::Unavailable)?.term)
            }
        }
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.base() + 1)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.base() + self.log.len() as u64)
    }

    fn snapshot(&self, _: u64, _: u64) -> raft::Result<Snapshot> {
        Ok(self.snapshot.clone())
    }
}
