//! The trace: a line for everything that happens, and a hash of all lines.
//!
//! ```text
//!   2.041337 n2 send 2 -> 1 @4 AppendAccepted matched=17
//!   2.041337 n2 apply 16@4..17@4          every line --FNV-1a--> hash
//! ```
//! Two runs are equal if their hashes are. Each line is formatted once, into the hash and, if there
//! is a reader, into a string. No line contains an address, a thread ID or a wall-clock time.
//!
//! Formatting costs more than simulating the event. So the most frequent lines are hashed as
//! numbers, and formatted only for a reader.

use std::fmt;

use crate::base::keyed_rng::mix;
use crate::base::time::Micros;

/// A callback that receives each line, without a newline.
pub type Reader = Box<dyn FnMut(&str) + Send>;

/// The trace of one run.
pub struct Trace {
    hash: u64,
    lines: u64,
    line: String,
    reader: Option<Reader>,
}

impl Trace {
    /// Creates an empty trace.
    #[must_use]
    pub fn new(reader: Option<Reader>) -> Self {
        Self { hash: 0xcbf2_9ce4_8422_2325, lines: 0, line: String::new(), reader }
    }

    /// Adds a line.
    pub fn event(&mut self, now: Micros, text: fmt::Arguments<'_>) {
        self.lines += 1;
        self.fold(&now.to_le_bytes());
        // Writing into a hash or a string cannot fail.
        let _ = fmt::Write::write_fmt(self, text);
        self.emit(now);
    }

    /// Adds a line, but hashes only `numbers`. They must cover everything in it that earlier lines
    /// do not imply.
    pub fn numbers(&mut self, now: Micros, numbers: &[u64], text: fmt::Arguments<'_>) {
        self.lines += 1;
        self.hash = numbers.iter().fold(mix(self.hash ^ now), |hash, number| mix(hash ^ number));
        if self.reader.is_some() {
            let _ = fmt::Write::write_fmt(&mut self.line, text);
            self.emit(now);
        }
    }

    fn emit(&mut self, now: Micros) {
        if let Some(reader) = &mut self.reader {
            reader(&format!("{:>4}.{:06} {}", now / 1_000_000, now % 1_000_000, self.line));
            self.line.clear();
        }
    }

    pub(crate) fn has_reader(&self) -> bool {
        self.reader.is_some()
    }

    /// Returns the hash of all lines so far.
    #[must_use]
    pub fn hash(&self) -> u64 {
        self.hash
    }

    /// Returns the number of lines so far.
    #[must_use]
    pub fn lines(&self) -> u64 {
        self.lines
    }

    fn fold(&mut self, bytes: &[u8]) {
        let mut hash = self.hash;
        for byte in bytes {
            hash = (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3);
        }
        self.hash = hash;
    }
}

impl fmt::Write for Trace {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.fold(text.as_bytes());
        if self.reader.is_some() {
            self.line.push_str(text);
        }
        Ok(())
    }
}

impl fmt::Debug for Trace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "trace {:016x} of {} lines", self.hash, self.lines)
    }
}
