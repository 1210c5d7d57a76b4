//! Passes each step to the checkers, and counts the situations that a stage is meant to test.

use super::Threat;
use super::host::{self, Host};
use crate::checks::evidence::Evidence;
use crate::checks::logs::{LogChecker, Step};
use crate::checks::quorums::Quorums;
use crate::checks::{Check, Violation};
use crate::protocol::{Change, Millis, Role};
use crate::stage::Stage;
use crate::tally::Tally;

#[derive(Debug)]
pub(crate) struct Checkers {
    stage: Stage,
    pub logs: LogChecker,
    pub evidence: Evidence,
    /// The rules that the last step has broken, each with a way to do damage if one is known.
    pub broken_rules: Vec<(Violation, Option<Threat>)>,
    pub tally: Tally,
    /// When each election was won.
    pub elections: Vec<Millis>,
}

impl Checkers {
    pub(crate) fn new(stage: Stage) -> Self {
        Self {
            stage,
            logs: LogChecker::new(stage),
            evidence: Evidence::new(stage),
            broken_rules: Vec::new(),
            tally: Tally::default(),
            elections: Vec::new(),
        }
    }

    /// Checks what a node applies and restores. Only real damage is an error.
    pub(crate) fn check_changes(
        &mut self,
        step: &Step<'_>,
        changes: &[Change],
        quorums: &Quorums,
    ) -> Check {
        let (commit, applied) = (self.logs.commit_index(), self.logs.applied(step.node));
        self.logs.check_changes(step, changes)?;
        let rule = self.evidence.check_changes(step, changes);
        self.note(rule, None);
        self.check_commits(step, commit, quorums);
        let is_install =
            |it: &Change| matches!(it, Change::Restore { index, .. } if *index > applied);
        self.tally.snapshots += u64::from(!step.is_start && changes.iter().any(is_install));
        Ok(())
    }

    /// Checks the report at the end of a step. Only real damage is an error.
    pub(crate) fn check_report(
        &mut self,
        step: &Step<'_>,
        hosts: &[Host],
        quorums: &Quorums,
    ) -> Check {
        let Step { node, before, after, .. } = *step;
        let commit = self.logs.commit_index();
        self.logs.check_report(step)?;
        if after.has_become(Role::Leader, before) {
            self.tally.leader_changes += u64::from(!self.elections.is_empty());
            self.elections.push(step.now);
            let rule = self.evidence.check_election(step, quorums);
            self.note(rule, None);
        }
        self.check_commits(step, commit, quorums);
        if after.snapshot != before.snapshot {
            let rule = self.evidence.check_snapshot(step, after.snapshot.index);
            self.note(rule, None);
        }
        if step.is_start {
            self.note(self.evidence.check_restart(step), None);
        }
        let rule = self.logs.check_rules(step);
        self.note(rule, None);
        if after.is_leader() {
            self.note(self.logs.check_leader(node, after), Some(Threat::Leader(node)));
        }
        // The lab does not know which voters each node has in its log.
        if self.stage < Stage::Membership
            && let Some((voters, rule)) = self.logs.find_threat(&host::reports(hosts))
        {
            self.note(rule, Some(Threat::Candidate(voters)));
        }
        self.tally.truncations += u64::from(self.logs.is_truncation(step));
        Ok(())
    }

    /// Checks the entries after `before` that the step was the first to commit.
    fn check_commits(&mut self, step: &Step<'_>, before: u64, quorums: &Quorums) {
        let rule = (before + 1..=self.logs.commit_index()).try_for_each(|index| {
            self.evidence.check_commit(step, index, self.logs.committed_term(index), quorums)
        });
        self.note(rule, None);
    }

    fn note(&mut self, rule: Check, threat: Option<Threat>) {
        self.broken_rules.extend(rule.err().map(|violation| (violation, threat)));
    }
}
