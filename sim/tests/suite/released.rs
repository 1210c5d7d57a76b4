//! Plans that earlier releases wrote still open, and get the same verdict.
//!
//! The files in `../released` are exactly what the release of that commit wrote. Never convert them.

use std::fs;

use crate::summaries::{file, simulator};

/// The plans that release 0.6.0 wrote. Both pass in that release.
const PLANS: [&str; 2] = [
    "tests/released/8d68eb8c/seed-12.format-2.plan",
    "tests/released/8d68eb8c/seed-29.format-3.plan",
];

#[test]
fn released_plans_open_whole_and_pass() {
    for path in PLANS {
        let (code, output, errors) = simulator(&["run", "--plan", path]);
        assert_eq!(code, 0, "{path}: {errors}\n{output}");
        assert!(output.contains("\nverdict: everything held\n"), "{path}: {output}");

        // A run prints its plan first. One that lost its steps would pass too.
        let stored = fs::read_to_string(path).unwrap();
        for keyword in ["op ", "fault "] {
            let count = |text: &str| text.lines().filter(|line| line.starts_with(keyword)).count();
            assert_eq!(count(&output), count(&stored), "{path}: lines with {keyword:?}");
        }
    }
}

#[test]
fn released_plans_print_in_the_current_format() {
    for path in PLANS {
        let (code, upgraded, warnings) = simulator(&["plan", "--plan", path]);
        assert!(code == 0 && upgraded.starts_with("quorate plan 4\n"), "{path}: {warnings}");
        assert!(warnings.contains("no longer exists"), "{path}: {warnings}");

        let saved = file("upgraded.plan", upgraded.as_bytes());
        assert_eq!(simulator(&["plan", "--plan", &saved]), (0, upgraded, String::new()), "{path}");
    }
}
