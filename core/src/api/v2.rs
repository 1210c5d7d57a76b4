//! What a call about the keys of API version 2 gets (`store/v2/`).
//!
//! Not here: its JSON, and the codes of HTTP (`node/server/src/http/v2/`).

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use crate::api::wire::V2Event;

/// An answer.
#[derive(Clone, PartialEq, Debug)]
pub struct V2Answer {
    /// The index of the last change that it shows.
    pub index: u64,
    /// The event; none if what a caller waits for has not happened yet.
    pub outcome: Result<Option<V2Event>, V2Refusal>,
}

impl V2Answer {
    /// The index from which on somebody looks again who waits for an event, and has looked from `since`
    /// on; 0 stands for the next change. What was looked at need not be kept for him any longer.
    #[must_use]
    pub fn go_on(&self, since: u64) -> u64 {
        match &self.outcome {
            Ok(Some(V2Event { node: Some(node), .. })) => node.modified + 1,
            _ => since.max(self.index + 1),
        }
    }
}

/// Why a call has no effect, or no result.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct V2Refusal {
    /// The reason.
    pub reason: V2Reason,
    /// What it is about: mostly a key.
    pub cause: String,
}

/// The reasons. The number of each is that of etcd, and `Display` prints its text.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "each is named as in etcd")]
pub enum V2Reason {
    KeyNotFound = 100,
    CompareFailed = 101,
    NotFile = 102,
    NotDirectory = 104,
    KeyExists = 105,
    RootReadOnly = 107,
    DirectoryNotEmpty = 108,
    HistoryCleared = 401,
}

impl V2Reason {
    /// Its number in the API.
    #[must_use]
    pub const fn code(self) -> u16 {
        self as u16
    }

    /// The refusal of a call that is about `cause`.
    pub(crate) fn about(self, cause: impl Into<String>) -> V2Refusal {
        V2Refusal { reason: self, cause: cause.into() }
    }
}

impl fmt::Display for V2Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::KeyNotFound => "Key not found",
            Self::CompareFailed => "Compare failed",
            Self::NotFile => "Not a file",
            Self::NotDirectory => "Not a directory",
            Self::KeyExists => "Key already exists",
            Self::RootReadOnly => "Root is read only",
            Self::DirectoryNotEmpty => "Directory not empty",
            Self::HistoryCleared => "The event in requested index is outdated and cleared",
        })
    }
}

/// The path of a key as it is stored: `/a/b`, without what `.`, `..` and repeated slashes stand for.
#[must_use]
pub fn v2_path(text: &str) -> String {
    let mut names = Vec::new();
    for name in text.split('/') {
        match name {
            "" | "." => {}
            ".." => drop(names.pop()),
            name => names.push(name),
        }
    }
    let mut path = String::from("/");
    path.push_str(&names.join("/"));
    path
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_stay_below_the_root() {
        for (text, path) in
            [("", "/"), ("/", "/"), ("a//b/", "/a/b"), ("/a/./b/../c", "/a/c"), ("/../../a", "/a")]
        {
            assert_eq!(v2_path(text), path, "{text:?}");
        }
    }
}
