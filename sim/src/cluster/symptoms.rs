//! Notes when a fault gets in a member's way. The run never depends on these notes.

use std::cell::RefCell;

use crate::plan::Actor;

/// What shows that a fault has taken effect on a member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Symptom {
    /// Its process runs.
    Runs,
    /// This actor has work.
    Works(Actor),
    /// It begins a file operation.
    UsesDisk,
    /// An fsync or a read fails.
    IoError,
    /// It finds no space for a file.
    NoSpace,
    /// A peer dials it.
    IsDialed,
    /// It sends something to this peer.
    SendsTo(usize),
}

/// The symptoms that the active faults wait for.
#[derive(Default)]
pub(crate) struct Symptoms(RefCell<Vec<Awaited>>);

struct Awaited {
    /// The fault's index in the plan.
    fault: usize,
    member: usize,
    symptom: Symptom,
    is_seen: bool,
}

impl Symptoms {
    pub(crate) fn wait_for(&self, fault: usize, member: usize, symptom: Symptom) {
        self.0.borrow_mut().push(Awaited { fault, member, symptom, is_seen: false });
    }

    pub(crate) fn note(&self, member: usize, symptom: Symptom) {
        for awaited in self.0.borrow_mut().iter_mut() {
            awaited.is_seen |= awaited.member == member && awaited.symptom == symptom;
        }
    }

    /// Forgets a fault, and returns whether any of its symptoms occurred.
    pub(crate) fn end(&self, fault: usize) -> bool {
        let mut awaited = self.0.borrow_mut();
        let is_seen = awaited.iter().any(|it| it.fault == fault && it.is_seen);
        awaited.retain(|it| it.fault != fault);
        is_seen
    }
}
