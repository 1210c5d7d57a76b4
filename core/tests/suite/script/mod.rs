//! The interpreter for golden traces, which runs a file's commands and regenerates its output.
//!
//! ```text
//! # A block of comments.                               copied
//!
//! cluster n1 n2 n3   # Commands.                       copied and run
//! campaign n1
//! ----                                                 separator
//! n1: send n1 -> n2 @2 PreVote last=1@1       output up to a blank line: regenerated
//! ```
//! `traces/README.md` explains the commands. Network and cluster commands are in `cluster.rs`,
//! member commands in `node.rs` and `snapshots.rs`, and watch commands in `watch.rs`.

mod cluster;
mod disk;
mod node;
mod snapshots;
mod watch;

use std::any::Any;
use std::cell::Cell;
use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::str::FromStr;

use bytes::Bytes;
use quorate_core::types::NodeId;

use cluster::Cluster;

const SEPARATOR: &str = "----";
/// Node IDs print in hex, and "a1" appears nowhere else in a line, so it can be replaced with "n1".
const FIRST_NODE: u64 = 0xa0;

/// Runs a trace. Returns the regenerated file, or the failing line number and the error.
pub(crate) fn replay(text: &str) -> Result<String, (usize, String)> {
    let line_number = Cell::new(0);
    let outcome = catch_unwind(AssertUnwindSafe(|| transcribe(text, &line_number)));
    let outcome =
        outcome.unwrap_or_else(|panic| Err(format!("the core panics: {}", panic_message(&*panic))));
    outcome.map_err(|error| (line_number.get(), error))
}

fn transcribe(text: &str, line_number: &Cell<usize>) -> Result<String, String> {
    let mut cluster = Cluster::default();
    let mut transcript = String::new();
    let mut lines = text.lines().zip(1..).peekable();
    while lines.peek().is_some() {
        let mut has_commands = false;
        for (line, number) in lines.by_ref().take_while(|(line, _)| !["", SEPARATOR].contains(line))
        {
            line_number.set(number);
            transcript += &format!("{line}\n");
            let command = line.split('#').next().unwrap_or_default().trim();
            if !command.is_empty() {
                has_commands = true;
                cluster.run(command)?;
            }
        }
        if has_commands {
            transcript += &format!("{SEPARATOR}\n{}\n", cluster.report());
            // Skip the old output.
            lines.by_ref().take_while(|(line, _)| !line.is_empty()).for_each(drop);
        }
        transcript += "\n";
    }
    Ok(transcript.trim_end().to_string() + "\n")
}

fn panic_message(panic: &(dyn Any + Send)) -> &str {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("without a word")
}

fn with_names(line: &str) -> String {
    let name =
        |line: String, n| line.replace(&NodeId(FIRST_NODE + n).to_string(), &format!("n{n}"));
    (1..10).fold(line.to_string(), name)
}

fn number<T: FromStr>(word: &str) -> Result<T, String> {
    word.parse().map_err(|_| format!("{word:?} is no such number"))
}

/// The unparsed words of a command.
#[derive(Clone)]
struct Words<'a>(VecDeque<&'a str>);

impl<'a> Words<'a> {
    fn of(command: &'a str) -> Self {
        Self(command.split_whitespace().collect())
    }

    fn next(&mut self) -> Result<&'a str, String> {
        self.0.pop_front().ok_or("a word is missing".to_string())
    }

    /// Consumes the next word if it names a node.
    fn node(&mut self) -> Option<NodeId> {
        let n: u64 = self.0.front()?.strip_prefix('n')?.parse().ok()?;
        let word = self.0.pop_front_if(|_| (1..10).contains(&n));
        word.map(|_| NodeId(FIRST_NODE + n))
    }

    fn nodes(&mut self) -> Vec<NodeId> {
        std::iter::from_fn(|| self.node()).collect()
    }

    /// Parses the next word as a number, or returns `default` if there is none.
    fn count(&mut self, default: usize) -> Result<usize, String> {
        self.next().map_or(Ok(default), number)
    }

    /// Parses `name=value`, and returns the value.
    fn option(&mut self, name: &str) -> Result<&'a str, String> {
        let value = self.next()?.strip_prefix(name).and_then(|word| word.strip_prefix('='));
        value.ok_or(format!("{name}=.. is missing"))
    }

    /// Parses a key or value. `x*9` stands for nine `x` bytes.
    fn bytes(&mut self) -> Result<Bytes, String> {
        let word = self.next()?;
        match word.strip_prefix("x*") {
            Some(times) => Ok(vec![b'x'; number(times)?].into()),
            None => Ok(Bytes::copy_from_slice(word.as_bytes())),
        }
    }

    fn end(&self) -> Result<(), String> {
        self.0.front().map_or(Ok(()), |word| Err(format!("what is {word:?} for?")))
    }
}
