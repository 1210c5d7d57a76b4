//! Runs independent passes over a history, sequentially or in parallel.
//!
//! ```text
//! sequential  [leases][keys]  [first half][second half]  [returns][invocations]  [errors][search]
//! parallel    [leases]        [first half]               [returns]      [errors][facts]
//!             [keys  ]        [second half]              [invocations]  [gaps]  [facts][replay]
//! ```
//!
//! The verdict and the reported violation are the same either way.

use super::super::Fault;

/// How to run two independent passes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Passes {
    /// One after the other, on the caller's thread.
    InTurn,
    /// In parallel, using one extra thread.
    AtOnce,
}

/// The number of operations at which a second thread pays off. The simulator's histories are far
/// smaller, which matters because a second thread would make its runs nondeterministic.
const PARALLEL_THRESHOLD: usize = 100_000;

impl Passes {
    /// Chooses the mode for a history of the given size.
    #[must_use]
    pub fn for_size(operations: usize) -> Self {
        if operations < PARALLEL_THRESHOLD { Self::InTurn } else { Self::AtOnce }
    }

    /// Runs two passes. If both fail, returns the error of the first.
    pub(super) fn try_join<A: Send, B>(
        self,
        one: impl FnOnce() -> Result<A, Box<Fault>> + Send,
        other: impl FnOnce() -> Result<B, Box<Fault>>,
    ) -> Result<(A, B), Box<Fault>> {
        match self {
            Self::InTurn => Ok((one()?, other()?)),
            Self::AtOnce => {
                let (one, other) = self.join(one, other);
                Ok((one?, other?))
            }
        }
    }

    /// Runs two infallible passes.
    pub(super) fn join<A: Send, B>(
        self,
        one: impl FnOnce() -> A + Send,
        other: impl FnOnce() -> B,
    ) -> (A, B) {
        match self {
            Self::InTurn => (one(), other()),
            Self::AtOnce => std::thread::scope(|scope| {
                let one = scope.spawn(one);
                let other = other();
                // Propagate a failed assertion with its original message.
                let one = one.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
                (one, other)
            }),
        }
    }
}
