//! Lines for stderr. If that is full or closed, `eprintln!` panics, and a warning would stop a command.

/// Writes a line to stderr, if that can be written.
macro_rules! to_stderr {
    ($($line:tt)*) => {{
        use std::io::Write as _;
        let _ = writeln!(std::io::stderr(), $($line)*);
    }};
}
