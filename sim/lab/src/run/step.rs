//! One step of one node: its input, and the outputs that have not taken effect yet.

use crate::checks::logs::Step;
use crate::checks::{Property, Violation};
use crate::process::StepError;
use crate::protocol::{Input, Millis, NodeId, Operation, Outputs, Report, Role, excerpt};
use crate::watchdog::Exceeded;

/// A step ends at once, unless it has blocking writes.
#[derive(Debug)]
pub(crate) struct UnfinishedStep {
    pub input: Input,
    pub before: Report,
    pub outputs: Outputs,
    /// Whether an earlier write of the node was still unconfirmed when it began.
    pub had_unconfirmed: bool,
    /// Whether its next part follows the confirmation of a write.
    pub follows_write: bool,
    /// Whether it has committed an entry first, in any of its parts.
    pub has_committed: bool,
}

impl UnfinishedStep {
    pub(crate) fn view(&self, node: NodeId, now: Millis) -> Step<'_> {
        let is_start = matches!(self.input, Input::Start { .. });
        Step { node, now, is_start, before: &self.before, after: &self.outputs.report }
    }

    pub(crate) fn has_become(&self, role: Role) -> bool {
        self.outputs.report.has_become(role, &self.before)
    }

    /// A follower that has just learned of a term has usually voted in it.
    pub(crate) fn may_have_voted(&self) -> bool {
        matches!(self.input, Input::Message(_))
            && self.has_become(Role::Follower)
            && self.outputs.report.term > self.before.term
    }

    pub(crate) fn is_membership_change(&self) -> bool {
        let Input::Request { operation, .. } = self.input else { return false };
        matches!(operation, Operation::Add(_) | Operation::Remove(_))
    }
}

/// Describes why a node could not finish the step for the input `line`.
pub(crate) fn violation(node: NodeId, error: &StepError, line: &str) -> Violation {
    let fails = |what: String| format!("n{node} {what}\nIts input: {}", excerpt(line, 2000));
    match error {
        StepError::Exited(Some(status)) => {
            Property::Crash.violation(fails(format!("exited ({status})")))
        }
        StepError::Exited(None) => Property::Crash.violation(fails("closed its stdout".to_owned())),
        StepError::Exceeded(limit @ (Exceeded::RunTime(_) | Exceeded::Memory(_))) => {
            Property::Resources.violation(format!("n{node} {limit}"))
        }
        StepError::Exceeded(limit) => Property::Hang.violation(fails(limit.to_string())),
        StepError::Flood(pipe) => {
            Property::Hang.violation(fails(format!("wrote more than 4 MiB to {pipe} in one step")))
        }
        StepError::Invalid { line, reason } => Property::Protocol
            .violation(fails(format!("wrote an invalid line: {reason}\nThe line:  {line}"))),
        StepError::Abort(abort) => unreachable!("{abort:?} is no verdict"),
    }
}
