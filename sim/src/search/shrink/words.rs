//! Simplifies the text of a shrunk plan by dropping words and rounding numbers.
//!
//! ```text
//!   jitter 1730us                                      jitter 2ms
//!   op 31 client 2 think 325427us put k4 size 15 prev  op 31 client 2 think 300ms put k4 size 0
//! ```
//! This pass does not interpret the words. Any text that parses as a plan is a candidate, so new
//! kinds of faults and operations shrink without extra code.
//!
//! Invariants:
//! - Faults and operations keep their numbers, because random decisions are derived from them.
//! - Every candidate has fewer words, a number with fewer significant digits, or a smaller number
//!   with as many. The pass therefore terminates.

use super::Shrinker;
use crate::base::time::Span;
use crate::base::time::{MILLI, Micros, SECOND};
use crate::plan::text::Parsed;

impl Shrinker<'_> {
    pub(super) fn simplify_words(&mut self) {
        let lines = self.plan.to_string().lines().count();
        // Skip the header line.
        for line in 1..lines {
            self.simplify_line(line);
        }
    }

    fn simplify_line(&mut self, line_index: usize) {
        let mut word_index = 0;
        while !self.is_spent()
            && let Some(words) = self.line(line_index)
        {
            let (fixed, is_setting) = match words[0].as_str() {
                "fault" | "op" => (2, false), // Keep the fault or operation number.
                "seed" | "engine" | "members" | "clients" => return,
                _ => (1, true),
            };
            word_index = word_index.max(fixed);
            if word_index >= words.len() {
                return;
            }
            let simpler = candidates(&words, word_index, is_setting);
            if !simpler.into_iter().any(|words| self.attempt_line(line_index, &words)) {
                word_index += 1;
            }
        }
    }

    fn line(&self, line_index: usize) -> Option<Vec<String>> {
        let text = self.plan.to_string();
        Some(text.lines().nth(line_index)?.split_whitespace().map(str::to_owned).collect())
    }

    fn attempt_line(&mut self, line_index: usize, words: &[String]) -> bool {
        let text = self.plan.to_string();
        let mut lines: Vec<&str> = text.lines().collect();
        let line = words.join(" ");
        lines[line_index] = &line;
        // Most candidates do not parse and are skipped.
        Parsed::lenient(&lines.join("\n")).is_ok_and(|candidate| self.attempt(candidate.plan))
    }
}

/// Returns simpler versions of a line, changed at the given word. Settings are only rounded: they
/// control timing, and a much smaller value could make the run take forever.
fn candidates(words: &[String], word_index: usize, is_setting: bool) -> Vec<Vec<String>> {
    let mut all = Vec::new();
    let max_removed = if is_setting { 0 } else { 2 };
    for count in (1..=max_removed).rev().filter(|count| word_index + count <= words.len()) {
        all.push([&words[..word_index], &words[word_index + count..]].concat());
    }
    for number in simpler_numbers(&words[word_index], is_setting) {
        let mut line = words.to_vec();
        line[word_index] = number;
        all.push(line);
    }
    all
}

/// Returns simpler numbers or durations, simplest first.
fn simpler_numbers(word: &str, round_only: bool) -> Vec<String> {
    let digits = word.trim_end_matches(|letter: char| letter.is_ascii_alphabetic());
    let unit: Option<Micros> = match &word[digits.len()..] {
        "" => None,
        "us" => Some(1),
        "ms" => Some(MILLI),
        "s" => Some(SECOND),
        _ => return Vec::new(),
    };
    let Ok(number) = digits.parse::<u64>() else { return Vec::new() };
    let value = number * unit.unwrap_or(1);
    let mut values: Vec<u64> =
        [(1, 0), (1, 1), (2, 0), (2, 1)].map(|(digits, up)| round(value, digits, up)).into();
    if !round_only {
        values.extend([0, round(value / 2, 1, 0)]);
    }
    values.retain(|simpler| complexity(*simpler) < complexity(value));
    values.sort_by_key(|simpler| complexity(*simpler));
    values.dedup();
    let show = |value: u64| unit.map_or_else(|| value.to_string(), |_| Span(value).to_string());
    values.into_iter().map(show).collect()
}

/// Orders numbers by their count of significant digits, then by value.
fn complexity(value: u64) -> (u32, u64) {
    let mut digits = value;
    while digits > 0 && digits.is_multiple_of(10) {
        digits /= 10;
    }
    (if value == 0 { 0 } else { digits.ilog10() + 1 }, value)
}

/// Rounds to `digits` significant digits: down if `up` is 0, and up if it is 1.
fn round(value: u64, digits: u32, up: u64) -> u64 {
    let length = value.checked_ilog10().map_or(1, |log| log + 1);
    let step = 10_u64.pow(length.saturating_sub(digits));
    (value / step + up) * step
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn simplifying_numbers_terminates() {
        let words = |word| simpler_numbers(word, false).join(" ");
        assert_eq!(words("325427us"), "0s 100ms 300ms 400ms 320ms 330ms");
        assert_eq!(simpler_numbers("325427us", true).join(" "), "300ms 400ms 320ms 330ms");
        assert_eq!(words("800ms"), "0s 400ms");
        assert_eq!(words("1500"), "0 700 1000 2000");
        for (word, simpler) in [("1", "0"), ("0", ""), ("leader", ""), ("k4", "")] {
            assert_eq!(words(word), simpler);
        }
        for start in [1_u64, 9, 10, 99, 123_456, 999_999_999_999] {
            let mut word = start.to_string();
            let mut steps = 0;
            while let Some(simpler) = simpler_numbers(&word, false).pop() {
                (word, steps) = (simpler, steps + 1);
            }
            assert!(word == "0" && steps < 100, "{start} took {steps} steps");
        }
    }

    #[test]
    fn candidates_keep_the_operation_number() {
        let words: Vec<String> = "op 31 client 2 think 1s get".split(' ').map(Into::into).collect();
        assert!(candidates(&words, 3, false).iter().all(|line| line[..2] == words[..2]));
    }
}
