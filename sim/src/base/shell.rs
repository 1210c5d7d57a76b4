//! Quoting for the commands that reports print.

use std::borrow::Cow;

/// Quotes a word for the shell, if it needs that.
///
/// # Panics
/// If the word has a NUL byte, which no argument or path does.
#[must_use]
pub fn quote(word: &str) -> Cow<'_, str> {
    shlex::try_quote(word).expect("the word has no NUL byte")
}
