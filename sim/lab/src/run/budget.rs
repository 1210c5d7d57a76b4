//! Bounds the steps of a run, and the memory that the lab needs for it.

use crate::checks::{Check, Property};
use crate::plan::Pace;
use crate::protocol::{Actions, Change, Millis, Outputs, Report};

/// A correct Raft needs about a hundredth of each. The first is for the usual pace.
const MAX_STEPS: u64 = 300_000;
const MAX_BYTES: usize = 256 << 20;
/// What the lab needs to keep an output, or an entry of a reported log, beside its text.
const OUTPUT_BYTES: usize = 250;
const ENTRY_BYTES: usize = 100;

#[derive(Debug)]
pub(crate) struct Budget {
    max_steps: u64,
    steps: u64,
    bytes: usize,
}

impl Budget {
    pub(crate) fn new(pace: Pace) -> Self {
        Self { max_steps: pace.scale(MAX_STEPS), steps: 0, bytes: 0 }
    }

    /// Counts text that the lab keeps.
    pub(crate) fn keep(&mut self, text: &str) {
        self.bytes += OUTPUT_BYTES + text.len();
    }

    pub(crate) fn add_step(&mut self, before: &Report, outputs: &Outputs) {
        self.steps += 1;
        self.bytes += OUTPUT_BYTES / 2;
        outputs.parts.iter().for_each(|actions| self.add_actions(actions));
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
