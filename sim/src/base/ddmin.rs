//! Minimizes a failing list by removing ever smaller groups of elements.
//!
//! ```text
//!   a b c d e f g h      all? no. half? no.
//!   a b c d . . . .      the later half? yes. a quarter of what is left? no.
//!   a . . d . . . .      one by one
//! ```
//! This is the half of Zeller's delta debugging (ddmin) that removes groups. Elements that need
//! each other stay together as long as the groups are large.

/// Removes elements from `items` until no single one can be removed. `fails` reports whether a run
/// with the given elements still fails.
pub(crate) fn ddmin<T: Clone>(items: Vec<T>, mut fails: impl FnMut(&[T]) -> bool) -> Vec<T> {
    let mut left = items;
    let mut group = left.len();
    while group > 0 && !left.is_empty() {
        let before = left.len();
        // Start at the end, because late elements are rarely the cause.
        let mut end = left.len();
        while end > 0 {
            let start = end.saturating_sub(group);
            let rest = [&left[..start], &left[end..]].concat();
            if fails(&rest) {
                left = rest;
            }
            end = start;
        }
        let again = group == 1 && left.len() < before;
        group = if again { 1 } else { group.min(left.len()) / 2 };
    }
    left
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Minimizes `0..100` when the failure requires all of `needed`. Also returns the number of
    /// runs.
    fn reduced(needed: &[u32]) -> (Vec<u32>, usize) {
        let mut asked = 0;
        let left = ddmin((0..100).collect(), |rest| {
            asked += 1;
            needed.iter().all(|each| rest.contains(each))
        });
        (left, asked)
    }

    #[test]
    fn what_is_needed_is_left_and_nothing_else() {
        for needed in [&[][..], &[0], &[99], &[3, 4], &[0, 50, 99], &[7, 21, 22, 23, 80, 81]] {
            let (left, asked) = reduced(needed);
            assert_eq!(left, needed);
            assert!(asked <= 20 + 16 * needed.len(), "{asked} runs for {needed:?}");
        }
    }

    #[test]
    fn things_that_need_each_other_go_together() {
        // Only lists of even length fail, so no element can be removed alone.
        let whole = |rest: &[u32]| rest.len().is_multiple_of(2);
        assert_eq!(ddmin((0..8).collect(), whole), Vec::<u32>::new());
    }
}
