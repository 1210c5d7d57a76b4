//! Version 1 of the protocol in `docs/lab/protocol.md`. It is a released format.

mod input;
mod output;
mod report;

use std::rc::Rc;

use serde::{Deserialize, Deserializer};
use serde_json::Value;
use serde_json::value::RawValue;

pub(crate) use self::input::{Input, Message, Moment, Operation, Stamp};
pub(crate) use self::output::{Actions, Change, Outputs, Reply, Send, Timer, Write};
pub(crate) use self::report::{Entry, Position, Report, Role};

pub(crate) type NodeId = u8;
/// A time, or a duration, in simulated milliseconds.
pub(crate) type Millis = u64;

pub(crate) const MAX_NODES: NodeId = 9;
/// The applied entries that a log may hold, from stage 4 on.
pub(crate) const LOG_LIMIT: u64 = 10;

/// What a library's adapter may ask of the lab. All of it is off by default.
#[derive(Clone, Copy, Debug, Default, clap::Args)]
#[command(next_help_heading = "Options for libraries")]
pub(crate) struct Options {
    /// Connect the nodes like TCP: messages arrive once and in order, until the connection breaks
    #[arg(long)]
    pub ordered_links: bool,
    /// Let a write block its node: later outputs wait until it is durable, and so do inputs
    #[arg(long)]
    pub blocking_writes: bool,
    /// Let a node exit with status 0 once its removal has been requested
    #[arg(long)]
    pub exit_after_removal: bool,
}

/// A JSON value that the student has designed. The lab mostly passes it on without parsing it.
#[derive(Clone, Debug)]
pub(crate) struct Json(Rc<str>);

impl Options {
    /// Returns the flags of those that are on.
    pub(crate) fn flags(self) -> Vec<&'static str> {
        let all = [
            (self.ordered_links, "--ordered-links"),
            (self.blocking_writes, "--blocking-writes"),
            (self.exit_after_removal, "--exit-after-removal"),
        ];
        all.into_iter().filter(|(is_on, _)| *is_on).map(|(_, flag)| flag).collect()
    }
}

impl Json {
    pub(crate) fn new(text: &str) -> Self {
        Self(text.into())
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns `null` for a value that is nested too deeply to parse.
    pub(crate) fn value(&self) -> Value {
        serde_json::from_str(&self.0).unwrap_or_default()
    }
}

impl Default for Json {
    fn default() -> Self {
        Self::new("null")
    }
}

/// Whitespace and the order of an object's fields do not matter.
impl PartialEq for Json {
    fn eq(&self, other: &Self) -> bool {
        self.0 == other.0 || self.value() == other.value()
    }
}

impl<'de> Deserialize<'de> for Json {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        <&RawValue>::deserialize(deserializer).map(|raw| Self::new(raw.get()))
    }
}

/// Shortens a student's text for display, and escapes what would drive a terminal.
pub(crate) fn excerpt(text: &str, max_chars: usize) -> String {
    let mut short = String::new();
    for (count, character) in text.chars().enumerate() {
        if count == max_chars {
            return short + "…";
        } else if character.is_control() {
            short.extend(character.escape_default());
        } else {
            short.push(character);
        }
    }
    short
}

/// Formats nodes as "n1, n2 and n3".
pub(crate) fn names(nodes: &[NodeId]) -> String {
    let mut nodes = nodes.to_vec();
    nodes.sort_unstable();
    match &Vec::from_iter(nodes.iter().map(|node| format!("n{node}")))[..] {
        [others @ .., last] if !others.is_empty() => format!("{} and {last}", others.join(", ")),
        names => names.concat(),
    }
}
