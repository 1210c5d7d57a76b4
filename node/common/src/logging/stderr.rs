//! Lines for stderr. If that is full or closed, `eprintln!` panics, and a warning would stop a command.

/// Writes a line to stderr, if that can be written. Credentials and private keys are hidden.
#[macro_export]
macro_rules! to_stderr {
    ($($line:tt)*) => {{
        use std::io::Write as _;
        let line = format!($($line)*);
        let line = $crate::logging::without_credentials(&line);
        let _ = writeln!(std::io::stderr(), "{line}");
    }};
}
