//! Bounds the steps of a run, and the memory that the lab needs for it.

use std::collections::BTreeSet;

use crate::checks::{Check, Property};
use crate::plan::Pace;
use crate::protocol::{Actions, Change, Millis, Outputs, Report};

/// A correct Raft needs about a hundredth of each. The first is for the usual pace.
const MAX_STEPS: u64 = 300_000;
const MAX_BYTES: usize = 256 << 20;
/// What the lab needs to keep an output, or an entry of a reported log, beside its text.
const OUTPUT_BYTES: usize = 250;
const ENTRY_BYTES: usize = 100;
/// The same for each name of a timer, which every node may use.
const TIMER_BYTES: usize = 2000;

#[derive(Debug)]
pub(crate) struct Budget {
    max_steps: u64,
    steps: u64,
    bytes: usize,
    timers: BTreeSet<String>,
}

impl Budget {
    pub(crate) fn new(pace: Pace) -> Self {
        Self { max_steps: pace.scale(MAX_STEPS), steps: 0, bytes: 0, timers: BTreeSet::new() }
    }

    /// Counts text that the lab keeps.
    pub(crate) fn keep(&mut self, text: &str) {
        self.bytes += OUTPUT_BYTES + text.len();
    }

    pub(crate) fn add_step(&mut self, before: &Report, outputs: &Outputs) {
        self.steps += 1;
        self.bytes += OUTPUT_BYTES / 2;
        outputs.parts.iter().for_each(|actions| self.add_actions(actions));
        for name in outputs.timers.keys() {
            if !self.timers.contains(name) {
                self.timers.insert(name.clone());
                self.bytes += TIMER_BYTES;
            }
        }
        if !outputs.report.has_same_log(before) {
            let entries = outputs.report.log.iter();
            self.bytes += entries.map(|it| ENTRY_BYTES + it.command.as_str().len()).sum::<usize>();
        }
    }

    fn add_actions(&mut self, actions: &Actions) {
        for send in &actions.sends {
            self.keep(send.body.as_str());
            self.bytes += send.label.as_ref().map_or(0, |label| label.len());
        }
        for write in &actions.writes {
            self.bytes += OUTPUT_BYTES;
            for (key, value) in &write.values {
                self.bytes += ENTRY_BYTES + key.len() + value.as_str().len();
            }
        }
        for change in &actions.changes {
            match change {
                Change::Apply { command, .. } => self.keep(command.as_str()),
                Change::Restore { .. } => self.bytes += OUTPUT_BYTES,
            }
        }
        self.bytes += OUTPUT_BYTES * actions.replies.len();
    }

    pub(crate) fn check(&self, messages: u64, now: Millis) -> Check {
        if self.steps.max(messages) > self.max_steps {
            let steps = self.steps;
            Property::MessageBudget.fails(format!(
                "the nodes have sent {messages} messages and taken {steps} steps in {now} ms"
            ))
        } else if self.bytes > MAX_BYTES {
            Property::Resources.fails(format!(
                "the nodes' messages, writes, timers and reported logs exceed 256 MiB after {now} ms"
            ))
        } else {
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_timers_and_empty_writes_use_up_the_budget() {
        let timer = |n: usize| format!(r#"{{"type":"timer","name":"{n}","min":1}}"#);
        let write = |_| r#"{"type":"write","id":1,"values":{}}"#.to_owned();
        for (line, count, steps) in
            [(timer as fn(usize) -> String, 140_000, 1), (write, 1000, 1100)]
        {
            let (mut budget, before) = (Budget::new(Pace::USUAL), Report::default());
            let mut outputs = Outputs::new(before.clone(), false);
            (0..count).for_each(|n| assert_eq!(outputs.add(&line(n)), Ok(false)));
            (0..steps).for_each(|_| budget.add_step(&before, &outputs));
            assert_eq!(budget.check(0, 0).unwrap_err().property, Property::Resources);
        }
    }
}
