//! The checks of Raft's rules that a run can skip, to show the damage that breaking them does.

use std::fmt;
use std::str::FromStr;

use super::domain::Domain;
use crate::base::violation::Invariant;

const COMMIT_RULE: &str = "commit-rule";
const LEADER_COMPLETENESS: &str = "leader-completeness";

/// The checks that a run skips. Its text is `none`, or a list such as `commit-rule,leader-completeness`.
#[derive(Clone, Copy, Eq, Debug, Default)]
pub struct Ignored {
    commit_rule: bool,
    leader_completeness: bool,
    /// Whether this has replaced a plan's `ignore` line, so that a replay needs even `IGNORE=none`.
    replaces_line: bool,
}

impl PartialEq for Ignored {
    fn eq(&self, other: &Self) -> bool {
        self.commit_rule == other.commit_rule
            && self.leader_completeness == other.leader_completeness
    }
}

impl Ignored {
    pub(crate) const NONE: Self =
        Self { commit_rule: false, leader_completeness: false, replaces_line: false };

    /// Applies the value of `--ignore`, if there is one.
    pub fn replace(&mut self, flag: Option<Self>) {
        if let Some(flag) = flag {
            *self = Self { replaces_line: !self.is_empty(), ..flag };
        }
    }

    pub(crate) fn contains(self, invariant: Invariant) -> bool {
        (self.commit_rule && invariant == Invariant::CommitRule)
            || (self.leader_completeness && invariant == Invariant::LeaderCompleteness)
    }

    /// Whether every check applies.
    #[must_use]
    pub fn is_empty(self) -> bool {
        self == Self::NONE
    }

    /// Returns the `IGNORE=` argument for make with a leading space, or an empty string.
    #[must_use]
    pub fn variable(self) -> String {
        if self.is_empty() && !self.replaces_line {
            String::new()
        } else {
            format!(" IGNORE={self}")
        }
    }
}

impl fmt::Display for Ignored {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.commit_rule, self.leader_completeness) {
            (false, false) => f.write_str("none"),
            (true, false) => f.write_str(COMMIT_RULE),
            (false, true) => f.write_str(LEADER_COMPLETENESS),
            (true, true) => write!(f, "{COMMIT_RULE},{LEADER_COMPLETENESS}"),
        }
    }
}

impl FromStr for Ignored {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Checks.parse(text)
    }
}

/// The values of the setting.
pub(crate) struct Checks;

impl Domain for Checks {
    type Value = Ignored;

    fn find(&self, list: &str) -> Option<Ignored> {
        list.split(',').try_fold(Ignored::NONE, |ignored, name| match name.trim() {
            COMMIT_RULE => Some(Ignored { commit_rule: true, ..ignored }),
            LEADER_COMPLETENESS => Some(Ignored { leader_completeness: true, ..ignored }),
            "none" => Some(ignored),
            _ => None,
        })
    }

    fn print(&self, value: Ignored) -> String {
        value.to_string()
    }

    fn describe(&self) -> String {
        format!("none, {COMMIT_RULE}, {LEADER_COMPLETENESS}, or both with a comma")
    }
}
