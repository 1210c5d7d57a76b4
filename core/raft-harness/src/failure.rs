//! Assigns blame. Every check panics, and the panic counts against Raft unless it is marked.

use std::any::Any;
use std::fmt;
use std::panic::{self, AssertUnwindSafe};

use quorate_seeds::SEEDS_VARIABLE;

/// The component that failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Culprit {
    /// The state machine or its command generator. Raft's invariants held until the failure.
    StateMachine,
    /// `quorate-raft` violated an invariant, or did not recover after the faults.
    Raft,
}

/// A seed that failed.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Failure {
    /// The seed, which replays the same commands and faults.
    pub seed: u64,
    /// The component that failed.
    pub culprit: Culprit,
    /// What went wrong.
    pub message: String,
}

/// The payload of a panic that counts against the state machine.
struct MachineFault(String);

impl Failure {
    pub(crate) fn catch<T>(seed: u64, run: impl FnOnce() -> T) -> Result<T, Self> {
        panic::catch_unwind(AssertUnwindSafe(run)).map_err(|panic| {
            match panic.downcast::<MachineFault>() {
                Ok(fault) => Self { seed, culprit: Culprit::StateMachine, message: fault.0 },
                Err(panic) => Self { seed, culprit: Culprit::Raft, message: text(&*panic).into() },
            }
        })
    }
}

/// Ends the run with a failure of the state machine.
pub(crate) fn blame_machine(message: String) -> ! {
    panic::resume_unwind(Box::new(MachineFault(message)))
}

/// Calls the user's code, so that a panic in it counts against the state machine.
pub(crate) fn call_user<T>(name: impl fmt::Display, call: impl FnOnce() -> T) -> T {
    panic::catch_unwind(AssertUnwindSafe(call)).unwrap_or_else(|panic| {
        if panic.is::<MachineFault>() {
            panic::resume_unwind(panic);
        }
        blame_machine(format!("{name} panicked: {}", text(&*panic)))
    })
}

fn text(panic: &(dyn Any + Send)) -> &str {
    let formatted = panic.downcast_ref::<String>().map(String::as_str);
    formatted.or_else(|| panic.downcast_ref().copied()).unwrap_or("no message")
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seed, culprit, message } = self;
        let culprit = match culprit {
            Culprit::StateMachine => "the state machine",
            Culprit::Raft => "Raft",
        };
        writeln!(f, "seed {seed}: {culprit} failed: {message}")?;
        write!(f, "To replay it and print its events, set {SEEDS_VARIABLE}={seed}.")
    }
}

impl std::error::Error for Failure {}
