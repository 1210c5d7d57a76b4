//! A comparison whose failure names its subject, and the first field that differs.

use std::fmt::{Arguments, Debug};

use crate::difference::Difference;

/// Like `assert_eq!`, with the actual value, the expected one, and what they are in words.
macro_rules! expect_eq {
    ($actual:expr, $expected:expr, $($subject:tt)+) => {
        match (&$actual, &$expected) {
            (actual, expected) if *actual == *expected => {}
            (actual, expected) => {
                $crate::expectation::fail(format_args!($($subject)+), &actual, &expected)
            }
        }
    };
}

#[cold]
#[track_caller]
pub(crate) fn fail(subject: Arguments<'_>, actual: &dyn Debug, expected: &dyn Debug) -> ! {
    panic!("{subject}: {}", Difference::of(&format!("{actual:?}"), &format!("{expected:?}")));
}
