//! What the members' reports show: how current the archive is, and how long they keep it.

use alloc::string::String;
use alloc::vec::Vec;
use core::cmp::Reverse;
use core::time::Duration;

use super::catalog::{Catalog, Generation};
use super::objects::Source;
use super::report::Report;

/// A time that is further in the future shows a wrong clock, and not a current archive.
const MAX_SKEW_MS: u64 = 60_000;

/// The reports at a destination.
#[doc(hidden)]
#[derive(Default, Debug)]
pub struct Reports {
    /// Each with the time of its upload, by the destination's clock.
    readable: Vec<(Report, u64)>,
    /// The names of the others.
    pub unreadable: Vec<String>,
}

impl Reports {
    pub fn read<S: Source>(catalog: &Catalog, source: &mut S) -> Self {
        let mut reports = Self::default();
        for listed in catalog.reports() {
            let content = source.read(listed).ok().flatten();
            match content.and_then(|content| Report::decode(&listed.name, &content)) {
                Some(report) => reports.readable.push((report, listed.modified)),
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

    /// Returns the report of a member that had archived more than `catalog` has.
    #[must_use]
    pub fn ahead_of(&self, catalog: &Catalog) -> Option<Report> {
        let end = catalog.generations().iter().map(|it| it.last().id.index).max();
        self.readable.iter().map(|it| it.0).find(|report| Some(report.index) > end)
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
        let caught_up = self.readable.iter().filter_map(|(report, uploaded)| {
            let at = report.caught_up_ms.filter(|_| is_restorable(report, catalog))?;
            Some(at.min(uploaded.saturating_sub(report.written_ms.saturating_sub(at))))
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
