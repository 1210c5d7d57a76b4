//! Inspects the generations that the member no longer writes, one listing at a time.
//!
//! It repeatedly looks for lost objects in its own generations that the retention period needs.
//! At startup, and then ever less often, it compares its history with the others in the archive.
//! A data directory that was rolled back forks only once it has been written to.

use alloc::vec::Vec;
use core::time::Duration;

use super::gaps::has_lost_its_end;
use super::{Context, Event, Response, Task};
use crate::archive::catalog::has_elapsed;
use crate::archive::chain::goes_backward;
use crate::archive::retention::PAGE_OBJECTS;
use crate::archive::{Generation, GenerationId, Mark, Now};

/// The pages of an S3 listing that the search for losses may request per minute.
const PAGES_PER_MINUTE: u32 = 4;
/// The most generations that are compared with ours.
const MAX_COMPARED: usize = 64;

#[derive(Debug, Default)]
pub(super) struct Survey {
    /// The generations that are yet to be compared, once they are listed.
    to_compare: Option<Vec<GenerationId>>,
    /// When they are listed again, and how often that has happened.
    next_comparison: Duration,
    comparisons: u32,
    /// One warning is enough for a process.
    has_found_fork: bool,
    /// The rest of the current search for losses, and when the next one may begin.
    to_check: Vec<GenerationId>,
    next_search: Duration,
    next_check: Duration,
}

impl Survey {
    pub(crate) fn next_task(&mut self, cx: &Context, now: Now) -> Option<Task> {
        // Until our base is complete and the previous one is found, the volume may be unmounted.
        if cx.archiver.archived.is_none() || cx.state.expected.is_some() {
            return None;
        }
        let Some(to_compare) = &self.to_compare else { return Some(Task::ListGenerations) };
        if let Some(id) = to_compare.last() {
            return Some(Task::Inspect(*id));
        } else if now.monotonic >= self.next_comparison && !self.has_found_fork {
            return Some(Task::ListGenerations);
        }
        if self.to_check.is_empty() && now.monotonic >= self.next_search {
            self.next_search = now.monotonic + cx.minute();
            self.to_check = needed(cx, now).collect();
        }
        let id = self.to_check.last().filter(|_| now.monotonic >= self.next_check)?;
        Some(Task::Inspect(*id))
    }

    pub(crate) fn on_response(&mut self, response: Response, cx: &mut Context, now: Now) {
        let Response::Generation(generation) = response else {
            return self.on_listed(response.into_generations(), cx, now);
        };
        match &mut self.to_compare {
            Some(ids) if !ids.is_empty() => {
                ids.pop();
                if has_other_history(&generation, cx) {
                    ids.clear();
                    self.has_found_fork = true;
                    cx.events.push_back(Event::Forked(generation.id()));
                }
            }
            Some(_) | None => self.check(&generation, cx, now),
        }
    }

    fn on_listed(&mut self, mut ids: Vec<GenerationId>, cx: &Context, now: Now) {
        ids.retain(|id| !cx.is_writing(*id));
        self.comparisons += 1;
        self.next_comparison =
            now.monotonic + cx.minute() / 6 * 3_u32.pow(self.comparisons.min(9) - 1);
        ids.truncate(MAX_COMPARED);
        self.to_compare = Some(ids);
    }

    fn check(&mut self, generation: &Generation, cx: &mut Context, now: Now) {
        self.to_check.pop();
        self.next_check = now.monotonic + listing_time(generation, cx);
        let is_intact = generation.defect().is_none()
            && generation
                .range()
                .is_some_and(|(_, end)| !has_lost_its_end(generation.id(), end, cx));
        // Retention may have removed it during the listing.
        if !is_intact && needed(cx, now).any(|id| id == generation.id()) {
            cx.report_loss(generation.id(), now);
        }
        if cx.suspect == Some(generation.id()) {
            cx.suspect = None;
        }
    }
}

/// Returns the pause after the listing of a generation that keeps to [`PAGES_PER_MINUTE`].
pub(super) fn listing_time(generation: &Generation, cx: &Context) -> Duration {
    let pages = 1 + generation.all().len() as u32 / PAGE_OBJECTS;
    cx.minute() * pages / PAGES_PER_MINUTE
}

/// Returns the member's finished generations from which the retention period restores revisions.
fn needed(cx: &Context, now: Now) -> impl Iterator<Item = GenerationId> {
    let usable = cx.archiver.record.usable();
    let covers_period =
        |(_, completed): (_, u64)| has_elapsed(cx.config.retention, completed, now.unix_ms);
    let expired = usable.clone().enumerate().filter(|(_, it)| covers_period(*it)).last();
    let ids = usable.skip(expired.map_or(0, |(count, _)| count)).map(|(id, _)| id);
    let complete = cx.archiver.record.generations().iter().filter(|it| it.completed.is_some());
    let suspect = complete.map(|it| it.id).find(|id| cx.suspect == Some(*id));
    ids.chain(suspect)
        .filter(|id| !cx.is_writing(*id) && !cx.archiver.retention.continued.contains(id))
}

/// Whether the names of its objects contradict the cluster or a state that this process has archived.
fn has_other_history(generation: &Generation, cx: &Context) -> bool {
    let bases = cx.archiver.writers.iter().map(|writer| writer.base_mark);
    let mut own = bases.chain(cx.archiver.archived);
    generation.identity().is_some_and(|it| it.cluster != cx.config.identity.cluster)
        || own.any(|own| generation.marks().any(|theirs| contradict(own, theirs)))
}

fn contradict(one: Mark, other: Mark) -> bool {
    if one.id.index == other.id.index {
        return !one.is_same_state(other);
    }
    goes_backward(one, other) && goes_backward(other, one)
}
