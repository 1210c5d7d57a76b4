//! JSON log lines in etcd's format.
//!
//! ```text
//!   {"level":"info","ts":"2026-01-02T03:04:05.678Z","caller":"diagnostics/status.rs:69",
//!    "msg":"found a leader","leader":"8e9e05c52164694d","term":"2"}       (in one line)
//! ```

use std::fmt;

use chrono::Utc;
use serde_json::Value;
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

use super::format_timestamp;

/// Writes events as JSON objects.
pub struct JsonLines;

impl<S, N> FormatEvent<S, N> for JsonLines
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        _: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let mut fields = Fields::default();
        event.record(&mut fields);
        let (data, now) = (event.metadata(), Utc::now());
        let file = fields.file.as_deref().or(data.file()).unwrap_or_default();
        let line = fields.line.or(data.line().map(u64::from)).unwrap_or_default();
        write!(
            writer,
            r#"{{"level":"{}","ts":"{}","caller":{},"msg":{}"#,
            level_name(*data.level()),
            format_timestamp(now),
            Value::from(format!("{}:{line}", short_path(file))),
            Value::from(fields.message),
        )?;
        for (name, value) in fields.others {
            write!(writer, ",{}:{value}", Value::from(name))?;
        }
        writeln!(writer, "}}")
    }
}

/// The fields of an event.
#[derive(Default)]
struct Fields {
    message: String,
    /// The source location, for events from the `log` crate.
    file: Option<String>,
    line: Option<u64>,
    others: Vec<(&'static str, Value)>,
}

impl Fields {
    fn add(&mut self, field: &Field, value: Value) {
        match (field.name(), value) {
            ("message", Value::String(text)) => self.message = text,
            ("log.file", Value::String(file)) => self.file = Some(file),
            ("log.line", Value::Number(line)) => self.line = line.as_u64(),
            ("log.target" | "log.module_path", _) => {}
            (name, value) => self.others.push((name, value)),
        }
    }
}

impl Visit for Fields {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.add(field, Value::from(format!("{value:?}")));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.add(field, Value::from(value));
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.add(field, Value::from(value));
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.add(field, Value::from(value));
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.add(field, Value::from(value));
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        self.add(field, Value::from(value));
    }
}

fn level_name(level: Level) -> &'static str {
    match level {
        Level::ERROR => "error",
        Level::WARN => "warn",
        Level::INFO => "info",
        _ => "debug",
    }
}

/// Returns the last two components of `path`.
fn short_path(path: &str) -> &str {
    path.rmatch_indices('/').nth(1).map_or(path, |(at, _)| &path[at + 1..])
}

#[cfg(test)]
mod tests {
    use std::io::{self, Write};
    use std::sync::{Arc, Mutex};

    use tracing_subscriber::layer::SubscriberExt;

    use super::*;

    #[derive(Clone, Default)]
    struct Lines(Arc<Mutex<Vec<u8>>>);

    impl Write for Lines {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().unwrap().write(bytes)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    /// Returns the log output of `work`.
    fn logged(work: impl FnOnce()) -> String {
        let lines = Lines::default();
        let writer = lines.clone();
        let layer = tracing_subscriber::fmt::layer().with_writer(move || writer.clone());
        let subscriber = tracing_subscriber::registry().with(layer.event_format(JsonLines));
        tracing::subscriber::with_default(subscriber, work);
        String::from_utf8(lines.0.lock().unwrap().clone()).unwrap()
    }

    #[test]
    fn standard_keys_precede_event_fields() {
        let text = logged(|| {
            tracing::warn!(peer = %"m\"1", "data-dir" = "d", files = 3, "lost {}", "it\n");
        });
        assert!(text.ends_with("}\n") && text.lines().count() == 1, "{text}");
        let line: Value = serde_json::from_str(&text).unwrap();
        let time = line["ts"].as_str().unwrap();
        assert!(time.len() == 24 && time.ends_with('Z') && time.contains('T'), "{time}");
        assert!(line["caller"].as_str().unwrap().starts_with("logging/json.rs:"), "{text}");
        let expected = r#""msg":"lost it\n","peer":"m\"1","data-dir":"d","files":3}"#;
        assert!(text.starts_with(r#"{"level":"warn","ts":""#), "{text}");
        assert!(text.trim_end().ends_with(expected), "{text}");
    }
}
