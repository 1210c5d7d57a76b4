//! Explains a violation with the shortest failing prefix of the history, the two facts that
//! contradict each other, and a timeline with a column per client.
//!
//! ```text
//! Violation: a read returned stale data.
//!
//!   (A) client 1 sent at 10 us: put "a" = "x"; response at 20 us: wrote revision 2 [operation 1].
//!   (B) client 2 sent at 30 us: get "a"; response at 40 us: nothing, at revision 1 [operation 2].
//!   Revisions never decrease, and (A) completed before (B) started ...
//!
//!   time us | client 1               | client 2
//! A      10 | 1: put "a" = "x"
//! A      20 | '- 1: wrote revision 2
//! B      30 |                        | 2: get "a"
//! B      40 |                        | '- 2: nothing, at revision 1
//! ```
//!
//! Extending an illegal history never makes it legal, so bisection finds the shortest failing
//! prefix: truncate the history, treat pending operations as indeterminate, and run the checker
//! again.

use std::fmt;

use crate::history::{History, Micros};
use crate::lease::{self, Bounds};
use crate::linearizable;
use crate::watch::Evidence;
use crate::{lock, watch};

mod facts;
mod page;
mod phrases;
mod prefix;
mod rows;
mod table;

use facts::Facts;
pub use page::page;
pub use phrases::format_outcome;
use quorate_timeline::Subject;
use rows::Topic;
use table::Table;

/// A violation found by one of the checkers.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Violation {
    /// No order of the operations is consistent with the responses.
    Order(Box<linearizable::Fault>),
    /// A watch broke a guarantee.
    Watch(Box<watch::Fault>),
    /// A lease violated a rule, checked with these timing bounds.
    Lease(Box<lease::Fault>, Bounds),
    /// A lock violated a rule.
    Lock(Box<lock::Fault>),
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Order(fault) => fault.fmt(f),
            Self::Watch(fault) => fault.fmt(f),
            Self::Lease(fault, _) => fault.fmt(f),
            Self::Lock(fault) => fault.fmt(f),
        }
    }
}

impl std::error::Error for Violation {}

/// A violation with its context. `Display` prints a multi-line report.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Explanation {
    /// The violation as it appears in the shortest failing prefix.
    pub violation: Violation,
    /// The time at which the prefix ends.
    pub until: Micros,
    /// The number of operations and watches in the prefix, and in the whole history.
    pub kept: (usize, usize),
    /// The operations, watches, leases and revisions of the two facts.
    pub subjects: Vec<Subject>,
    facts: Facts,
    table: Table,
}

/// Explains a violation that was found in `history`.
#[must_use]
pub fn explain(history: &History, violation: &Violation) -> Explanation {
    let (prefix, until, violation) = prefix::shortest(history, violation);
    let facts = facts::of_violation(&prefix, &violation);
    let topic = Topic::of(&prefix, &violation);
    let mut subjects = topic.subjects();
    if let Violation::Watch(fault) = &violation
        && let Evidence::Log(revision) = fault.evidence
    {
        subjects.push(Subject::Revision(revision.0));
    }
    let (kept, table) = ((size(&prefix), size(history)), rows::table(&prefix, topic));
    Explanation { violation, until, kept, subjects, facts, table }
}

impl Explanation {
    /// Returns the anomaly, the two facts and why they contradict each other, one to a line.
    #[must_use]
    pub fn conflict(&self) -> String {
        let mut text = format!("{}.\n", self.facts.title);
        for (mark, fact) in ["A", "B"].iter().zip(&self.facts.facts) {
            text += &format!("({mark}) {fact}.\n");
        }
        text + &self.facts.reason + "."
    }
}

fn size(history: &History) -> usize {
    history.operations().len() + history.watches().len()
}

impl fmt::Display for Explanation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (kept, total) = self.kept;
        writeln!(f, "Violation: {}.", self.facts.title)?;
        writeln!(f)?;
        for (mark, fact) in ["A", "B"].iter().zip(&self.facts.facts) {
            writeln!(f, "  ({mark}) {fact}.")?;
        }
        writeln!(f, "  {}.", self.facts.reason)?;
        writeln!(f)?;
        writeln!(
            f,
            "Shortest failing prefix of the history: up to {} us, {kept} of {total} operations and \
             watches.",
            self.until.0,
        )?;
        writeln!(f)?;
        write!(f, "{}", self.table)
    }
}
