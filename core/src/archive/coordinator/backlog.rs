//! Uploads the segments that earlier processes left in the spool.
//!
//! Invariants:
//! - A segment is uploaded unchanged, so a copy of the data directory writes only objects that the
//!   original could.
//! - Its generation is in the record, which belongs to this name and URL.
//! - A listing since the last failure has shown the base, and every segment before it. So an upload
//!   never makes a generation defective.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::mem::take;

use super::task::BacklogLoss;
use super::{Context, Event, Response, SpoolFile, Task};
use crate::archive::{Failed, Mark, Request, Upload};
use crate::types::Index;

#[derive(Debug)]
pub(super) struct Backlog {
    /// By generation, and then by index.
    queue: VecDeque<SpoolFile>,
    /// Those whose base may be on a volume that is not mounted.
    parked: Vec<SpoolFile>,
    step: Step,
    /// The backend's position at startup. This process archives the later entries itself.
    start: Index,
}

/// What happens next to the first segment.
#[derive(Debug, Default)]
enum Step {
    #[default]
    Inspect,
    Read,
    Upload(Upload),
}

impl Backlog {
    pub(crate) fn new(files: &[SpoolFile], start: Index, cx: &mut Context) -> Self {
        let mut files = files.to_vec();
        files.sort_unstable_by_key(|file| (file.name.generation, file.first));
        let mut backlog =
            Self { queue: VecDeque::new(), parked: Vec::new(), step: Step::Inspect, start };
        for files in files.chunk_by(|one, other| one.name.generation == other.name.generation) {
            let id = files[0].name.generation;
            if cx.archiver.record.generations().iter().any(|it| it.id == id) {
                backlog.queue.extend(files);
                cx.archiver.retention.continued.push(id);
            } else {
                backlog.report(files[0], BacklogLoss::OtherOwner, cx);
            }
        }
        backlog
    }

    pub(crate) fn files(&self) -> impl Iterator<Item = SpoolFile> {
        self.queue.iter().chain(&self.parked).copied()
    }

    /// Whether it has segments that wait only for their upload.
    pub(crate) fn is_uploading(&self) -> bool {
        !self.queue.is_empty()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.queue.is_empty() && self.parked.is_empty()
    }

    pub(crate) fn next_task(&mut self, cx: &mut Context) -> Option<Task> {
        let has_files = |id: &_| self.files().any(|file| file.name.generation == *id);
        cx.archiver.retention.continued.retain(has_files);
        if cx.state.expected.is_none() {
            self.queue.extend(take(&mut self.parked));
        }
        let file = *self.queue.front()?;
        Some(match &self.step {
            Step::Inspect => Task::Inspect(file.name.generation),
            Step::Read => Task::ReadSpool(file),
            Step::Upload(upload) => Task::Request(Request::Put(upload.clone()), None),
        })
    }

    pub(crate) fn complete(&mut self, result: Result<Response, Failed>, cx: &mut Context) {
        let (step, Some(&file), Ok(response)) = (take(&mut self.step), self.queue.front(), result)
        else {
            return;
        };
        match (step, response) {
            (Step::Inspect, Response::Generation(generation)) => match generation.range() {
                Some((_, end)) => self.continue_after(end, file, cx),
                None if cx.state.expected.is_some() && generation.all().is_empty() => {
                    let files = self.take_generation(file);
                    self.parked.extend(files);
                }
                None => self.drop_generation(file, BacklogLoss::MissingObject, cx),
            },
            (Step::Read, Response::Segment(upload)) => self.step = Step::Upload(upload),
            (Step::Inspect | Step::Read, _) => {
                self.drop_generation(file, BacklogLoss::Corrupted, cx);
            }
            (Step::Upload(_), _) => self.continue_after(file.name.mark, file, cx),
        }
    }

    /// Gives up all segments, because the member needs their disk space.
    pub(crate) fn discard(&mut self, cx: &mut Context) {
        self.queue.extend(take(&mut self.parked));
        while let Some(&file) = self.queue.front() {
            self.drop_generation(file, BacklogLoss::FullDisk, cx);
        }
    }

    /// Selects the next segment of the generation of `file`, which is restorable up to `end`.
    fn continue_after(&mut self, end: Mark, file: SpoolFile, cx: &mut Context) {
        let is_same = |it: &SpoolFile| it.name.generation == file.name.generation;
        while self.queue.pop_front_if(|it| is_same(it) && it.first <= end.id.index).is_some() {}
        match self.queue.front().copied().filter(is_same) {
            Some(next) if next.first == end.id.index.next() => self.step = Step::Read,
            Some(next) => self.drop_generation(next, BacklogLoss::MissingObject, cx),
            None => cx.events.push_back(Event::Continued(file.name.generation, end.revision)),
        }
    }

    fn take_generation(&mut self, first: SpoolFile) -> Vec<SpoolFile> {
        let is_same = |it: &&SpoolFile| it.name.generation == first.name.generation;
        let count = self.queue.iter().take_while(is_same).count();
        self.queue.drain(..count).collect()
    }

    fn drop_generation(&mut self, first: SpoolFile, reason: BacklogLoss, cx: &mut Context) {
        self.take_generation(first);
        self.report(first, reason, cx);
    }

    fn report(&self, first: SpoolFile, reason: BacklogLoss, cx: &mut Context) {
        if first.first <= self.start {
            cx.events.push_back(Event::BacklogLost(first.name.generation, reason));
        }
    }
}
