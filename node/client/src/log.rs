//! Warnings on stderr, in etcdctl's format.

use quorate_common::to_stderr;

/// Prints a line in etcdctl's log format.
pub fn log(level: &str, text: &str) {
    to_stderr!("{{\"level\":\"{level}\",\"msg\":{}}}", serde_json::Value::from(text));
}
