//! Warnings on stderr, in etcdctl's format.

use quorate_common::to_stderr;

/// A line in the form of etcdctl's log.
pub fn log(level: &str, text: &str) {
    to_stderr!("{{\"level\":\"{level}\",\"msg\":{}}}", serde_json::Value::from(text));
}
