//! Checks the user's state machine.
//!
//! Each replica has a *reference*: a second instance that applies every command since the first,
//! and never takes or restores a snapshot. The two must be equal after every call, and all replicas
//! must give the same response to each command.

use std::cell::RefCell;
use std::fmt::{self, Debug};

use quorate_raft::StateMachine;

use crate::Testable;
use crate::failure::{blame_machine, call_user};

/// Longer states and commands are truncated in a failure.
const MAX_SHOWN: usize = 1000;
const NONDETERMINISTIC: &str = "apply is not deterministic";

/// What the replicas of one run share.
pub(crate) struct Model<'a, S: Testable> {
    new: &'a dyn Fn() -> S,
    /// The commands in log order, each with its first response.
    history: RefCell<Vec<(Vec<u8>, S::Response)>>,
}

/// A replica. Its snapshots begin with the number of commands that they include.
pub(crate) struct Checked<'a, S: Testable> {
    model: &'a Model<'a, S>,
    machine: S,
    reference: S,
    commands: usize,
    is_restored: bool,
}

impl<'a, S: Testable> Model<'a, S> {
    pub(crate) fn new(new: &'a dyn Fn() -> S) -> Self {
        Self { new, history: RefCell::default() }
    }

    pub(crate) fn replica(&'a self) -> Checked<'a, S> {
        call_user("the constructor", || {
            let (machine, reference) = ((self.new)(), (self.new)());
            expect_equal(&reference, &machine, "the initial state is not deterministic");
            Checked { model: self, machine, reference, commands: 0, is_restored: false }
        })
    }

    fn restored(&self, snapshot: &[u8]) -> S {
        let mut machine = (self.new)();
        call_user("restore", || machine.restore(snapshot));
        machine
    }
}

impl<S: Testable> Checked<'_, S> {
    /// Compares two replicas that have applied the whole log.
    pub(crate) fn expect_same(&self, other: &Self) {
        assert_eq!(self.commands, other.commands, "two nodes applied different commands");
        let problem = format_args!("{NONDETERMINISTIC}: the final states differ");
        call_user("eq", || expect_equal(&self.machine, &other.machine, problem));
    }
}

impl<S: Testable> StateMachine for Checked<'_, S> {
    type Response = ();

    fn apply(&mut self, command: &[u8]) {
        let (position, mut history) = (self.commands, self.model.history.borrow_mut());
        self.commands += 1;
        let shown = command[..command.len().min(MAX_SHOWN)].escape_ascii();
        let name = format_args!("command {} (\"{shown}\")", position + 1);
        let or = if self.is_restored { ", or uses state that the snapshot omits" } else { "" };
        call_user(format_args!("apply of {name}"), || {
            let (response, expected) = (self.machine.apply(command), self.reference.apply(command));
            if position == history.len() {
                history.push((command.to_vec(), expected));
            }
            let problem = format_args!("{NONDETERMINISTIC}{or}: the responses to {name} differ");
            expect_equal(&history[position].1, &response, problem);
            let problem = format_args!("{NONDETERMINISTIC}{or}: the states after {name} differ");
            expect_equal(&self.reference, &self.machine, problem);
        });
    }

    fn snapshot(&self) -> Vec<u8> {
        call_user("snapshot", || {
            let snapshot = self.machine.snapshot();
            let problem = "the snapshot is incomplete: restoring it gives a different state";
            expect_equal(&self.reference, &self.model.restored(&snapshot), problem);
            [&(self.commands as u64).to_be_bytes()[..], &snapshot].concat()
        })
    }

    fn restore(&mut self, snapshot: &[u8]) {
        let (header, snapshot) = snapshot.split_first_chunk().expect("a snapshot has a header");
        let commands = u64::from_be_bytes(*header) as usize;
        assert!(commands >= self.commands, "a snapshot reverts applied commands");
        for (command, _) in &self.model.history.borrow()[self.commands..commands] {
            call_user("apply", || self.reference.apply(command));
        }
        (self.commands, self.is_restored) = (commands, true);
        call_user("restore", || {
            // The snapshot was checked when it was taken, so only the replay can have differed.
            let problem =
                format_args!("{NONDETERMINISTIC}: a replay of {commands} commands differs");
            expect_equal(&self.model.restored(snapshot), &self.reference, problem);
            self.machine.restore(snapshot);
            expect_equal(
                &self.reference,
                &self.machine,
                "restore keeps part of the previous state",
            );
        });
    }
}

fn expect_equal<T: PartialEq + Debug>(expected: &T, actual: &T, problem: impl fmt::Display) {
    if expected == actual {
        return;
    }
    let texts = [format!("{expected:?}"), format!("{actual:?}")];
    let common = texts[0].chars().zip(texts[1].chars()).take_while(|(a, b)| a == b).count();
    let start = common.saturating_sub(MAX_SHOWN / 2);
    let [expected, actual] = texts.map(|text| {
        let mut rest = text.chars().skip(start);
        let shown: String = rest.by_ref().take(MAX_SHOWN).collect();
        [if start > 0 { "..." } else { "" }, &shown, rest.next().map_or("", |_| "...")].concat()
    });
    blame_machine(format!("{problem}\n  expected: {expected}\n    actual: {actual}"));
}
