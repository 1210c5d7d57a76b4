//! A rejected history, told so that a newcomer can follow: the shortest beginning of it that cannot
//! be, the two facts that exclude each other, and who did and saw what, in columns.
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
//! A history that is illegal stays so, whatever comes after. So its shortest failing beginning is
//! found by bisection: cut it at a moment, take what was not answered by then as unknown, and ask
//! the judge again.
//!
//! Not here: finding that something is wrong at all (`linearizable/`, `watch/`, `lease/`).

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

/// What a judge found wrong.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Finding {
    /// No order explains the answers.
    Order(Box<Rejection>),
    /// A watch broke a guarantee.
    Watch(Box<watch::Fault>),
    /// A lease broke a rule of time, which were held with these bounds.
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

/// What any judge found wrong. Programs may match [`Finding`] to its end, so what newer judges find
/// is here.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum AnyFinding {
    /// With the order of requests, a watch or a lease.
    Finding(Finding),
    /// With a lock.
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

/// A finding with all that is needed to follow it. Its `Display` is a page to read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Explanation<F = Finding> {
    /// The contradiction, as the shortest illegal beginning of the history shows it.
    pub finding: F,
    /// Where that beginning ends.
    pub until: Micros,
    /// How many operations and watches that beginning has, and how many the whole history.
    pub kept: (usize, usize),
    facts: Facts,
    table: Table,
}

/// Explains what a judge found wrong with a history.
#[must_use]
pub fn explain(history: &History, finding: &Finding) -> Explanation {
    let (prefix, until, finding) = prefix::shortest(history, finding, again);
    let facts = facts::of(&prefix, &finding);
    let table = rows::table(&prefix, Topic::of(&prefix, &finding));
    Explanation { finding, until, kept: (size(&prefix), size(history)), facts, table }
}

/// As [`explain`], for what any judge found.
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

/// What the same judge finds wrong with another history.
fn again(history: &History, finding: &Finding) -> Option<Finding> {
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
        let (kept, of) = self.kept;
        // Programs written against 0.1.0 match this prefix (tests/released).
        writeln!(f, "It cannot be: {}.", self.facts.title)?;
        writeln!(f)?;
        for (mark, fact) in ["A", "B"].iter().zip(&self.facts.facts) {
            writeln!(f, "  ({mark}) {fact}.")?;
        }
        writeln!(f, "  {}.", self.facts.why)?;
        writeln!(f)?;
        writeln!(
            f,
            "Shortest failing prefix of the history: up to {} us, {kept} of {of} operations and \
             watches.",
            self.until.0,
        )?;
        writeln!(f)?;
        write!(f, "{}", self.table)
    }
}
