//! Black-box consistency checkers for client histories of an etcd-compatible store.
//!
//! # Histories
//!
//! A [`history`] records every request that clients made: when it was sent, when the response
//! arrived, and what it contained. It may come from a simulation, from a real cluster under fault
//! injection, or from any other store that implements the protocol. A request without a response
//! must be recorded as *indeterminate*, not as failed: it may take effect once, at any later time,
//! or never.
//!
//! A history also records *watches* with all their messages. A driver that can inspect the store
//! may add optional facts: when a lease expired, what a revision changed, and when the cluster was
//! healthy.
//!
//! # Linearizability
//!
//! The store must behave like a single machine that executes each request atomically, at some point
//! between its invocation and its response. The [`model`] is that machine. A history is
//! *linearizable* if some order of its operations is consistent with real time and makes the model
//! return every recorded response. No such order exists after a lost update, a stale read, or a
//! rejected write that took effect.
//!
//! # Choosing a checker
//!
//! * [`check`] checks linearizability, watches, leases and locks, and reports how much it checked.
//! * [`linearizable::check`] checks session guarantees (`revision`), and then runs the [guided
//!   checker](linearizable::guided). That derives the order from the revisions in the responses, and
//!   checks a million operations in about a second.
//! * [`linearizable::wgl`] is an independent cross-check. It searches for an order by backtracking,
//!   so it is slow, and gives up when many operations overlap.
//! * [`watch::check`] checks each watch guarantee.
//! * [`lease::check`] checks that leases expire neither early nor late, and that their keys are
//!   deleted.
//! * [`lock::check`] checks mutual exclusion, and that no write succeeds under a lost lock.
//! * [`revision::endpoints`] checks members that serve serializable reads, if the history records
//!   their restarts.
//!
//! A [`Verdict`] is linearizable (with counters), illegal (with the conflicting operations), or
//! unknown if the checker gave up. For any violation, [`explain`] finds the shortest failing prefix
//! of the history, and describes it in text and a timeline.
//!
//! ```
//! use quorate_checks::history::History;
//! use quorate_checks::linearizable::{Verdict, check};
//!
//! let text = r#"{"format":"quorate-history","version":2}
//! {"op":1,"client":1,"invoked":10,"returned":20,"request":{"put":{"key":"a","value":"x"}},"outcome":{"ok":{"put":{"revision":2}}}}
//! {"op":2,"client":2,"invoked":30,"returned":40,"request":{"range":{"key":"a"}},"outcome":{"ok":{"range":{"revision":1,"count":0}}}}
//! "#;
//! let history = History::read(text.as_bytes()).expect("a history");
//! let Verdict::Illegal(fault) = check(&history) else { panic!("2 must see what 1 put") };
//! assert_eq!(
//!     fault.to_string(),
//!     "operation 2 (range \"a\", 30 to 40 us, revision 1) was invoked after operation 1 \
//!      (put \"a\", 10 to 20 us, revision 2) had returned, but read an older \
//!      revision",
//! );
//! ```
//!
//! Histories cannot represent authentication or membership requests.

#![forbid(unsafe_code)]

pub mod explain;
pub mod history;
pub mod lease;
pub mod linearizable;
pub mod lock;
pub mod model;
pub mod revision;
mod suffix_min;
pub mod watch;

use explain::Violation;
use history::History;
use lease::Bounds;
use linearizable::Verdict;

/// The results of the checkers for a history in which they found no violation.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Report {
    /// The linearizability verdict: linearizable or unknown.
    pub order: Verdict,
    /// Statistics of the watch checker.
    pub watches: watch::Counters,
    /// Statistics of the lease checker.
    pub leases: lease::Counters,
    /// Statistics of the lock checker.
    pub locks: lock::Counters,
}

impl std::fmt::Display for Report {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}\n{}\n{}", self.order, self.watches, self.leases)?;
        if self.locks.locks > 0 {
            write!(f, "\n{}", self.locks)?;
        }
        Ok(())
    }
}

/// Checks linearizability, watches, leases and locks.
///
/// # Errors
/// Returns the first violation found.
pub fn check(history: &History, bounds: Bounds) -> Result<Report, Violation> {
    let order = match linearizable::check(history) {
        Verdict::Illegal(fault) => return Err(Violation::Order(fault)),
        order @ (Verdict::Linearizable(_) | Verdict::Unknown(_)) => order,
    };
    let watches = watch::check(history).map_err(Violation::Watch)?;
    let leases = lease::check(history, bounds).map_err(|fault| Violation::Lease(fault, bounds))?;
    let locks = lock::check(history).map_err(Violation::Lock)?;
    Ok(Report { order, watches, leases, locks })
}
