//! Prints the result of each mutant, and a summary.

use std::ops::Range;

use crate::detect::FoundBy;
use crate::draw::Mutant;
use crate::equivalents::{Difference, Equivalents};

/// The results so far.
pub(crate) struct Report {
    equivalents: Equivalents,
    /// The detecting seed of each mutant that the simulator found.
    seeds: Vec<u64>,
    by_tests_alone: usize,
    /// The number of undetected mutants that are listed as equivalent.
    equivalent: usize,
    /// The diffs of the other undetected mutants.
    survivors: Vec<String>,
}

impl Report {
    /// Creates an empty report.
    pub(crate) fn new(equivalents: Equivalents) -> Self {
        let (seeds, survivors) = (Vec::new(), Vec::new());
        Self { equivalents, seeds, by_tests_alone: 0, equivalent: 0, survivors }
    }

    /// Prints and records the result of one mutant.
    pub(crate) fn add(&mut self, source: &str, (number, mutant): (usize, &Mutant), found: FoundBy) {
        let (line, marked) = difference(source, mutant);
        let known = self.equivalents.reason(&Difference::new(&mutant.file, &marked));
        let location = format!("  {}:{line}\n{marked}", mutant.file.display());
        let detector = match found {
            FoundBy::Seed(seed, violation) => {
                self.seeds.push(seed);
                format!("seed {seed} ({violation})")
            }
            FoundBy::Test(test) => {
                self.by_tests_alone += 1;
                format!("the test {test} alone")
            }
            FoundBy::Nothing { .. } if let Some(reason) = known => {
                self.equivalent += 1;
                println!("#{number} is equivalent: {reason}\n{location}");
                return;
            }
            FoundBy::Nothing { differs } => {
                let differs = if differs { "runs differ" } else { "runs do not differ" };
                self.survivors.push(format!("#{number} ({differs})\n{location}"));
                format!("nothing ({differs})")
            }
        };
        println!("#{number} found by {detector}\n{location}");
        if let Some(reason) = known {
            println!("  although it is listed as equivalent: {reason}\n");
        }
    }

    /// Prints the survivors and the totals.
    pub(crate) fn finish(mut self, seeds: &Range<u64>) {
        self.seeds.sort_unstable();
        let (found, tests, equivalent) = (self.seeds.len(), self.by_tests_alone, self.equivalent);
        let left = self.survivors.len();
        let median = self.seeds.get(found / 2).map_or(0, |seed| seed + 1 - seeds.start);
        if left > 0 {
            println!("\nsurviving mutants:\n{}", self.survivors.join("\n"));
        }
        println!(
            "{} changes: {found} found by {} seeds, half of them by {median}; {tests} by tests alone; \
             {equivalent} equivalent; {left} survived",
            found + tests + equivalent + left,
            seeds.end - seeds.start
        );
    }
}

/// Returns the number of the first mutated line, and the diff.
fn difference(source: &str, mutant: &Mutant) -> (usize, String) {
    let range = &mutant.mutation.range;
    let start = source[..range.start].rfind('\n').map_or(0, |at| at + 1);
    let end = source[range.end..].find('\n').map_or(source.len(), |at| range.end + at);
    let new = [&source[start..range.start], &mutant.mutation.replacement, &source[range.end..end]]
        .concat();
    let marked = |mark, text: &str| -> String {
        text.lines().map(|line| format!("{mark}{line}\n")).collect()
    };
    let marked = marked('-', &source[start..end]) + &marked('+', &new);
    (source[..start].matches('\n').count() + 1, marked)
}
