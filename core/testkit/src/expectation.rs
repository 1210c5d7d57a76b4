//! A comparison whose failure says, in one line, what was found and what was expected.

use std::fmt::{Arguments, Debug};

/// The maximum number of bytes that are shown of one value.
const WIDTH: usize = 200;

/// Like `assert_eq!`, with the actual value first and the expected one second.
macro_rules! expect_eq {
    (@compare $actual:expr, $expected:expr, $context:expr) => {
        match (&$actual, &$expected) {
            (actual, expected) if *actual == *expected => {}
            (actual, expected) => {
                $crate::expectation::fail($context, stringify!($actual), &actual, &expected)
            }
        }
    };
    ($actual:expr, $expected:expr $(,)?) => {
        expect_eq!(@compare $actual, $expected, None)
    };
    ($actual:expr, $expected:expr, $($context:tt)+) => {
        expect_eq!(@compare $actual, $expected, Some(format_args!($($context)+)))
    };
}

#[cold]
#[track_caller]
pub(crate) fn fail(
    context: Option<Arguments<'_>>,
    subject: &str,
    actual: &dyn Debug,
    expected: &dyn Debug,
) -> ! {
    let [actual, expected] = [actual, expected].map(|value| format!("{value:?}"));
    let common = actual.bytes().zip(expected.bytes()).take_while(|(a, b)| a == b).count();
    let [actual, expected] = [actual, expected].map(|text| excerpt(&text, common));
    let context = context.map(|context| format!("{context}: ")).unwrap_or_default();
    panic!("{context}`{}` is {actual}; expected {expected}", subject.replace('\n', " "));
}

/// Returns the part of a long text around the byte offset `difference`.
fn excerpt(text: &str, difference: usize) -> String {
    let start = difference.saturating_sub(WIDTH / 2).min(text.len().saturating_sub(WIDTH));
    let [start, end] = [start, start + WIDTH].map(|at| text.ceil_char_boundary(at));
    let dots = |is_cut| if is_cut { "..." } else { "" };
    format!("{}{}{}", dots(start > 0), &text[start..end], dots(end < text.len()))
}
