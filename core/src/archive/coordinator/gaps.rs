//! Finds the gaps between a member's generations, also across restarts.
//!
//! Each complete generation has a *joint* with the history before it. The state file keeps the
//! joints, so a later process judges those that this one could not, and repeats a recent alert.

use alloc::vec::Vec;
use core::time::Duration;

use super::state::Joint;
use super::{Context, Response, Task, millis};
use crate::archive::archiver::{LOSS_MINUTES, skipped_revisions};
use crate::archive::{Generation, GenerationId, Mark, Now};

/// Bounds the state file. Older joints have long been judged.
const MAX_JOINTS: usize = 256;

#[derive(Debug)]
pub(super) struct Gaps {
    /// The revisions that were skipped during this process, or in the hour before it.
    pub skipped: u64,
    /// The last complete generation of earlier processes.
    previous: Option<GenerationId>,
    search: Option<Search>,
    /// When the other members have had the time to upload what precedes our base.
    others_due: Option<Duration>,
}

/// Looks for the furthest state that was archived before a joint's base.
#[derive(Debug)]
struct Search {
    joint: Joint,
    /// `None` until the destination's generations are listed.
    to_inspect: Option<Vec<GenerationId>>,
    furthest: Option<Mark>,
}

impl Gaps {
    pub(crate) fn new(cx: &Context, now: Now) -> Self {
        let window = millis(LOSS_MINUTES * cx.minute());
        let recent =
            cx.state.joints.iter().filter(|it| now.unix_ms.abs_diff(it.judged_ms) < window);
        Self {
            skipped: recent.filter_map(|joint| joint.skipped).sum(),
            previous: cx.archiver.record.last_complete().map(|(id, _)| id),
            search: None,
            others_due: None,
        }
    }

    /// Records the joints of the generations that have become complete.
    pub(crate) fn update(&mut self, cx: &mut Context, now: Now) {
        for (id, base, before) in core::mem::take(&mut cx.archiver.joints) {
            let joint = new_joint(id, base, before.map(|(id, _)| id).or(self.previous));
            // This process continues its generation through any later base.
            cx.state.joints.retain(|it| !is_preceded_by(it, &joint));
            add_joint(joint, cx);
            if let Some((_, end)) = before {
                self.judge(joint, Some(end), cx, now);
            }
        }
        // A later process will continue such a generation, so a gap before it must be found now.
        for (id, base) in core::mem::take(&mut cx.archiver.retention.found) {
            let is_usable = |id| cx.archiver.record.usable().any(|(usable, _)| usable == id);
            let previous = last_complete_before(id, cx);
            if !is_covered_by_later_joints(id, base, cx)
                && previous.is_some_and(|it| is_usable(it) && !cx.is_writing(it))
            {
                let joint = new_joint(id, base, previous);
                // This generation is closed, and may end before a later base.
                for later in cx.state.joints.iter_mut().filter(|it| is_preceded_by(it, &joint)) {
                    later.previous = Some(id.0);
                }
                add_joint(joint, cx);
            }
        }
    }

    /// Call it only once no earlier process's segment waits for its upload.
    pub(crate) fn next_task(&mut self, cx: &Context, now: Now) -> Option<Task> {
        if self.search.is_none() {
            let unjudged = cx.state.joints.iter().filter(|joint| joint.skipped.is_none());
            let ready = unjudged.filter(|joint| !self.may_be_covered(joint, cx));
            let joint = *ready.min_by_key(|joint| joint.previous.is_none())?;
            // Without a record, any earlier generation may be this member's, or a former member's.
            let wait = 2 * cx.config.max_lag + cx.minute() / 30;
            if joint.previous.is_none()
                && now.monotonic < *self.others_due.get_or_insert(now.monotonic + wait)
            {
                return None;
            }
            let to_inspect = joint.previous.map(|id| [GenerationId(id)].into());
            self.search = Some(Search { joint, to_inspect, furthest: None });
        }
        match &self.search.as_ref()?.to_inspect {
            None => Some(Task::ListGenerations),
            Some(ids) => ids.last().copied().map(Task::Inspect),
        }
    }

    /// Whether this process is still uploading a base that would take the joint's place.
    fn may_be_covered(&self, joint: &Joint, cx: &Context) -> bool {
        let mut incomplete = cx.archiver.writers.iter().filter(|it| !it.is_restorable());
        self.previous.is_some_and(|id| joint.previous == Some(id.0))
            && incomplete.any(|it| it.base_mark.id.index.0 <= joint.base_index)
    }

    pub(crate) fn on_response(&mut self, response: Response, cx: &mut Context, now: Now) {
        let search = self.search.as_mut().expect("a search has requested this");
        if let Response::Generation(generation) = response {
            search.add(&generation, cx);
        } else {
            let mut ids = response.into_generations();
            ids.retain(|id| id.0 != search.joint.generation);
            search.to_inspect = Some(ids);
        }
        let is_finished =
            |search: &mut Search| search.to_inspect.as_ref().is_some_and(Vec::is_empty);
        if let Some(Search { joint, furthest, .. }) = self.search.take_if(is_finished) {
            self.judge(joint, furthest, cx, now);
        }
    }

    fn judge(&mut self, joint: Joint, end: Option<Mark>, cx: &mut Context, now: Now) {
        // Retention may have replaced the previous one with a generation whose base arrived after a
        // crash. The next search inspects that one.
        let replacement = last_complete_before(GenerationId(joint.generation), cx)
            .filter(|id| end.is_none() && joint.previous.is_some_and(|it| it != id.0));
        let skipped =
            end.map_or(0, |end| skipped_revisions(end, joint.base_index, joint.base_revision));
        self.skipped += skipped;
        let stored = cx.state.joints.iter_mut().find(|it| it.generation == joint.generation);
        let Some(stored) = stored else { return };
        if let Some(id) = replacement {
            stored.previous = Some(id.0);
        } else {
            (stored.skipped, stored.judged_ms) = (Some(skipped), now.unix_ms);
            stored.previous.take_if(|_| end.is_none());
        }
    }
}

impl Search {
    fn add(&mut self, generation: &Generation, cx: &Context) {
        let to_inspect = self.to_inspect.as_mut().expect("the generations are listed");
        to_inspect.pop();
        let is_ours =
            generation.identity().is_some_and(|it| it.cluster == cx.config.identity.cluster);
        let Some((base, end)) = generation.range().filter(|_| is_ours) else { return };
        // A generation that began at our base, or later, does not lead to it.
        let is_earlier = base.id.index.0 < self.joint.base_index || self.joint.previous.is_some();
        if is_earlier && self.furthest.is_none_or(|it| it.id.index < end.id.index) {
            self.furthest = Some(end);
        }
        if self.furthest.is_some_and(|it| it.id.index.0 >= self.joint.base_index) {
            to_inspect.clear();
        }
    }
}

/// Returns the member's last complete generation before a recorded one.
fn last_complete_before(id: GenerationId, cx: &Context) -> Option<GenerationId> {
    let recorded = cx.archiver.record.generations();
    let earlier = &recorded[..recorded.iter().position(|it| it.id == id)?];
    earlier.iter().rfind(|it| it.completed.is_some()).map(|it| it.id)
}

/// Whether the joints of later generations already show any gap before this one.
fn is_covered_by_later_joints(id: GenerationId, base: Mark, cx: &Context) -> bool {
    let later = cx.archiver.record.generations().iter().skip_while(|it| it.id != id);
    let is_later = |joint: &&Joint| later.clone().any(|it| it.id.0 == joint.generation);
    let joints = Vec::from_iter(cx.state.joints.iter().filter(is_later));
    // A restart can begin at an earlier entry.
    let has_earlier_base = joints.iter().any(|joint| joint.base_index <= base.id.index.0);
    // Retention may since have removed the entries that led to them.
    let are_judged = !joints.is_empty() && joints.iter().all(|joint| joint.skipped.is_some());
    has_earlier_base || are_judged
}

fn new_joint(id: GenerationId, base: Mark, previous: Option<GenerationId>) -> Joint {
    Joint {
        generation: id.0,
        previous: previous.map(|id| id.0),
        base_index: base.id.index.0,
        base_revision: base.revision,
        ..Joint::default()
    }
}

/// Whether `new` comes between an unjudged `joint` and the generation that both follow.
fn is_preceded_by(joint: &Joint, new: &Joint) -> bool {
    joint.skipped.is_none()
        && new.previous.is_some()
        && joint.previous == new.previous
        && joint.base_index >= new.base_index
}

fn add_joint(joint: Joint, cx: &mut Context) {
    let joints = &mut cx.state.joints;
    joints.drain(..joints.len().saturating_sub(MAX_JOINTS - 1));
    joints.push(joint);
}

/// Whether a generation no longer reaches the next one, as it once did. Its listing alone does not
/// show the loss of its last segments.
pub(super) fn has_lost_its_end(id: GenerationId, end: Mark, cx: &Context) -> bool {
    cx.state.joints.iter().any(|joint| {
        (joint.previous, joint.skipped) == (Some(id.0), Some(0))
            && end.id.index.0 < joint.base_index
    })
}

#[cfg(test)]
mod tests {
    use alloc::collections::VecDeque;

    use super::*;
    use crate::archive::coordinator::state::State;
    use crate::archive::{Archiver, Config};
    use crate::store::Store;
    use crate::types::{ClusterId, Index, LogId, NodeId, Term};
    use crate::wal::Identity;

    const NOW: Now = Now { monotonic: Duration::ZERO, unix_ms: 0 };

    fn mark(index: u64) -> Mark {
        let id = LogId { index: Index(index), term: Term(1) };
        Mark { id, revision: index.cast_signed(), unix_ms: 0, hash: 0 }
    }

    /// Returns the context of a member that has completed generations 1, 2 and 3.
    fn context() -> Context {
        let config = Config::new(Identity { cluster: ClusterId(1), member: NodeId(1) }, "a", "url");
        let mut archiver = Archiver::new(config, 0, None, &Store::new(), NOW);
        for id in (1..=3).map(GenerationId) {
            archiver.record.add(id);
            archiver.record.set_completed(id, Some(0));
        }
        let state = State::new(0, config.owner);
        Context { config, archiver, state, events: VecDeque::new(), suspect: None }
    }

    #[test]
    fn a_base_that_arrives_late_comes_between_its_neighbors() {
        let mut cx = context();
        cx.state.joints.push(new_joint(GenerationId(3), mark(30), Some(GenerationId(1))));
        cx.archiver.retention.found.push((GenerationId(2), mark(20)));
        Gaps::new(&cx, NOW).update(&mut cx, NOW);
        let joints = cx.state.joints.iter().map(|it| (it.generation, it.previous));
        assert_eq!(Vec::from_iter(joints), [(3, Some(2)), (2, Some(1))]);
    }

    #[test]
    fn a_joint_that_was_dropped_during_its_search_is_counted_but_not_stored() {
        let mut cx = context();
        let mut gaps = Gaps::new(&cx, NOW);
        let joint = new_joint(GenerationId(2), mark(20), Some(GenerationId(1)));
        gaps.judge(joint, Some(mark(10)), &mut cx, NOW);
        assert_eq!((gaps.skipped, cx.state.joints.len()), (9, 0));
    }
}
