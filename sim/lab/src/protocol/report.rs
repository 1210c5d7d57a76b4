//! What a node says about itself at the end of each step.

use std::rc::Rc;

use serde::Deserialize;
use serde_json::Value;

use super::{Json, excerpt};

#[derive(Clone, Debug, Default)]
pub(crate) struct Report {
    pub term: u64,
    pub role: Role,
    pub commit: u64,
    /// The last entry that the snapshot includes. The log follows it.
    pub snapshot: Position,
    pub log: Rc<[Entry]>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Role {
    #[default]
    Follower,
    Candidate,
    Leader,
}

/// Positions are ordered as §5.4.1 orders logs: by term, and then by index.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Deserialize)]
pub(crate) struct Position {
    pub term: u64,
    pub index: u64,
}

#[derive(Clone, PartialEq, Debug, Deserialize)]
pub(crate) struct Entry {
    pub term: u64,
    #[serde(default)]
    pub command: Json,
}

impl Role {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Follower => "follower",
            Self::Candidate => "candidate",
            Self::Leader => "leader",
        }
    }
}

impl Report {
    pub(crate) fn is_leader(&self) -> bool {
        self.role == Role::Leader
    }

    pub(crate) fn last(&self) -> Position {
        let index = self.snapshot.index + self.log.len() as u64;
        Position { index, term: self.log.last().map_or(self.snapshot.term, |entry| entry.term) }
    }

    pub(crate) fn entry(&self, index: u64) -> Option<&Entry> {
        self.log.get(usize::try_from(index.checked_sub(self.snapshot.index + 1)?).ok()?)
    }

    /// Returns the entries with their indexes.
    pub(crate) fn entries(&self) -> impl Iterator<Item = (u64, &Entry)> {
        (self.snapshot.index + 1..).zip(self.log.iter())
    }

    /// `other` must be the previous report of the same process, which shares an unchanged log.
    pub(crate) fn has_same_log(&self, other: &Self) -> bool {
        self.snapshot == other.snapshot && Rc::ptr_eq(&self.log, &other.log)
    }

    pub(crate) fn differs_from(&self, previous: &Self) -> bool {
        (self.term, self.role, self.commit) != (previous.term, previous.role, previous.commit)
            || !self.has_same_log(previous)
    }

    /// Whether the node has just taken this role, or entered a new term in it.
    pub(crate) fn has_become(&self, role: Role, previous: &Self) -> bool {
        self.role == role && (previous.role, previous.term) != (role, self.term)
    }
}

impl Json {
    /// Describes a command in a few characters, for a table.
    pub(crate) fn brief(&self) -> String {
        let text = match self.value() {
            Value::Null => "-".to_owned(),
            // Most students put the request, or a list of nodes, into the log.
            Value::Object(fields) => {
                let text = |name| fields.get(name).and_then(Value::as_str);
                let list = fields.values().find(|value| value.is_array());
                match (text("key"), text("value"), list) {
                    (Some(key), Some(value), _) if !value.is_empty() => {
                        format!("{key}+{}", value.trim_end_matches(','))
                    }
                    (Some(key), ..) => format!("get {key}"),
                    (None, _, Some(list)) => list.to_string(),
                    (None, _, None) => Value::Object(fields).to_string(),
                }
            }
            other => other.to_string(),
        };
        excerpt(&text, 13)
    }
}
