//! Responses and errors of the v2 keys API (`store/v2/`).

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use crate::api::wire::V2Event;

/// The response to a v2 request.
#[derive(Clone, PartialEq, Debug)]
pub struct V2Response {
    /// The index of the last change that the response reflects.
    pub index: u64,
    /// The event, or `None` if the watched event has not happened yet.
    pub outcome: Result<Option<V2Event>, V2Error>,
}

impl V2Response {
    /// Returns the index at which a watch that started at `since` resumes. A `since` of 0 means the
    /// next change. Advancing lets the history drop the events that were already scanned.
    #[must_use]
    pub fn next_watch_index(&self, since: u64) -> u64 {
        match &self.outcome {
            Ok(Some(V2Event { node: Some(node), .. })) => node.modified + 1,
            _ => since.max(self.index + 1),
        }
    }
}

/// A v2 API error.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct V2Error {
    /// The reason.
    pub reason: V2Reason,
    /// The subject of the error, usually a key.
    pub cause: String,
}

/// The v2 error codes. The discriminants and the `Display` messages match etcd's.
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
    /// Returns the numeric error code.
    #[must_use]
    pub const fn code(self) -> u16 {
        self as u16
    }

    pub(crate) fn with_cause(self, cause: impl Into<String>) -> V2Error {
        V2Error { reason: self, cause: cause.into() }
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

/// Normalizes a key to the stored form `/a/b`, resolving `.`, `..` and repeated slashes.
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
