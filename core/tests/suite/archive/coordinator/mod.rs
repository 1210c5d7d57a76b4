//! Crash loops, outages, lost volumes and reports, with the server's timeouts.

mod alerts;
mod crash_loops;
mod losses;
mod outages;
mod restarts;

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_core::api::wire::command;
use quorate_core::archive::coordinator::{
    Action, Coordinator, Disk, Event, Job, Response, Saved, Slot, SpoolFile, Task,
};
use quorate_core::archive::{Config, Failed, Generation, Request, Status};
use quorate_core::store::{Applier, Store, Values};
use quorate_testkit::store::harness::{configuration, entry, put};

use super::Bucket;

/// A member's machine and its destination, across restarts.
struct Machine {
    bucket: Bucket,
    config: Config,
    store: Store,
    process: Coordinator,
    record: Option<Bytes>,
    state: Option<Bytes>,
    has_marker: bool,
    has_leader: bool,
    spool: BTreeMap<String, Bytes>,
    can_remove_spool: bool,
    disk: Disk,
    upload_seconds: u64,
    /// When each task returns. One that times out is `None`.
    pending: Vec<(u64, Slot, Option<Task>)>,
    events: Vec<Event>,
    /// The job of each read of an object.
    reads: Vec<Slot>,
}

impl Machine {
    fn new(config: Config) -> Self {
        let (bucket, mut store) = (Bucket::default(), Store::new());
        store.replay(&entry(1, Some(configuration(&[7]))));
        let saved = Saved { record: None, state: None, spool: &[] };
        let mut machine = Self {
            process: Coordinator::new(config, 0, saved, &store, bucket.now()),
            bucket,
            config,
            store,
            record: None,
            state: None,
            has_marker: false,
            has_leader: true,
            spool: BTreeMap::new(),
            can_remove_spool: true,
            disk: Disk { size: 100 << 30, spare: 50 << 30 },
            upload_seconds: 0,
            pending: Vec::new(),
            events: Vec::new(),
            reads: Vec::new(),
        };
        machine.poll();
        machine
    }

    fn crash(&mut self) {
        self.bucket.processes += 1;
        let files = self.spool.iter().map(|(name, it)| SpoolFile::parse(name, it.len() as u64));
        let spool = &Vec::from_iter(files.map(Option::unwrap));
        let saved = Saved { record: self.record.as_deref(), state: self.state.as_deref(), spool };
        let (seed, now) = (self.bucket.processes, self.bucket.now());
        self.process = Coordinator::new(self.config, seed, saved, &self.store, now);
        (self.pending, self.events) = Default::default();
        self.poll();
    }

    fn shut_down(&mut self) {
        self.process.shut_down(self.bucket.now());
        self.poll();
    }

    fn spool_bytes(&self) -> u64 {
        self.spool.values().map(|file| file.len() as u64).sum()
    }

    fn reads_of(&self, job: Job) -> usize {
        self.reads.iter().filter(|slot| **slot == Slot::Job(job)).count()
    }

    fn status(&self) -> Status {
        self.process.status(self.bucket.now())
    }

    /// Puts one value of this size per second.
    fn write(&mut self, seconds: u64, bytes: usize) {
        for _ in 0..seconds {
            self.apply(bytes);
            self.wait(1);
        }
    }

    fn apply(&mut self, bytes: usize) {
        let action = command::Action::Put(put("key", &"x".repeat(bytes)));
        let entries = [entry(self.store.applied().index.0 + 1, Some(action))];
        let mut applier = Applier::new(Values::default());
        applier.reports_states = true;
        let step = applier.step(&mut self.store, &entries, |_| false, |_, _| {});
        self.process.on_applied(&self.store, &entries, &step, self.bucket.now());
    }

    fn wait(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.bucket.seconds += 1;
            self.poll();
        }
    }

    fn seconds_until_archived(&mut self) -> u64 {
        let start = self.bucket.seconds;
        while self.status().archived_revision != Some(self.store.revision()) {
            assert!(self.bucket.seconds < start + 1000, "{:?}", self.events);
            self.wait(1);
        }
        self.bucket.seconds - start
    }

    fn poll(&mut self) {
        let (now, seconds) = (self.bucket.now(), self.bucket.seconds);
        loop {
            while let Some(due) = self.pending.iter().position(|it| it.0 <= seconds) {
                let (_, slot, task) = self.pending.remove(due);
                if matches!(task, Some(Task::Verify(_))) {
                    self.reads.push(slot);
                }
                let result = task.and_then(|task| self.execute(task));
                self.process.complete(slot, result.ok_or(Failed), now);
            }
            self.process.set_disk(Some(self.disk));
            let commit = self.has_leader.then(|| self.store.applied().index);
            self.process.set_commit_index(commit, now);
            match self.process.poll(&self.store, &mut Values::default(), now) {
                None => return,
                Some(Action::Yield) => {}
                Some(Action::Log(event)) => self.events.push(event),
                Some(Action::Start(slot, task @ Task::Request(Request::Put(_), timeout))) => {
                    let limit = timeout.map_or(60, |timeout| timeout.as_secs());
                    let task = (self.upload_seconds < limit).then_some(task);
                    self.pending.push((seconds + self.upload_seconds.min(limit), slot, task));
                }
                Some(Action::Start(slot, task)) => self.pending.push((seconds, slot, Some(task))),
            }
        }
    }

    fn execute(&mut self, task: Task) -> Option<Response> {
        match task {
            Task::Request(Request::SaveRecord(file), _) => self.record = Some(file),
            Task::SaveState(file) => self.state = Some(file),
            Task::SetMarker(exists) => self.has_marker = exists,
            Task::CheckMarker => return Some(Response::HasMarker(self.has_marker)),
            Task::WriteSpool(file, it) => drop(self.spool.insert(file.file_name(), it.encode())),
            Task::ReadSpool(file) => {
                let upload = file.decode(&self.spool[&file.file_name()]);
                return Some(upload.map_or(Response::IsIntact(false), Response::Segment));
            }
            Task::RemoveSpool(_) if !self.can_remove_spool => return None,
            Task::RemoveSpool(file) => drop(self.spool.remove(&file.file_name())),
            _ if self.bucket.is_down => return None,
            Task::PutReport(name, content) => self.replace(name, Some(content))?,
            Task::Request(Request::Put(it), _) => self.replace(it.name(), Some(it.encode()))?,
            Task::Request(Request::Delete(name), _) => self.replace(name, None)?,
            Task::ListGenerations => {
                let ids = self.bucket.catalog().generations().iter().map(Generation::id).collect();
                return Some(Response::Generations(ids));
            }
            Task::Inspect(id) => {
                let listing = self.bucket.list(&id.directory());
                return Some(Response::Generation(Generation::of(id, listing)));
            }
            Task::Verify(object) => {
                let content = &self.bucket.objects.get(&object.listed.name)?.0;
                return Some(Response::IsIntact(object.verify(content).is_ok()));
            }
            Task::Request(Request::List(it), _) => {
                return Some(Response::Listing(self.bucket.list(&it)));
            }
        }
        Some(Response::Done)
    }

    fn replace(&mut self, name: String, content: Option<Bytes>) -> Option<()> {
        let bucket = &mut self.bucket;
        bucket.rejected.as_ref().is_none_or(|part| !name.contains(part)).then(|| {
            bucket.objects.remove(&name);
            bucket.objects.extend(content.map(|it| (name, (it, bucket.seconds * 1000))));
        })
    }
}
