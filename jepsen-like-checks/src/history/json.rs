//! The history file format: JSON Lines, with a header followed by one record per line.
//!
//! ```text
//! {"format":"quorate-history","version":2}
//! {"op":1,"client":0,"endpoint":"n1","invoked":10,"returned":25,
//!  "request":{"put":{"key":"a","value":"x"}},"outcome":{"ok":{"put":{"revision":2}}}}
//! {"op":2,"client":1,"invoked":12,"request":{"delete_range":{"key":"a"}},
//!  "outcome":{"unknown":"timeout"}}
//! {"watch":1,"client":1,"stream":0,"invoked":10,"request":{"key":"a","start_revision":2},
//!  "messages":[{"at":15,"revision":1,"watch_id":0,"created":true}],"end":"running"}
//! {"lease_end":{"lease":7,"at":99,"revision":3}}
//! ```
//!
//! The records above are wrapped for display. `returned` is absent if and only if the outcome is
//! unknown. The header may have extra fields, such as a seed or a date. Records may not, because an
//! unknown field could change their meaning.
//!
//! Version 2 is a superset of version 1, which has only puts, ranges and deletes.
//!
//! Invariants:
//! - Reading returns exactly what was written.
//! - No input makes the reader panic, or buffer more of a line than it takes to exceed the limit.
//! - Every error reports its line number and what was expected.

use std::borrow::Cow;
use std::io::{self, Write};

use serde::{Deserialize, Serialize};

use super::{History, Record};

#[cfg(not(target_family = "wasm"))]
mod decoder;
#[cfg_attr(target_family = "wasm", allow(dead_code, reason = "the playground only writes"))]
mod line;
mod problem;
#[cfg(not(target_family = "wasm"))]
mod reader;

pub use line::Kind;
use line::{Fact, Line, WatchLine};
pub use problem::{Problem, ReadError};
#[cfg(not(target_family = "wasm"))]
pub use reader::{LINE_LIMIT, Reader};

const FORMAT: &str = "quorate-history";
const VERSION: u64 = 2;

#[derive(Serialize, Deserialize)]
struct Header<'a> {
    format: Cow<'a, str>,
    version: u64,
}

/// Writes a history, record by record.
#[derive(Debug)]
pub struct Writer<W> {
    output: W,
}

impl<W: Write> Writer<W> {
    /// Creates a writer and writes the header. `output` should be buffered.
    ///
    /// # Errors
    /// The output fails.
    pub fn new(mut output: W) -> io::Result<Self> {
        serde_json::to_writer(
            &mut output,
            &Header { format: Cow::Borrowed(FORMAT), version: VERSION },
        )?;
        output.write_all(b"\n")?;
        Ok(Self { output })
    }

    /// Appends a record of any kind.
    ///
    /// # Errors
    /// The output fails.
    pub fn write(&mut self, record: &Record) -> io::Result<()> {
        match record {
            Record::Operation(operation) => self.line(&Line::from(operation)),
            Record::Watch(watch) => self.line(&WatchLine::from(watch)),
            Record::LeaseEnd(end) => self.line(&Fact::LeaseEnd(Cow::Borrowed(end))),
            Record::Healthy(healthy) => self.line(&Fact::Healthy(Cow::Borrowed(healthy))),
            Record::Revealed(revealed) => self.line(&Fact::Revealed(Cow::Borrowed(revealed))),
            Record::Lock(lock) => self.line(&Fact::Lock(Cow::Borrowed(lock))),
        }
    }

    fn line(&mut self, line: &impl Serialize) -> io::Result<()> {
        serde_json::to_writer(&mut self.output, line)?;
        self.output.write_all(b"\n")
    }

    /// Flushes and returns the output.
    ///
    /// # Errors
    /// The output fails.
    pub fn finish(mut self) -> io::Result<W> {
        self.output.flush()?;
        Ok(self.output)
    }
}

impl History {
    /// Writes the whole history.
    ///
    /// # Errors
    /// The output fails.
    pub fn write<W: Write>(&self, output: W) -> io::Result<W> {
        let mut writer = Writer::new(output)?;
        for operation in self.operations() {
            writer.line(&Line::from(operation))?;
        }
        for watch in self.watches() {
            writer.line(&WatchLine::from(watch))?;
        }
        for end in self.lease_ends() {
            writer.line(&Fact::LeaseEnd(Cow::Borrowed(end)))?;
        }
        for healthy in self.healthy() {
            writer.line(&Fact::Healthy(Cow::Borrowed(healthy)))?;
        }
        for revealed in self.revealed() {
            writer.line(&Fact::Revealed(Cow::Borrowed(revealed)))?;
        }
        for lock in self.locks() {
            writer.line(&Fact::Lock(Cow::Borrowed(lock)))?;
        }
        writer.finish()
    }
}

/// Formats a parse error without its line number, which is always 1 because lines are parsed
/// separately.
fn without_line(error: &serde_json::Error) -> String {
    let text = error.to_string();
    let message = text.rsplit_once(" at line ").map_or(text.as_str(), |(message, _)| message);
    format!("{message}, at column {}", error.column())
}
