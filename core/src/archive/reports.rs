//! What the members' reports show: how current the archive is, and how long they keep it.

use alloc::string::String;
use alloc::vec::Vec;
use core::cmp::Reverse;
use core::time::Duration;

use bytes::Bytes;

use super::catalog::{Catalog, Generation};
use super::format::GenerationId;
use super::interface::Listed;
use super::objects::Source;
use super::report::Report;
use crate::types::Index;

/// A time that is further in the future shows a wrong clock, and not a current archive.
const MAX_SKEW_MS: u64 = 60_000;

/// The reports at a destination.
#[derive(Default, Debug)]
pub struct Reports {
    readable: Vec<(Report, Listed)>,
    /// The names of the others.
    pub unreadable: Vec<String>,
}

impl Reports {
    pub fn read<S: Source>(catalog: &Catalog, source: &mut S) -> Self {
        let mut reports = Self::default();
        for listed in catalog.reports() {
            let content = source.read(listed).ok().flatten();
            match content.and_then(|content| Report::decode(&listed.name, &content)) {
                Some(report) => reports.readable.push((report, listed.clone())),
                None => reports.unreadable.push(listed.name.clone()),
            }
        }
        reports
    }

    /// Returns the report with the longest retention, or the name of one that may have a longer.
    pub fn longest_retention(&self) -> Result<Option<Report>, &str> {
        match self.unreadable.first() {
            Some(name) => Err(name),
            None => Ok(self.readable.iter().map(|it| it.0).max_by_key(|it| it.retention)),
        }
    }

    /// Returns the reports of the members that had archived more than `catalog` can restore, with
    /// their names.
    pub fn ahead_of(&self, catalog: &Catalog) -> impl Iterator<Item = (&str, Report)> {
        let ahead = self.readable.iter().filter(|(report, _)| {
            let is_own = |it: &&Generation| {
                it.identity().is_some_and(|writer| writer.cluster == report.identity.cluster)
            };
            let ranges = catalog.generations().iter().filter(is_own).filter_map(Generation::range);
            report.index > ranges.map(|(_, end)| end.id.index).max().unwrap_or_default()
        });
        ahead.map(|(report, listed)| (&listed.name[..], *report))
    }

    /// Returns the reports that would show the removal of these generations as a loss, each with
    /// new content that claims no progress.
    #[must_use]
    pub fn without(&self, catalog: &Catalog, removed: &[GenerationId]) -> Vec<(&str, Bytes)> {
        let mut rest = catalog.clone();
        rest.retain(|generation| !removed.contains(&generation.id()));
        let lost = Vec::from_iter(self.ahead_of(catalog).map(|(name, _)| name));
        let outdated = self.ahead_of(&rest).filter(|(name, _)| !lost.contains(name));
        let reset = |report| Report { caught_up_ms: None, index: Index(0), ..report };
        outdated.map(|(name, report)| (name, reset(report).encode(name))).collect()
    }

    /// Returns how long ago the archive was last known to be current, or `None` if the clocks do
    /// not show that.
    ///
    /// It takes the earlier of the member's and the destination's time. So neither a fast clock nor
    /// a recent copy of an old archive makes it look current.
    #[must_use]
    pub fn age(&self, catalog: &Catalog, now_ms: u64) -> Option<Duration> {
        let ends = catalog.generations().iter().filter_map(|it| it.usable().last());
        let ends = ends.map(|it| (it.name.mark, it.name.mark.unix_ms.min(it.listed.modified)));
        let states = if catalog.reports().is_empty() {
            Vec::from_iter(ends)
        } else {
            // A lagging member that restarts uploads an old state with a new time.
            Vec::from_iter(ends.max_by_key(|(mark, at)| (mark.progress(), Reverse(*at))))
        };
        let caught_up = self.readable.iter().filter_map(|(report, listed)| {
            let at = report.caught_up_ms.filter(|_| is_restorable(report, catalog))?;
            Some(at.min(listed.modified.saturating_sub(report.written_ms.saturating_sub(at))))
        });
        let times = states.iter().map(|(_, at)| *at).chain(caught_up);
        let newest = times.filter(|at| at.saturating_sub(now_ms) <= MAX_SKEW_MS).max()?;
        Some(Duration::from_millis(now_ms.saturating_sub(newest)))
    }
}

/// Whether the member's last generation is complete, and one of its own has the reported entry.
fn is_restorable(report: &Report, catalog: &Catalog) -> bool {
    let is_own = |it: &&Generation| it.identity() == Some(report.identity) && !it.is_unfinished();
    let mut own = catalog.generations().iter().filter(is_own);
    own.clone().filter_map(Generation::range).any(|(_, end)| end.id.index >= report.index)
        && own.next_back().is_some_and(|it| it.defect().is_none())
}
