//! The faults and last calls of a run, for its report.

use std::collections::VecDeque;
use std::fmt::{self, Debug, Write as _};
use std::io::{Cursor, Write as _};
use std::time::Duration;

use quorate_sim::run::world::session::describe;

/// A report shows this many of the last faults, and this many requests and responses.
const SHOWN_LINES: usize = 20;
/// A report shows this many characters of a request or a response.
pub(crate) const SHOWN_CHARS: usize = 150;
/// The timeline shows this many.
const TIMELINE_CHARS: usize = 300;
/// Formatting stops after this many bytes, because a message can have megabytes.
const FORMATTED_BYTES: usize = 4096;
/// The fields of a response header that explain nothing.
const HIDDEN_FIELDS: [&str; 3] = ["cluster_id:", "member_id:", "raft_term:"];

/// Identifies a fault that the seed has drawn, independently of the other faults.
pub(crate) type FaultKey = u64;

#[derive(Default)]
pub(crate) struct Journal {
    /// The faults that the test injects itself have no key.
    pub faults: Vec<(Option<FaultKey>, String)>,
    calls: VecDeque<String>,
    /// Each process, with its name.
    pub processes: Vec<String>,
}

impl Journal {
    pub(crate) fn add_fault(
        &mut self,
        time: Duration,
        key: Option<FaultKey>,
        text: fmt::Arguments<'_>,
    ) {
        self.faults.push((key, format!("{:8.3} s  {text}", time.as_secs_f64())));
    }

    pub(crate) fn add_call(&mut self, time: Duration, text: &str) {
        if self.calls.len() == SHOWN_LINES {
            self.calls.pop_front();
        }
        self.calls.push_back(format!("{:8.3} s  {text:.SHOWN_CHARS$}", time.as_secs_f64()));
    }

    /// Returns the faults that the seed has drawn.
    pub(crate) fn keys(&self) -> Vec<FaultKey> {
        self.faults.iter().filter_map(|(key, _)| *key).collect()
    }

    /// Lists the faults under `heading`, and then the last calls.
    pub(crate) fn report(&self, heading: &str) -> String {
        let omitted = self.faults.len().saturating_sub(SHOWN_LINES);
        let mut text = match omitted {
            _ if self.faults.is_empty() => format!("{heading}: none\n"),
            0 => format!("{heading}:\n"),
            _ => format!("{heading}, without the first {omitted}:\n"),
        };
        text.extend(self.faults[omitted..].iter().flat_map(|(_, line)| [line, "\n"]));
        text += if self.calls.is_empty() { "Last calls: none\n" } else { "Last calls:\n" };
        text.extend(self.calls.iter().flat_map(|line| [line, "\n"]));
        if (2..=SHOWN_LINES).contains(&self.processes.len()) {
            let _ = writeln!(text, "Clients: {}", self.processes.join(", "));
        }
        text
    }
}

/// Shows the start of a message on one line.
pub(crate) fn shown(message: &dyn Debug) -> impl fmt::Display {
    let start = fmt::from_fn(move |f| {
        let mut buffer = Cursor::new([0; FORMATTED_BYTES]);
        let _ = write!(buffer, "{message:#?}");
        let text = String::from_utf8_lossy(&buffer.get_ref()[..buffer.position() as usize]);
        let is_hidden =
            |line: &str| HIDDEN_FIELDS.iter().any(|it| line.trim_start().starts_with(it));
        let lines = text.lines().filter(|line| !is_hidden(line));
        // These are prost's spellings of two field names.
        let mut lines =
            lines.map(|line| line.replace("_ur_ls:", "_urls:").replace(" r#type:", " type:"));
        lines.try_for_each(|line| writeln!(f, "{line}"))
    });
    fmt::from_fn(move |f| write!(f, "{:.TIMELINE_CHARS$}", describe(&start)))
}
