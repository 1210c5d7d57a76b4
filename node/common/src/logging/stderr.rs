//! A replacement for `eprintln!`, which panics if stderr is full or closed. A warning must not
//! abort a command.

/// Writes a line to stderr, ignoring errors. Credentials and private keys are redacted.
#[macro_export]
macro_rules! to_stderr {
    ($($line:tt)*) => {{
        use std::io::Write as _;
        let line = format!($($line)*);
        let line = $crate::logging::without_credentials(&line);
        let _ = writeln!(std::io::stderr(), "{line}");
    }};
}
