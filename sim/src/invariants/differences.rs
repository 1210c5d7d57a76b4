//! Narrows the two values in a verdict to their first differing field.
//!
//! The trace shows excerpts of both values, and the hashes of stored plans depend on that text. So
//! the verdict is narrowed after the trace is complete, on the thread that ran the checkers.

use std::cell::RefCell;
use std::fmt::Debug;

use quorate_testkit::difference::Difference;

use crate::cluster::checker::Check;

thread_local! {
    static COMPARISONS: RefCell<Vec<(String, Difference)>> = const { RefCell::new(Vec::new()) };
}

/// Records the values that `text` compares.
pub(crate) fn record(text: &str, actual: &dyn Debug, expected: &dyn Debug) {
    let difference = Difference::of(&format!("{actual:?}"), &format!("{expected:?}"));
    COMPARISONS.with_borrow_mut(|all| all.push((text.to_owned(), difference)));
}

/// Replaces each recorded text in the verdict with its difference, and forgets them all.
pub(crate) fn narrow(verdict: Check) -> Check {
    let comparisons = COMPARISONS.take();
    verdict.map_err(|mut violation| {
        for (text, Difference { path, actual, expected }) in comparisons {
            let narrowed = match path.as_str() {
                "" => format!("{actual}; expected {expected}"),
                _ => format!("{{{path}: {actual}}}; expected {{{path}: {expected}}}"),
            };
            violation.what = violation.what.replacen(&text, &narrowed, 1);
        }
        violation
    })
}

#[cfg(test)]
mod tests {
    use quorate_core::api::mvccpb::KeyValue;

    use super::narrow;
    use crate::base::violation::{Invariant, Violation};
    use crate::invariants::wording::contrast;

    #[test]
    fn a_verdict_names_the_first_field_that_differs() {
        let expected = vec![KeyValue { version: 1, ..KeyValue::default() }; 100];
        let mut actual = expected.clone();
        actual[50].version = 0;
        let what = format!("n1 has {}", contrast(&actual, &expected));
        let narrowed = narrow(Violation::of(Invariant::RangeResults, what)).unwrap_err();
        assert_eq!(narrowed.what, "n1 has {[50].version: 0}; expected {[50].version: 1}");
    }
}
