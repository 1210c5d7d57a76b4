//! Explains a violation with the shortest failing prefix of the history, the two facts that
//! contradict each other, and a timeline with a column per client.
//!
//! ```text
//! It cannot be: a read returned stale data.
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
use crate::linearizable::{Rejection, Verdict};
use crate::{lock, watch};

mod facts;
mod phrases;
mod prefix;
mod rows;
mod table;

use facts::Facts;
use rows::Topic;
use table::Table;

/// A violation found by the linearizability, watch or lease checker.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Finding {
    /// No order of the operations is consistent with the responses.
    Order(Box<Rejection>),
    /// A watch broke a guarantee.
    Watch(Box<watch::Fault>),
    /// A lease violated a rule, checked with these timing bounds.
    Lease(Box<lease::Fault>, Bounds),
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Order(rejection) => rejection.fmt(f),
            Self::Watch(fault) => fault.fmt(f),
            Self::Lease(fault, _) => fault.fmt(f),
        }
    }
}

impl std::error::Error for Finding {}

/// A violation found by any checker. [`Finding`] is exhaustive, so it cannot gain variants.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum AnyFinding {
    /// A linearizability, watch or lease violation.
    Finding(Finding),
    /// A lock violation.
    Lock(Box<lock::Fault>),
}

impl fmt::Display for AnyFinding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Finding(finding) => finding.fmt(f),
            Self::Lock(fault) => fault.fmt(f),
        }
    }
}

impl std::error::Error for AnyFinding {}

impl From<Finding> for AnyFinding {
    fn from(finding: Finding) -> Self {
        Self::Finding(finding)
    }
}

/// A violation with its context. `Display` prints a multi-line report.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Explanation<F = Finding> {
    /// The violation as it appears in the shortest failing prefix.
    pub finding: F,
    /// The time at which the prefix ends.
    pub until: Micros,
    /// The number of operations and watches in the prefix, and in the whole history.
    pub kept: (usize, usize),
    facts: Facts,
    table: Table,
}

/// Explains a violation that was found in `history`.
#[must_use]
pub fn explain(history: &History, finding: &Finding) -> Explanation {
    let (prefix, until, finding) = prefix::shortest(history, finding, recheck);
    let facts = facts::of_finding(&prefix, &finding);
    let table = rows::table(&prefix, Topic::of(&prefix, &finding));
    Explanation { finding, until, kept: (size(&prefix), size(history)), facts, table }
}

/// Like [`explain`], but accepts a violation from any checker.
#[must_use]
pub fn explain_any(history: &History, finding: &AnyFinding) -> Explanation<AnyFinding> {
    match finding {
        AnyFinding::Finding(finding) => {
            let Explanation { finding, until, kept, facts, table } = explain(history, finding);
            Explanation { finding: finding.into(), until, kept, facts, table }
        }
        AnyFinding::Lock(fault) => {
            let (prefix, until, fault) =
                prefix::shortest(history, fault, |history, _| lock::check(history).err());
            let facts = facts::of_lock_fault(&prefix, &fault);
            let table = rows::table(&prefix, Topic::of_lock(&fault));
            let kept = (size(&prefix), size(history));
            Explanation { finding: AnyFinding::Lock(fault), until, kept, facts, table }
        }
    }
}

fn size(history: &History) -> usize {
    history.operations().len() + history.watches().len()
}

/// Runs the checker that produced `finding` on another history.
fn recheck(history: &History, finding: &Finding) -> Option<Finding> {
    match finding {
        Finding::Order(_) => match crate::judge(history) {
            Verdict::Illegal(rejection) => Some(Finding::Order(rejection)),
            Verdict::Linearizable(_) | Verdict::Unknown(_) => None,
        },
        Finding::Watch(_) => watch::check(history).err().map(Finding::Watch),
        Finding::Lease(_, bounds) => {
            let fault = lease::check(history, *bounds).err();
            fault.map(|fault| Finding::Lease(fault, *bounds))
        }
    }
}

impl<F> fmt::Display for Explanation<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (kept, total) = self.kept;
        // Programs written against 0.1.0 match this prefix (tests/released).
        writeln!(f, "It cannot be: {}.", self.facts.title)?;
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
