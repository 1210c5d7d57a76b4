//! Turns a listing into generations, and finds what they can restore, without reading an object.
//!
//! A generation can restore every state from its base up to its first missing segment.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;

use super::format::{CLOCK, GenerationId, Kind, Mark, Name};
use super::interface::Listed;
use super::objects::ObjectId;
use super::outcome::{Defect, Flaw};
use super::report::Report;
use crate::types::{ClusterId, Index};
use crate::wal::Identity;

/// The generations at a destination.
#[derive(Clone, Debug)]
pub struct Catalog {
    generations: Vec<Generation>,
    reports: Vec<Listed>,
    unrecognized: Vec<String>,
}

/// The listed objects of one generation.
#[derive(Clone, Debug)]
pub struct Generation {
    id: GenerationId,
    /// The parts of the base and then the segments, in order.
    objects: Vec<Object>,
    /// The position of the base's last part, if no earlier one is missing.
    last_part: Option<usize>,
    /// The number of objects before the first defect.
    intact: usize,
    defect: Option<Defect>,
}

/// A part of a base, or a segment.
#[derive(Clone, Debug)]
pub struct Object {
    /// Its entry in the listing.
    pub listed: Listed,
    pub(super) name: Name,
    /// Its position in its generation.
    position: usize,
}

impl Object {
    /// Checks the checksum, the version and the structure of the object's content.
    pub fn verify(&self, content: &Bytes) -> Result<(), Defect> {
        self.name.decode(content).map(drop).map_err(|flaw| self.defect(flaw))
    }

    pub(super) fn id(&self) -> ObjectId {
        (self.name.generation, self.position)
    }

    /// Returns the index before its first entry. A part of a base has no entries.
    pub(super) fn start(&self) -> Index {
        match self.name.kind {
            Kind::Part { .. } => self.last_index(),
            Kind::Segment { first, .. } => Index(first.0.saturating_sub(1)),
        }
    }

    pub(super) fn last_index(&self) -> Index {
        self.name.mark.id.index
    }

    pub(super) fn defect(&self, flaw: Flaw) -> Defect {
        Defect { generation: self.name.generation, object: self.listed.name.clone(), flaw }
    }
}

impl Generation {
    /// Builds a generation from the listing of its directory.
    #[must_use]
    pub fn of(id: GenerationId, listing: Vec<Listed>) -> Self {
        let found = Catalog::new(listing).generations.into_iter().find(|it| it.id == id);
        found.unwrap_or_else(|| Self::new(id, Vec::new()))
    }

    fn new(id: GenerationId, mut objects: Vec<Object>) -> Self {
        objects.sort_unstable_by(|one, other| one.listed.name.cmp(&other.listed.name));
        objects.dedup_by_key(|object| object.name);
        objects.iter_mut().enumerate().for_each(|(position, it)| it.position = position);
        let (mut last_part, mut intact) = (None, 0);
        let next_index = |intact: usize| objects[intact - 1].name.mark.id.index.next();
        for object in &objects {
            match (object.name.kind, last_part) {
                (Kind::Part { number, is_last, .. }, None) if number == intact as u64 => {
                    last_part = is_last.then_some(intact);
                }
                (Kind::Segment { first, .. }, Some(_)) if first == next_index(intact) => {}
                (Kind::Part { .. } | Kind::Segment { .. }, _) => break,
            }
            intact += 1;
        }
        let may_precede_base =
            |it: &Object| matches!(it.name.kind, Kind::Segment { is_early: true, .. });
        let missing = match (last_part, &objects[intact..]) {
            (Some(_), []) => None,
            (Some(_), _) => Some(format!("{}/log/{:016x}-*", id.directory(), next_index(intact).0)),
            (None, rest) if rest.iter().all(may_precede_base) => None,
            (None, _) => Some(format!("{}/{intact:08x}-*", id.base_directory())),
        };
        let defect = missing.map(|object| Defect { generation: id, object, flaw: Flaw::Missing });
        Self { id, objects, last_part, intact, defect }
    }

    /// Returns the ID.
    #[must_use]
    pub fn id(&self) -> GenerationId {
        self.id
    }

    /// Returns the member that wrote it, if any part of the base exists.
    #[must_use]
    pub fn identity(&self) -> Option<Identity> {
        match self.objects.first()?.name.kind {
            Kind::Part { identity, .. } => Some(identity),
            Kind::Segment { .. } => None,
        }
    }

    /// Returns the first and the last restorable state, or `None` without a complete base.
    #[must_use]
    pub fn range(&self) -> Option<(Mark, Mark)> {
        let usable = self.usable();
        Some((usable.first()?.name.mark, usable.last()?.name.mark))
    }

    /// Returns the first object that is known to be lost. An unfinished base is not a defect.
    #[must_use]
    pub fn defect(&self) -> Option<&Defect> {
        self.defect.as_ref()
    }

    /// Returns all objects. Delete them in reverse, so that an interruption leaves no hole.
    pub fn objects(&self) -> impl DoubleEndedIterator<Item = &Object> {
        self.objects.iter()
    }

    /// Returns the size of all objects.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.objects().fold(0, |sum, object| sum.saturating_add(object.listed.size))
    }

    pub(super) fn all(&self) -> &[Object] {
        &self.objects
    }

    /// Returns the objects after one of its own.
    pub(super) fn after(&self, object: &Object) -> &[Object] {
        &self.objects[object.position + 1..]
    }

    /// Returns the index before its first listed entry. A catalog has no empty generation.
    pub(super) fn start(&self) -> Index {
        self.objects[0].start()
    }

    /// Returns the first state that a name shows.
    pub(super) fn first(&self) -> Mark {
        self.objects[0].name.mark
    }

    /// Returns the last state that a name shows, even if it is out of reach.
    pub(super) fn last(&self) -> Mark {
        self.objects[self.objects.len() - 1].name.mark
    }

    /// Whether the base is still uploading, or was abandoned.
    pub(super) fn is_unfinished(&self) -> bool {
        self.last_part.is_none() && self.defect.is_none()
    }

    /// Returns the objects that a replay can use.
    pub(super) fn usable(&self) -> &[Object] {
        if self.last_part.is_some() { &self.objects[..self.intact] } else { &[] }
    }

    /// Returns the parts of the base, if it is complete.
    pub(super) fn base(&self) -> &[Object] {
        self.last_part.and_then(|last| self.usable().get(..=last)).unwrap_or_default()
    }

    /// Whether the two are known to have different cluster IDs.
    pub(super) fn is_foreign_to(&self, other: &Self) -> bool {
        self.identity().zip(other.identity()).is_some_and(|(a, b)| a.cluster != b.cluster)
    }

    /// Returns the states that the names show, including those out of reach.
    pub(super) fn marks(&self) -> impl DoubleEndedIterator<Item = Mark> {
        self.objects().map(|object| object.name.mark)
    }

    /// Returns when the base became complete, by the destination's clock.
    pub(super) fn completed(&self) -> Option<u64> {
        Some(self.base().last()?.listed.modified)
    }

    /// Returns the time of the last upload, by the destination's clock.
    pub(super) fn modified(&self) -> Option<u64> {
        self.objects().map(|object| object.listed.modified).max()
    }

    pub(super) fn into_names(self) -> Vec<String> {
        self.objects.into_iter().map(|object| object.listed.name).collect()
    }
}

impl Catalog {
    /// Builds the catalog from a recursive listing of the destination, in any order.
    pub fn new(listing: impl IntoIterator<Item = Listed>) -> Self {
        let (mut groups, mut unrecognized) = (BTreeMap::<_, Vec<_>>::new(), Vec::new());
        let mut reports = Vec::new();
        for listed in listing {
            match Name::parse(&listed.name) {
                Some(name) => {
                    let object = Object { listed, name, position: 0 };
                    groups.entry(name.generation).or_default().push(object);
                }
                None if listed.name == CLOCK => {}
                None if Report::is_name(&listed.name) => reports.push(listed),
                None => unrecognized.push(listed.name),
            }
        }
        let mut generations: Vec<_> =
            groups.into_iter().map(|(id, all)| Generation::new(id, all)).collect();
        generations.sort_by_key(|generation| generation.marks().next().map(|mark| mark.unix_ms));
        Self { generations, reports, unrecognized }
    }

    /// Returns the generations, oldest first.
    #[must_use]
    pub fn generations(&self) -> &[Generation] {
        &self.generations
    }

    /// Returns the names that are not in this release's format. They are never read or removed.
    #[must_use]
    pub fn unrecognized(&self) -> &[String] {
        &self.unrecognized
    }

    pub(super) fn reports(&self) -> &[Listed] {
        &self.reports
    }

    /// Restricts the catalog to one generation. Returns `None` if it does not exist.
    #[must_use]
    pub fn only(mut self, id: GenerationId) -> Option<Self> {
        self.generations.retain(|generation| generation.id == id);
        // A report may describe a later generation.
        self.reports.clear();
        (!self.generations.is_empty()).then_some(self)
    }

    pub(super) fn retain(&mut self, is_kept: impl Fn(&Generation) -> bool) {
        self.generations.retain(is_kept);
    }

    /// Returns the restorable states before and after each run of revisions that none can restore.
    #[must_use]
    pub fn gaps(&self) -> Vec<(Mark, Mark)> {
        let mut gaps = self.entry_gaps();
        gaps.retain(|(reached, base)| base.revision - 1 > reached.revision);
        gaps
    }

    /// As [`Catalog::gaps`], but includes missing entries that leave every revision restorable.
    #[must_use]
    pub fn entry_gaps(&self) -> Vec<(Mark, Mark)> {
        // A restored cluster has another ID. The revisions that its bump skipped never existed.
        let identities = self.generations.iter().filter_map(Generation::identity);
        let clusters = BTreeSet::from_iter(identities.map(|identity| identity.cluster));
        clusters.into_iter().flat_map(|cluster| self.entry_gaps_of(cluster)).collect()
    }

    fn entry_gaps_of(&self, cluster: ClusterId) -> Vec<(Mark, Mark)> {
        let is_own = |it: &&Generation| it.identity().is_some_and(|it| it.cluster == cluster);
        let own = self.generations.iter().filter(is_own);
        gaps_between(own.filter_map(Generation::range).collect())
    }
}

/// Returns the states before and after each run of entries that none of the `ranges` has.
pub(super) fn gaps_between(mut ranges: Vec<(Mark, Mark)>) -> Vec<(Mark, Mark)> {
    ranges.sort_by_key(|(base, _)| base.progress());
    let Some(&(mut reached, _)) = ranges.first() else { return Vec::new() };
    let mut gaps = Vec::new();
    for (base, end) in ranges {
        if base.progress() > reached.progress() {
            gaps.push((reached, base));
        }
        reached = core::cmp::max_by_key(reached, end, |mark| mark.progress());
    }
    gaps
}

/// Whether `window` lies between two readings of one wall clock.
pub(super) fn has_elapsed(window: Duration, since_ms: u64, now_ms: u64) -> bool {
    now_ms.checked_sub(since_ms).is_some_and(|ms| Duration::from_millis(ms) >= window)
}
