//! Saves waiting segments in the data directory, one file each. Those files are the *spool*.
//!
//! Segments leave memory when the buffer is half full, so apply never waits for the spool. If it is
//! full or too slow, the buffer overflows. Segments are also saved when a backend write or a
//! shutdown cannot wait for their upload. The member's own data takes precedence on the disk.

use alloc::collections::BTreeSet;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use bytes::Bytes;

use super::backlog::Backlog;
use super::{Context, Event, Response, Task};
use crate::archive::format::{Kind, Name};
use crate::archive::writer::Writer;
use crate::archive::{Failed, Upload};
use crate::types::Index;

/// The free space that a backup leaves beyond the member's reserve, or an eighth of a smaller disk.
/// At half of it, the spool is discarded.
const MAX_HEADROOM_BYTES: u64 = 1 << 30;

/// A file system that the member itself uses.
#[derive(Clone, Copy, Debug, Default)]
pub struct Disk {
    pub size: u64,
    /// The free bytes beyond the member's reserve.
    pub spare: u64,
}

impl Disk {
    /// Whether a backup may take `bytes` more.
    #[must_use]
    pub fn has_space_for(self, bytes: u64) -> bool {
        self.spare >= self.headroom() + bytes
    }

    fn is_near_reserve(self) -> bool {
        self.spare <= self.headroom() / 2
    }

    fn headroom(self) -> u64 {
        MAX_HEADROOM_BYTES.min(self.size / 8)
    }
}

/// A segment in the spool. The file has the object's name and content.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SpoolFile {
    pub(in crate::archive) name: Name,
    pub(super) first: Index,
    bytes: u64,
}

impl SpoolFile {
    /// Returns `None` for a file that holds no segment.
    #[must_use]
    pub fn parse(file_name: &str, bytes: u64) -> Option<Self> {
        Self::new(Name::parse(&file_name.replace('_', "/"))?, bytes)
    }

    fn new(name: Name, bytes: u64) -> Option<Self> {
        match name.kind {
            Kind::Segment { first, .. } => Some(Self { name, first, bytes }),
            Kind::Part { .. } => None,
        }
    }

    #[must_use]
    pub fn file_name(self) -> String {
        self.name.to_string().replace('/', "_")
    }

    /// Returns `None` if the content is corrupted. Call it without holding a lock.
    #[must_use]
    pub fn decode(self, content: &Bytes) -> Option<Upload> {
        Some(Upload::new(self.name.generation, self.name.kind, self.name.decode(content).ok()?))
    }

    pub(in crate::archive) fn holds(self, upload: &Upload) -> bool {
        upload.name == Some(self.name)
    }
}

#[derive(Debug)]
pub(super) struct Spool {
    /// `None` while nothing depends on it, so that no decision uses an old measurement.
    pub disk: Option<Disk>,
    /// Whether the last attempt to save a segment has failed, or found no space.
    pub is_blocked: bool,
    files: Vec<SpoolFile>,
    /// The size of the files whose removal has failed. They count toward the limit.
    unremoved_bytes: u64,
    outstanding: Option<Operation>,
}

#[derive(Debug)]
enum Operation {
    Write(SpoolFile),
    Read(SpoolFile),
    Remove(SpoolFile),
}

impl Spool {
    pub(crate) fn new(files: &[SpoolFile]) -> Self {
        Self {
            disk: None,
            is_blocked: false,
            files: files.to_vec(),
            unremoved_bytes: 0,
            outstanding: None,
        }
    }

    /// Whether it has files, or the buffer needs it.
    pub(crate) fn is_active(&self, cx: &Context) -> bool {
        !self.files.is_empty() || is_needed(cx)
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.unremoved_bytes + self.files.iter().map(|file| file.bytes).sum::<u64>()
    }

    /// The segments with entries up to `save_through` are saved even if memory is available.
    pub(crate) fn next_task(
        &mut self,
        save_through: Option<Index>,
        backlog: &mut Backlog,
        cx: &mut Context,
    ) -> Option<Task> {
        if self.disk.is_some_and(Disk::is_near_reserve) {
            backlog.discard(cx);
            discard(cx);
        }
        free_memory(cx);
        if let Some(file) = self.take_unused(backlog, cx) {
            self.outstanding = Some(Operation::Remove(file));
            return Some(Task::RemoveSpool(file));
        }
        if let Some(file) = cx.archiver.writers.iter().find_map(Writer::segment_to_load) {
            self.outstanding = Some(Operation::Read(file));
            return Some(Task::ReadSpool(file));
        }
        self.next_write(save_through, cx)
    }

    /// If the removal fails, the next process repeats it.
    fn take_unused(&mut self, backlog: &Backlog, cx: &Context) -> Option<SpoolFile> {
        let used = || cx.archiver.writers.iter().flat_map(Writer::files).chain(backlog.files());
        if used().count() == self.files.len() {
            return None;
        }
        let key = |file: SpoolFile| (file.name.generation, file.first);
        let used = BTreeSet::from_iter(used().map(key));
        let position = self.files.iter().position(|file| !used.contains(&key(*file)))?;
        Some(self.files.swap_remove(position))
    }

    fn next_write(&mut self, save_through: Option<Index>, cx: &mut Context) -> Option<Task> {
        let (disk, needs_memory) = (self.disk?, is_needed(cx));
        let writers = &mut cx.archiver.writers;
        let mut upload = None;
        if needs_memory {
            upload = writers.iter_mut().rev().find_map(|it| it.segment_to_spool(&cx.config));
        }
        if let (None, Some(index)) = (&upload, save_through) {
            upload = writers.iter_mut().find_map(|writer| writer.segment_to_save(index));
        }
        let upload = upload?;
        let file = SpoolFile::new(upload.name?, upload.size() as u64)?;
        if self.bytes() + file.bytes > cx.config.spool_bytes || !disk.has_space_for(file.bytes) {
            self.is_blocked = true;
            return None;
        }
        self.outstanding = Some(Operation::Write(file));
        Some(Task::WriteSpool(file, upload))
    }

    pub(crate) fn complete(&mut self, result: Result<Response, Failed>, cx: &mut Context) {
        let writers = &mut cx.archiver.writers;
        match (self.outstanding.take(), result) {
            (Some(Operation::Write(file)), Ok(_)) => {
                self.is_blocked = false;
                self.files.push(file);
                writers.iter_mut().for_each(|writer| writer.on_saved(file));
                free_memory(cx);
            }
            (Some(Operation::Write(_)), Err(Failed)) => self.is_blocked = true,
            (Some(Operation::Read(_)), Ok(Response::Segment(upload))) => {
                writers.iter_mut().for_each(|writer| writer.on_loaded(&upload));
            }
            (Some(Operation::Read(file)), Ok(_)) => {
                for writer in writers.iter_mut().filter(|it| it.id == file.name.generation) {
                    cx.events.extend(discard_spooled(writer));
                }
            }
            (Some(Operation::Remove(file)), Err(Failed)) => self.unremoved_bytes += file.bytes,
            (Some(Operation::Read(_)), Err(Failed)) | (Some(Operation::Remove(_)), Ok(_)) => {}
            (None, _) => unreachable!("no operation is outstanding"),
        }
    }
}

pub(super) fn is_needed(cx: &Context) -> bool {
    cx.archiver.buffered_bytes() > cx.config.buffer_bytes / 2
}

fn free_memory(cx: &mut Context) {
    if is_needed(cx) {
        cx.archiver.writers.iter_mut().for_each(Writer::free_saved);
    }
}

fn discard(cx: &mut Context) {
    cx.events.extend(cx.archiver.writers.iter_mut().filter_map(discard_spooled));
}

fn discard_spooled(writer: &mut Writer) -> Option<Event> {
    let last_revision = writer.discard_spooled()?;
    Some(Event::Discarded(writer.id, last_revision))
}
