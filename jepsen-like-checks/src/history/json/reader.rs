//! Reads a history file, one line at a time.

use std::io::{BufRead, BufReader, Read};

use super::decoder::Utf8Reader;
use super::{FORMAT, Header, Problem, ReadError, VERSION, line, without_line};
use crate::history::{History, Record, check};

/// The reader's default limit on the length of a line, in bytes.
pub const LINE_LIMIT: usize = 64 << 20;

/// Iterates over the records of a history, and stops at the first error.
pub struct Reader<R> {
    input: BufReader<Utf8Reader<R>>,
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
        let input = BufReader::new(Utf8Reader::new(input));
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
        let header: Header<'_> = serde_json::from_slice(&self.buffer)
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
        check::record(&record).map_err(Problem::Malformed)?;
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
}
