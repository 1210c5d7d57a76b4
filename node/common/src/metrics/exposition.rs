//! The page that Prometheus reads, in its text format.
//!
//! ```text
//!   # HELP etcd_network_peer_sent_bytes_total Bytes sent to the peer.
//!   # TYPE etcd_network_peer_sent_bytes_total counter
//!   etcd_network_peer_sent_bytes_total{To="8e9e05c52164694d"} 4711
//! ```
//! Labels are handed around as text, without the braces.
//!
//! Not here: which metrics are on it.

use std::fmt::{Display, Write};

use super::values::Metric;

/// The page, as far as it is written.
#[derive(Default)]
pub struct Page(String);

impl Page {
    /// An empty page with room for so many bytes.
    pub fn with_capacity(bytes: usize) -> Self {
        Self(String::with_capacity(bytes))
    }

    /// The text.
    pub fn into_text(self) -> String {
        self.0
    }

    /// A metric without labels, whose value is looked up now.
    pub fn gauge(&mut self, name: &str, help: &str, value: impl Display) {
        self.head(name, "gauge", help);
        self.sample(name, "", value);
    }

    /// The same for a number that only grows.
    pub fn counter(&mut self, name: &str, help: &str, value: impl Display) {
        self.head(name, "counter", help);
        self.sample(name, "", value);
    }

    /// A metric with labels, whose values are looked up now. Without values there is no trace of
    /// it.
    pub fn gauges<V: Display>(
        &mut self,
        name: &str,
        help: &str,
        values: impl IntoIterator<Item = (String, V)>,
    ) {
        let mut values = values.into_iter().peekable();
        if values.peek().is_some() {
            self.head(name, "gauge", help);
        }
        for (labels, value) in values {
            self.sample(name, &labels, value);
        }
    }

    /// A metric that was counted, for each of these labels.
    pub fn counted<'a, M: Metric + 'a>(
        &mut self,
        name: &str,
        help: &str,
        each: impl Iterator<Item = (&'a str, &'a M)> + Clone,
    ) {
        if each.clone().any(|(_, metric)| metric.is_shown()) {
            self.head(name, M::KIND, help);
        }
        for (labels, metric) in each {
            metric.show(name, labels, self);
        }
    }

    /// One value.
    pub fn sample(&mut self, name: &str, labels: &str, value: impl Display) {
        if labels.is_empty() {
            self.line(format_args!("{name} {value}"));
        } else {
            self.line(format_args!("{name}{{{labels}}} {value}"));
        }
    }

    /// Any line.
    pub fn line(&mut self, line: impl Display) {
        // Writing to a string cannot fail.
        let _ = writeln!(self.0, "{line}");
    }

    /// What stands above all values of a metric.
    pub fn head(&mut self, name: &str, kind: &str, help: &str) {
        self.line(format_args!("# HELP {name} {help}"));
        self.line(format_args!("# TYPE {name} {kind}"));
    }
}

/// The value of a label as it stands between quotation marks.
pub fn escaped(value: &str) -> String {
    value.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n")
}
