//! Finds the steps of a plan that cannot do what they say, without running it.
//!
//! A step that earlier releases accepted gets a warning, and is skipped as it was then. Any other
//! is an error.

use std::collections::BTreeSet;

use super::plan::{Action, StartupPlan, Step};

/// The index of a step, and what is wrong with it.
type Finding = (usize, String);

/// Returns the warnings, or the first error.
pub(super) fn validate(plan: &StartupPlan) -> Result<Vec<Finding>, Finding> {
    let (mut outline, mut warnings) = (Outline::new(plan.members), Vec::new());
    for (index, step) in plan.steps.iter().enumerate() {
        let warning = outline.check(*step).map_err(|error| (index, error))?;
        warnings.extend(warning.map(|warning| (index, warning)));
        if outline.skips(*step).is_none() {
            outline.apply(*step);
        }
    }
    if !outline.is_settled() {
        return Err((plan.steps.len() - 1, "`overlap` needs a next step".to_owned()));
    }
    Ok(warnings)
}

/// What follows from the steps so far, whatever the seed. Members are named by their machines.
#[derive(Default)]
pub(super) struct Outline {
    initial: usize,
    voters: BTreeSet<usize>,
    learners: BTreeSet<usize>,
    copied: BTreeSet<usize>,
    has_backup: bool,
    /// The steps that the next one overlaps.
    unsettled: Vec<Step>,
}

impl Outline {
    pub(crate) fn new(initial: usize) -> Self {
        Self { initial, voters: (0..initial).collect(), ..Self::default() }
    }

    pub(crate) fn is_settled(&self) -> bool {
        self.unsettled.is_empty()
    }

    /// The error or the warning for `step` as the next one.
    pub(crate) fn check(&self, step: Step) -> Result<Option<String>, String> {
        let word = step.action.word();
        if step.overlap.is_some() && !step.action.can_overlap() && step.action != Action::Rebuild {
            return Err(format!("`{word}` cannot overlap the next step; remove `overlap`"));
        }
        if let Some(earlier) = self.unsettled.iter().find(|it| !may_overlap(**it, step)) {
            return Err(format!("`{word}` must wait for `{earlier}`; remove the last `overlap`"));
        }
        let starts_nothing = matches!(step.action, Action::Copy | Action::Backup);
        let finding = if let Some(reason) = self.skips(step) {
            format!("`{word}` has no effect: {reason}")
        } else if step.partitioned && !step.action.can_be_partitioned() {
            format!("`partitioned` has no effect on `{word}`")
        } else if let Some((kind, _)) = step.interruption.filter(|_| starts_nothing) {
            format!("`{}` has no effect: `{word}` starts no process", kind.word())
        } else {
            return Ok(None);
        };
        let is_strict = step.action.is_extension() || step.overlap.is_some() || !self.is_settled();
        if is_strict { Err(finding) } else { Ok(Some(finding)) }
    }

    /// Why `step` does not apply, if it does not.
    pub(crate) fn skips(&self, Step { action, machine, .. }: Step) -> Option<String> {
        let is_voter = self.voters.contains(&machine);
        let is_member = is_voter || self.learners.contains(&machine);
        let is_sole_voter = is_voter && self.voters.len() == 1;
        let is_alone = is_sole_voter && self.learners.is_empty();
        let reason = match action {
            Action::Restore if !self.has_backup => return Some("no `backup` precedes it".into()),
            Action::Rebuild
            | Action::Restore
            | Action::Outage
            | Action::EmptyQuorum
            | Action::ForceAll => {
                return None;
            }
            Action::Add if is_voter => "is already a voter",
            Action::AddLearner | Action::AddBesideCopy | Action::LateFlags if is_member => {
                "is already a member"
            }
            Action::Add | Action::AddLearner | Action::AddBesideCopy | Action::LateFlags => {
                return None;
            }
            _ if !is_member => "is not a member",
            Action::Remove | Action::Replace | Action::Diverge if is_sole_voter => {
                "is the sole voter"
            }
            Action::ForceOutdated if is_voter && self.voters.len() < 3 => "is part of every quorum",
            Action::LoseBackend if is_sole_voter => "is the sole voter; use `lose-any-backend`",
            Action::OldDisk | Action::RunOldCopy if !self.copied.contains(&machine) => {
                "has no earlier `copy`"
            }
            Action::OldFlags if machine >= self.initial => "is not an initial member",
            Action::EmptyDisk | Action::OldFlags | Action::OldDisk | Action::WrongDisk
                if is_alone =>
            {
                "has no peer"
            }
            _ => return None,
        };
        Some(format!("machine {} {reason}", machine + 1))
    }

    /// Records a step that is not skipped.
    pub(crate) fn apply(&mut self, step: Step) {
        let at = step.machine;
        match step.action {
            Action::Add | Action::AddBesideCopy | Action::Replace | Action::Diverge => {
                self.learners.remove(&at);
                self.voters.insert(at);
            }
            Action::ForceOutdated if step.partitioned => {
                self.learners.remove(&at);
                self.voters.insert(at);
            }
            Action::AddLearner => _ = self.learners.insert(at),
            Action::Remove => {
                self.learners.remove(&at);
                self.voters.remove(&at);
            }
            Action::Force => self.new_cluster(at..=at),
            Action::Restore => self.new_cluster(0..=at),
            Action::Rebuild => self.new_cluster(0..self.initial),
            Action::Copy => _ = self.copied.insert(at),
            Action::Backup => self.has_backup = true,
            Action::Restart
            | Action::Outage
            | Action::PowerCut
            | Action::LoseBackend
            | Action::LoseAnyBackend
            | Action::EmptyDisk
            | Action::OldFlags
            | Action::OldDisk
            | Action::WrongDisk
            | Action::RunCopy
            | Action::RunCopies
            | Action::RunOldCopy
            | Action::RunForcedCopy
            | Action::RunEmpty
            | Action::MoveDir
            | Action::EmptyQuorum
            | Action::ForceOutdated
            | Action::ForceAll
            | Action::LateFlags => {}
        }
        match step.overlap {
            Some(_) => self.unsettled.push(step),
            None => self.unsettled.clear(),
        }
    }

    fn new_cluster(&mut self, voters: impl Iterator<Item = usize>) {
        (self.voters, self.learners) = (voters.collect(), BTreeSet::new());
    }
}

/// Whether the cluster must make progress if `later` begins before `earlier` has settled.
fn may_overlap(earlier: Step, later: Step) -> bool {
    let is_excluded = if earlier.action == Action::Rebuild {
        !later.action.is_restart()
    } else if earlier.action == Action::Remove {
        // The machine stays in use until the removal is committed.
        later.action == Action::Remove
            || (later.machine == earlier.machine && later.action != Action::Outage)
    } else {
        earlier.action.loses_backend() && later.action.loses_backend()
    };
    later.action.can_overlap() && !is_excluded
}
