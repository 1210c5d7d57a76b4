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
use std::io::{self, BufRead, Read, Write};

use serde::{Deserialize, Serialize};

use super::{History, Record};

mod line;
mod problem;

pub use line::Kind;
use line::{Fact, Line, WatchLine};
pub use problem::{Problem, ReadError};

/// The reader's default limit on the length of a line, in bytes.
pub const LINE_LIMIT: usize = 64 << 20;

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

/// Iterates over the records of a history, and stops at the first error.
#[derive(Debug)]
pub struct Reader<R> {
    input: R,
    limit: usize,
    /// The number of the line in `buffer`, from 1.
    line: u64,
    buffer: Vec<u8>,
    failed: bool,
}

impl<R: BufRead> Reader<R> {
    /// Reads the header.
    ///
    /// # Errors
    /// The header is missing, or has an unsupported format or version.
    pub fn new(input: R) -> Result<Self, ReadError> {
        Self::with_line_limit(input, LINE_LIMIT)
    }

    /// Like `new`, with a custom limit on the length of a line in bytes.
    ///
    /// # Errors
    /// The same as for `new`.
    pub fn with_line_limit(input: R, limit: usize) -> Result<Self, ReadError> {
        let mut reader = Self { input, limit, line: 0, buffer: Vec::new(), failed: false };
        reader.header().map_err(|problem| ReadError { line: 1, problem })?;
        Ok(reader)
    }

    /// Reads the remaining records into a validated history.
    ///
    /// # Errors
    /// A line is not a valid record, or has a duplicate number.
    pub fn history(mut self) -> Result<History, ReadError> {
        let (mut records, mut lines) = (Vec::new(), Vec::new());
        while let Some(record) = self.next() {
            records.push(record?);
            lines.push(self.line);
        }
        History::of(records).map_err(|(index, malformed)| ReadError {
            line: lines[index],
            problem: Problem::Malformed(malformed),
        })
    }

    fn header(&mut self) -> Result<(), Problem> {
        if !self.advance()? {
            return Err(Problem::NoHeader("the input is empty".to_owned()));
        }
        let line = self.buffer.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&self.buffer);
        let header: Header<'_> = serde_json::from_slice(line)
            .map_err(|error| Problem::NoHeader(without_line(&error)))?;
        if header.format != FORMAT {
            return Err(Problem::NoHeader(format!("the format is {:?}", header.format)));
        }
        if !(1..=VERSION).contains(&header.version) {
            return Err(Problem::Version(header.version));
        }
        Ok(())
    }

    fn record(&mut self) -> Result<Option<Record>, Problem> {
        let record = loop {
            if !self.advance()? {
                return Ok(None);
            }
            if !self.buffer.trim_ascii().is_empty() {
                break line::read(&self.buffer)?;
            }
        };
        super::check::record(&record).map_err(Problem::Malformed)?;
        Ok(Some(record))
    }

    /// Reads the next line into the buffer. Returns false at the end of the input.
    fn advance(&mut self) -> Result<bool, Problem> {
        self.line += 1;
        self.buffer.clear();
        let max_bytes = (self.limit as u64).saturating_add(1);
        self.input
            .by_ref()
            .take(max_bytes)
            .read_until(b'\n', &mut self.buffer)
            .map_err(Problem::Io)?;
        let has_line = !self.buffer.is_empty();
        if self.buffer.ends_with(b"\n") {
            self.buffer.pop();
        }
        if self.buffer.len() > self.limit {
            return Err(Problem::TooLong(self.limit));
        }
        Ok(has_line)
    }
}

impl<R: BufRead> Iterator for Reader<R> {
    type Item = Result<Record, ReadError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.failed {
            return None;
        }
        let read = self.record();
        self.failed = read.is_err();
        read.map_err(|problem| ReadError { line: self.line, problem }).transpose()
    }
}

impl History {
    /// Reads a whole history.
    ///
    /// # Errors
    /// As [`Reader::new`] and [`Reader::history`].
    pub fn read<R: BufRead>(input: R) -> Result<Self, ReadError> {
        Reader::new(input)?.history()
    }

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
