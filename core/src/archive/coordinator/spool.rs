//! Moves waiting segments to a temporary file, the *spool*, so that an outage leaves no gap.
//!
//! It starts when the buffer is half full, so apply never waits for it. If the spool is full or too
//! slow, the buffer overflows. The member's own data takes precedence on the disk.

use alloc::vec::Vec;
use core::mem::take;

use bytes::Bytes;

use super::{Context, Event, Response, Task};
use crate::archive::format::Name;
use crate::archive::writer::Writer;
use crate::archive::{Failed, Upload};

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

/// The place of a segment in the spool.
#[derive(Clone, Copy, Debug)]
pub struct Extent {
    pub offset: u64,
    pub len: usize,
    name: Name,
}

impl Extent {
    /// Returns `None` if the content is corrupted. Call it without holding a lock.
    #[must_use]
    pub fn decode(self, content: &Bytes) -> Option<Upload> {
        Some(Upload::new(self.name.generation, self.name.kind, self.name.decode(content).ok()?))
    }

    pub(in crate::archive) fn holds(self, upload: &Upload) -> bool {
        upload.name == Some(self.name)
    }

    fn end(self) -> u64 {
        self.offset + self.len as u64
    }
}

#[derive(Debug, Default)]
pub(super) struct Spool {
    pub disk: Disk,
    file_bytes: u64,
    writing: Option<Extent>,
}

impl Spool {
    /// Whether the file exists or is needed.
    pub fn is_active(&self, cx: &Context) -> bool {
        self.file_bytes > 0 || is_needed(cx)
    }

    pub fn next_task(&mut self, cx: &mut Context) -> Option<Task> {
        if self.file_bytes > 0 && (self.disk.is_near_reserve() || extents(cx).next().is_none()) {
            discard(cx);
            self.file_bytes = 0;
            return Some(Task::RemoveSpool);
        }
        let load = cx.archiver.writers.iter().find_map(Writer::segment_to_load);
        load.map(Task::ReadSpool).or_else(|| self.next_write(cx))
    }

    fn next_write(&mut self, cx: &mut Context) -> Option<Task> {
        if !is_needed(cx) {
            return None;
        }
        let mut writers = cx.archiver.writers.iter_mut().rev();
        let upload = writers.find_map(|writer| writer.segment_to_spool(&cx.config))?;
        let mut extent = Extent { offset: 0, len: upload.size(), name: upload.name? };
        // The first hole that fits reuses the space of uploaded segments.
        let mut used: Vec<_> = extents(cx).collect();
        used.sort_unstable_by_key(|it| it.offset);
        for used in used {
            if used.offset < extent.end() {
                extent.offset = used.end();
            }
        }
        let growth = extent.end().saturating_sub(self.file_bytes);
        if extent.end() > cx.config.spool_bytes || (growth > 0 && !self.disk.has_space_for(growth))
        {
            return None;
        }
        self.file_bytes += growth;
        self.writing = Some(extent);
        Some(Task::WriteSpool(extent, upload))
    }

    pub fn complete(&mut self, result: Result<Response, Failed>, cx: &mut Context) {
        let writers = cx.archiver.writers.iter_mut();
        match (take(&mut self.writing), result) {
            (Some(extent), Ok(_)) => writers.for_each(|writer| writer.on_spooled(extent)),
            (None, Ok(Response::Segment(upload))) => writers.for_each(|it| it.on_loaded(&upload)),
            (None, Err(Failed)) => discard(cx),
            (Some(_), Err(Failed)) | (None, Ok(_)) => {}
        }
    }
}

pub(super) fn extents(cx: &Context) -> impl Iterator<Item = Extent> {
    cx.archiver.writers.iter().flat_map(Writer::extents)
}

pub(super) fn is_needed(cx: &Context) -> bool {
    cx.archiver.buffered_bytes() > cx.config.buffer_bytes / 2
}

fn discard(cx: &mut Context) {
    for writer in &mut cx.archiver.writers {
        let last = writer.discard_spooled();
        cx.events.extend(last.map(|revision| Event::Discarded(writer.id, revision)));
    }
}
