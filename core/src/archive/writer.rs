//! Cuts one generation into objects: the parts of its base, and the segments after it.
//!
//! Invariants:
//! - An object is offered until it is acknowledged, and only then the next of its kind. So a hole
//!   in a listing is a lost object.
//! - An object does not change once it was offered, because a failed upload may have succeeded.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::mem::{replace, take};
use core::task::{Poll, ready};
use core::time::Duration;

use super::coordinator::SpoolFile;
use super::format::{GenerationId, Item, Kind, Mark, Name, Upload};
use super::interface::{Config, Notice, Now};
use super::inventory::Inventory;
use crate::audit;
use crate::store::{Capture, Store, Values};
use crate::types::Index;

/// The memory of a buffered item besides its bytes: its slot, spare capacity and reference count.
const ITEM_OVERHEAD: usize = 192;
/// Bounds the listing of a generation, which an audit or a removal holds in memory.
const MAX_SEGMENTS: u64 = 20_000;

/// A generation that this process is writing.
#[derive(Debug)]
pub(super) struct Writer {
    pub id: GenerationId,
    /// Whether it accepts entries. A closed generation still uploads what it has.
    pub is_open: bool,
    /// Whether uploads may begin, because there was an attempt to save its ID.
    pub is_recorded: bool,
    /// Whether its uploads wait, because the member is in a crash loop.
    pub is_delayed: bool,
    pub base_mark: Mark,
    /// The end of the acknowledged segments, or else the base.
    pub uploaded: Mark,
    pub inventory: Inventory,
    /// `None` once the base is complete.
    base: Option<Base>,
    segments: VecDeque<Batch>,
    /// When the store first changed after the generation was closed.
    missed: Option<Duration>,
    started: Duration,
    latest_ms: u64,
    log_bytes: u64,
    segment_count: u64,
}

#[derive(Debug)]
struct Base {
    mark: Mark,
    /// `None` after the last chunk, so that a slow upload pins no history.
    capture: Option<Capture>,
    /// The size of the store when the base began.
    store_bytes: u64,
    number: u64,
    part: Batch,
    /// When it began, or a part was last acknowledged.
    progress: Duration,
}

/// The content of one object.
#[derive(Debug)]
struct Batch {
    opened: Duration,
    /// Its share of the buffer. A segment that was read back from the spool has none.
    bytes: usize,
    /// The index of its first item, and the revision after its last.
    first: Index,
    revision: i64,
    items: Vec<Item>,
    sealed: Option<Upload>,
    spooled: Option<SpoolFile>,
}

impl Batch {
    fn new(now: Now) -> Self {
        let (opened, first) = (now.monotonic, Index(0));
        Self {
            opened,
            bytes: 0,
            first,
            revision: 0,
            items: Vec::new(),
            sealed: None,
            spooled: None,
        }
    }

    fn push(&mut self, item: Item) {
        self.bytes += item.1.len() + ITEM_OVERHEAD;
        self.revision = item.0.revision;
        self.items.push(item);
    }

    fn is_full(&self, config: &Config) -> bool {
        self.sealed.is_some() || self.spooled.is_some() || self.bytes >= config.object_bytes
    }

    fn seal(&mut self, id: GenerationId, kind: Kind) -> Upload {
        self.sealed.get_or_insert_with(|| Upload::new(id, kind, take(&mut self.items))).clone()
    }

    fn seal_segment(&mut self, id: GenerationId, is_early: bool) -> Upload {
        self.seal(id, Kind::Segment { first: self.first, is_early })
    }

    /// Whether it has an entry up to `index`, and a crash would lose it.
    fn is_unsaved(&self, index: Index) -> bool {
        self.first <= index && self.spooled.is_none()
    }

    /// Whether it is only in the spool.
    fn needs_load(&self) -> bool {
        self.spooled.is_some() && self.sealed.is_none()
    }
}

impl Writer {
    pub(crate) fn new(id: GenerationId, store: &Store, config: &Config, now: Now) -> Self {
        let mark = Mark::of(store, now.unix_ms);
        let capture = Some(store.capture(config.identity.cluster));
        Self {
            id,
            is_open: true,
            is_recorded: false,
            is_delayed: false,
            base_mark: mark,
            uploaded: mark,
            inventory: Inventory::default(),
            base: Some(Base {
                mark,
                capture,
                store_bytes: store.size_in_use(),
                number: 0,
                part: Batch::new(now),
                progress: now.monotonic,
            }),
            segments: VecDeque::new(),
            missed: None,
            started: now.monotonic,
            latest_ms: now.unix_ms,
            log_bytes: 0,
            segment_count: 0,
        }
    }

    pub(crate) fn is_restorable(&self) -> bool {
        self.base.is_none()
    }

    pub(crate) fn may_upload(&self) -> bool {
        self.is_recorded && !self.is_delayed
    }

    /// Returns the approximate size of the base, while it is incomplete.
    pub(crate) fn base_bytes(&self) -> Option<u64> {
        self.base.as_ref().map(|base| base.store_bytes)
    }

    /// Returns when the base last made progress, while it is incomplete.
    pub(crate) fn base_progress(&self) -> Option<Duration> {
        self.base.as_ref().map(|base| base.progress)
    }

    /// Restarts the time in which the base must make progress.
    pub(crate) fn restart_part(&mut self, now: Now) {
        self.base.iter_mut().for_each(|base| base.part.opened = now.monotonic);
    }

    pub(crate) fn is_finished(&self) -> bool {
        !self.is_open && self.is_restorable() && self.segments.is_empty()
    }

    pub(crate) fn buffered_bytes(&self) -> usize {
        self.segments.iter().map(|segment| segment.bytes).sum()
    }

    /// Returns when the store first changed after [`Self::uploaded`].
    pub(crate) fn lagging_since(&self) -> Option<Duration> {
        self.segments.front().map(|segment| segment.opened).or(self.missed)
    }

    /// Closes the generation, because the store has a change that it will not get.
    pub(crate) fn miss(&mut self, now: Now) {
        self.is_open = false;
        self.missed.get_or_insert(now.monotonic);
    }

    pub(crate) fn append(&mut self, (mark, command): Item, config: &Config, now: Now) {
        if !self.is_open {
            return self.miss(now);
        }
        if self.segments.back().is_none_or(|segment| segment.is_full(config)) {
            self.segments.push_back(Batch { first: mark.id.index, ..Batch::new(now) });
            self.segment_count += 1;
        }
        self.latest_ms = self.latest_ms.max(mark.unix_ms);
        self.log_bytes += command.len() as u64;
        let segment = self.segments.back_mut().expect("a segment is open");
        segment.push((Mark { unix_ms: self.latest_ms, ..mark }, command));
    }

    /// Whether it is time for the next generation.
    pub(crate) fn needs_successor(&self, store: &Store, config: &Config, now: Now) -> bool {
        // Bases then add at most half to the uploads, and a replay is proportional to the store.
        let is_long = self.log_bytes >= config.generation_bytes.max(2 * store.size_in_use());
        let age = now.monotonic.saturating_sub(self.started);
        let is_old = self.segment_count > 0 && age >= config.retention;
        // After the clock was set back, this generation's times would stand still.
        let lead = Duration::from_millis(self.latest_ms.saturating_sub(now.unix_ms));
        let is_ahead = lead >= config.stall_timeout;
        !self.is_open || is_long || is_old || is_ahead || self.segment_count >= MAX_SEGMENTS
    }

    /// Whether a part of the base has waited too long for its upload.
    pub(crate) fn has_stalled(&self, config: &Config, now: Now) -> bool {
        let is_late = |base: &Base| now.monotonic >= base.part.opened + config.stall_timeout;
        !self.is_delayed && self.base.as_ref().is_some_and(is_late)
    }

    /// Returns why the store keeps the base from completing, if it does.
    pub(crate) fn obstacle(&self, store: &Store, config: &Config) -> Option<Notice> {
        let base = self.base.as_ref()?;
        if !base.capture.as_ref()?.is_of(store) {
            Some(Notice::Replaced(self.id))
        } else {
            // A store that was nearly full from the start still needs a backup.
            let has_used_half =
                |quota: u64| store.size_in_use() >= quota.midpoint(base.store_bytes).min(quota);
            (must_remove_history(store, config) && config.quota.is_some_and(has_used_half))
                .then_some(Notice::NearQuota(self.id))
        }
    }

    /// Captures one more chunk of the incomplete base, or returns its next part.
    pub(crate) fn next_part(
        &mut self,
        store: &Store,
        config: &Config,
        values: &mut Values,
    ) -> Poll<Upload> {
        let base = self.base.as_mut().expect("the base is incomplete");
        if let Some(capture) = base.capture.as_mut().filter(|_| !base.part.is_full(config)) {
            let chunk = ready!(capture.next(store, config.chunk_bytes, values));
            values.clear();
            base.capture.take_if(|_| chunk.last);
            base.part.push((base.mark, chunk.bytes));
            return Poll::Pending;
        }
        let (number, identity, is_last) = (base.number, config.identity, base.capture.is_none());
        Poll::Ready(base.part.seal(self.id, Kind::Part { number, identity, is_last }))
    }

    /// Whether the oldest segment should be uploaded now.
    pub(crate) fn has_due_segment(&self, config: &Config, now: Now) -> bool {
        self.segments.front().filter(|segment| !segment.needs_load()).is_some_and(|segment| {
            let is_old = now.monotonic.saturating_sub(segment.opened) >= config.max_lag / 2;
            self.may_upload() && (is_old || !self.is_open || segment.is_full(config))
        })
    }

    pub(crate) fn next_segment(&mut self) -> Option<Upload> {
        Some(self.segments.front_mut()?.seal_segment(self.id, self.base.is_some()))
    }

    /// Returns its segments in the spool.
    pub(crate) fn files(&self) -> impl Iterator<Item = SpoolFile> {
        self.segments.iter().filter_map(|segment| segment.spooled)
    }

    /// Whether a segment has left the buffer for the spool.
    pub(crate) fn has_freed_segments(&self) -> bool {
        self.segments.iter().any(|segment| segment.bytes == 0)
    }

    /// Whether an entry up to `index` is neither uploaded nor in the spool.
    pub(crate) fn has_unsaved(&self, index: Index) -> bool {
        self.segments.iter().any(|segment| segment.is_unsaved(index))
    }

    /// Returns the oldest segment with such an entry.
    pub(crate) fn segment_to_save(&mut self, index: Index) -> Option<Upload> {
        let segment = self.segments.iter_mut().find(|segment| segment.is_unsaved(index))?;
        Some(segment.seal_segment(self.id, self.base.is_some()))
    }

    /// Whether the spool could take a segment from the buffer.
    pub(crate) fn can_free(&self, config: &Config) -> bool {
        self.segments.iter().skip(1).any(|segment| segment.bytes > 0 && segment.is_full(config))
    }

    /// Returns the newest full segment in the buffer, unless it is the next to be uploaded.
    pub(crate) fn segment_to_spool(&mut self, config: &Config) -> Option<Upload> {
        let mut waiting = self.segments.iter_mut().skip(1);
        let segment = waiting.rfind(|it| it.spooled.is_none() && it.is_full(config))?;
        Some(segment.seal_segment(self.id, self.base.is_some()))
    }

    pub(crate) fn on_saved(&mut self, file: SpoolFile) {
        let is_saved = |it: &&mut Batch| it.sealed.as_ref().is_some_and(|it| file.holds(it));
        if let Some(segment) = self.segments.iter_mut().find(is_saved) {
            segment.spooled = Some(file);
        }
    }

    /// Frees the memory of the segments in the spool, except for the next to be uploaded.
    pub(crate) fn free_saved(&mut self) {
        for segment in self.segments.iter_mut().skip(1).filter(|it| it.spooled.is_some()) {
            (segment.bytes, segment.sealed) = (0, None);
        }
    }

    pub(crate) fn segment_to_load(&self) -> Option<SpoolFile> {
        self.segments.front().filter(|segment| segment.needs_load())?.spooled
    }

    pub(crate) fn on_loaded(&mut self, upload: &Upload) {
        if self.segment_to_load().is_some_and(|file| file.holds(upload)) {
            self.segments[0].sealed = Some(upload.clone());
        }
    }

    /// Closes the generation before its first segment that is only in the spool, if it has one.
    /// Returns its last revision.
    pub(crate) fn discard_spooled(&mut self) -> Option<i64> {
        let first = self.segments.iter().position(Batch::needs_load);
        self.segments.iter_mut().for_each(|segment| segment.spooled = None);
        let discarded = self.segments.drain(first?..).next()?;
        (self.is_open, self.missed) = (false, Some(discarded.opened));
        Some(self.segments.back().map_or(self.uploaded.revision, |segment| segment.revision))
    }

    pub(crate) fn acknowledge(&mut self, name: Name, now: Now) {
        let batch = match name.kind {
            Kind::Part { is_last: true, .. } => self.base.take().map(|base| base.part),
            Kind::Part { number, .. } => self.base.as_mut().map(|base| {
                (base.number, base.progress) = (number + 1, now.monotonic);
                replace(&mut base.part, Batch::new(now))
            }),
            Kind::Segment { .. } => {
                self.uploaded = name.mark;
                self.segments.pop_front()
            }
        };
        self.inventory.add(&batch.and_then(|batch| batch.sealed).expect("the object was offered"));
    }

    pub(super) fn check_invariants(&self, applied: Index) {
        if !audit::is_due(applied.0, || self.segments.len()) {
            return;
        }
        let firsts = self.segments.iter().map(|segment| segment.first);
        let next = self.uploaded.id.index.next();
        assert!(firsts.clone().next().is_none_or(|first| first == next), "entry {next} is missing");
        assert!(firsts.is_sorted_by(|one, next| one < next), "segments are out of order");
        let has_all = !self.segments.is_empty() || self.uploaded.id.index == applied;
        assert!(has_all || !self.is_open, "an open generation lacks entry {applied}");
    }
}

/// Whether the store needs the space of its compacted history. The last eighth of the quota is
/// for the writes that arrive during the removal.
pub(super) fn must_remove_history(store: &Store, config: &Config) -> bool {
    let is_near = |quota: u64| store.size_in_use() >= quota - quota / 8;
    store.has_pending_compaction() && config.quota.is_some_and(is_near)
}
