//! Rewrites the panic messages of Rust's assertions and `unwrap` for a failure summary.

use quorate_testkit::difference::Difference;

const PHRASES: [(&str, &str); 6] = [
    ("assertion `left == right` failed: ", ""),
    ("assertion `left != right` failed: ", ""),
    ("assertion `left == right` failed", "two values differ"),
    ("assertion `left != right` failed", "two values are equal"),
    ("called `Result::unwrap()` on an `Err` value", "unexpected error"),
    ("called `Option::unwrap()` on a `None` value", "a required value is missing"),
];

/// Removes the Rust expressions, and reduces two compared values to their first difference.
pub(crate) fn plain(message: &str) -> String {
    let message =
        PHRASES.iter().fold(message.to_owned(), |text, (old, new)| text.replace(old, new));
    let compared = message.split_once("\n  left: ").and_then(|(context, values)| {
        let (left, right) = values.split_once("\n right: ")?;
        let difference = Difference::of(left, right);
        Some(match left == right {
            true => format!("{context}: both are {}", difference.actual),
            false => format!("{context}: {difference}"),
        })
    });
    compared.unwrap_or(message)
}
