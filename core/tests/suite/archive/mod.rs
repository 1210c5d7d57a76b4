//! Continuous backup: the format, and what the simulator's one cluster cannot show.

mod archiver;
mod clocks;
mod coordinator;
mod format;
mod fuzz;
mod history;
mod restore;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use bytes::Bytes;
use quorate_core::api::wire::command::Action;
use quorate_core::archive::{
    Archiver, Catalog, Config, Failed, Listed, Notice, Now, Output, Request, Restored, Restorer,
    Source, Target,
};
use quorate_core::store::{Applier, Store, Values};
use quorate_core::types::{ClusterId, NodeId};
use quorate_core::wal::Identity;
use quorate_testkit::store::harness::{configuration, entry, put};

const IDENTITY: Identity = Identity { cluster: ClusterId(0xc1), member: NodeId(7) };
const HOUR: u64 = 3600;

/// A destination, and the time of the test in seconds.
#[derive(Clone, Default)]
struct Bucket {
    objects: BTreeMap<String, (Bytes, u64)>,
    seconds: u64,
    /// How far the clocks of the members and of the destination are ahead, in seconds.
    ahead: (u64, u64),
    is_down: bool,
    /// Puts and deletes fail for the names that contain this.
    rejected: Option<String>,
    processes: u64,
}

impl Bucket {
    fn now(&self) -> Now {
        Now {
            monotonic: Duration::from_secs(self.seconds),
            unix_ms: (self.seconds + self.ahead.0) * 1000,
        }
    }

    fn list(&self, part: &str) -> Vec<Listed> {
        let objects = self.objects.clone().into_iter().filter(|(name, _)| name.contains(part));
        objects
            .map(|(name, (bytes, modified))| Listed { name, size: bytes.len() as u64, modified })
            .collect()
    }

    fn catalog(&self) -> Catalog {
        Catalog::new(self.list(""))
    }

    fn revisions(&self) -> Vec<(i64, i64)> {
        let catalog = self.catalog();
        let ranges = catalog.generations().iter().filter_map(|it| it.range());
        ranges.map(|(base, end)| (base.revision, end.revision)).collect()
    }

    fn restore(&mut self, target: Target) -> Result<Restored, String> {
        Restorer::new(self.catalog(), self).restore(target).map_err(|error| error.to_string())
    }

    fn prunable(&mut self, local_ms: u64, destination_ms: u64) -> usize {
        let mut restorer = Restorer::new(self.catalog(), self);
        restorer.prunable(config().retention, local_ms, destination_ms).unwrap().len()
    }

    fn revision(&mut self, target: Target) -> Result<i64, String> {
        self.restore(target).map(|restored| restored.store.revision())
    }
}

impl Source for Bucket {
    type Error = Infallible;

    fn read(&mut self, object: &Listed) -> Result<Option<Bytes>, Infallible> {
        Ok(self.objects.get(&object.name).map(|(bytes, _)| bytes.clone()))
    }
}

struct Member {
    store: Store,
    archiver: Archiver,
    record: Option<Bytes>,
    notices: Vec<Notice>,
}

fn config() -> Config {
    let mut config = Config::new(IDENTITY, "one", "s3://bucket");
    config.retention = Duration::from_secs(HOUR);
    config
}

/// Every row and every entry gets an object of its own.
fn tiny_objects() -> Config {
    let mut config = config();
    (config.chunk_bytes, config.object_bytes) = (1, 1);
    config
}

impl Member {
    fn new(bucket: &mut Bucket, config: Config) -> Self {
        let mut store = Store::new();
        store.replay(&entry(1, Some(configuration(&[7]))));
        Self::start(bucket, config, store, None)
    }

    fn start(bucket: &mut Bucket, config: Config, store: Store, record: Option<Bytes>) -> Self {
        bucket.processes += 1;
        let archiver =
            Archiver::new(config, bucket.processes, record.as_deref(), &store, bucket.now());
        let mut member = Self { store, archiver, record, notices: Vec::new() };
        member.poll(bucket);
        member
    }

    /// Starts a process on a copy of the data directory.
    fn restart(&self, bucket: &mut Bucket, config: Config) -> Self {
        Self::start(bucket, config, self.store.clone(), self.record.clone())
    }

    fn apply(&mut self, bucket: &Bucket, actions: impl IntoIterator<Item = Action>) {
        let numbered = (self.store.applied().index.0 + 1..).zip(actions);
        let entries: Vec<_> = numbered.map(|(index, action)| entry(index, Some(action))).collect();
        let mut applier = Applier::new(Values::default());
        applier.reports_states = true;
        let step = applier.step(&mut self.store, &entries, |_| false, |_, _| {});
        self.archiver.on_applied(&self.store, &entries, &step, bucket.now());
    }

    /// Puts each letter as a key, in the middle of 10 s.
    fn write(&mut self, bucket: &mut Bucket, keys: &str) {
        for key in keys.chars() {
            self.wait(bucket, 5);
            self.apply(bucket, [Action::Put(put(&key.to_string(), "value"))]);
            self.wait(bucket, 5);
        }
    }

    fn wait(&mut self, bucket: &mut Bucket, seconds: u64) {
        for _ in 0..seconds {
            bucket.seconds += 1;
            self.poll(bucket);
        }
    }

    fn poll(&mut self, bucket: &mut Bucket) {
        while let Some(output) =
            self.archiver.poll(&self.store, &mut Values::default(), bucket.now())
        {
            match output {
                Output::Yield => {}
                Output::Notice(notice) => self.notices.push(notice),
                Output::Request(lane, request) => {
                    let result = self.execute(bucket, request);
                    self.archiver.complete(lane, result, bucket.now());
                }
            }
        }
    }

    fn execute(&mut self, bucket: &mut Bucket, request: Request) -> Result<Vec<Listed>, Failed> {
        let modified = (bucket.seconds + bucket.ahead.1) * 1000;
        let is_rejected = |name: &str| bucket.rejected.as_ref().is_some_and(|it| name.contains(it));
        match request {
            Request::SaveRecord(record) => self.record = Some(record),
            _ if bucket.is_down => return Err(Failed),
            Request::Put(upload) if is_rejected(&upload.name()) => return Err(Failed),
            Request::Delete(name) if is_rejected(&name) => return Err(Failed),
            Request::Put(upload) => {
                drop(bucket.objects.insert(upload.name(), (upload.encode(), modified)));
            }
            Request::Delete(name) => drop(bucket.objects.remove(&name)),
            Request::List(directory) => return Ok(bucket.list(&directory)),
        }
        Ok(Vec::new())
    }
}
