//! The text of `expect` lines.

use std::fmt;

use super::{Read, Words};
use crate::base::counters::Counter;
use crate::base::violation::Invariant;
use crate::plan::{Broken, Expect};

impl Expect {
    /// Reads what follows the word `expect`.
    pub(super) fn read(&mut self, words: &mut Words<'_>) -> Read<()> {
        if words.expect_one_of(&["at", "bug"])? == 0 {
            words.expect("least")?;
            let min = words.number()?;
            let what = named(Counter::ALL, |counter| counter.name(), &words.rest())?;
            self.at_least.push((what, min));
            return Ok(());
        }
        let bug = words.word()?.parse()?;
        words.expect("to")?;
        words.expect("break")?;
        let invariant = named(Invariant::ALL, Invariant::name, &words.rest())?;
        self.broken = Some(Broken { bug, invariant });
        Ok(())
    }
}

impl fmt::Display for Expect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (what, min) in &self.at_least {
            writeln!(f, "expect at least {min} {}", what.name())?;
        }
        if let Some(Broken { bug, invariant }) = self.broken {
            writeln!(f, "expect bug {bug} to break {invariant}")?;
        }
        Ok(())
    }
}

fn named<T: Copy>(all: &[T], name: impl Fn(T) -> &'static str, text: &str) -> Read<T> {
    let found = all.iter().copied().find(|each| name(*each) == text);
    found.ok_or_else(|| format!("unknown name \"{text}\""))
}
