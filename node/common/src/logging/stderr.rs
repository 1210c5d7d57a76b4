//! A replacement for `eprintln!`, which panics if stderr is full or closed. A warning must not
//! abort a command.

/// Writes a line to stderr, ignoring errors. Credentials and private keys are redacted. Once
/// logging has started, the line is buffered like a log line.
#[macro_export]
macro_rules! to_stderr {
    ($($line:tt)*) => {
        $crate::logging::outputs::print(format!($($line)*))
    };
}
