//! Splits a line of a plan into words.

use std::str::{FromStr, SplitWhitespace};

use crate::base::decimal::scaled;
use crate::base::time::{Micros, Span};

/// The remaining words of one line.
pub(crate) struct Words<'a>(pub SplitWhitespace<'a>);

pub(crate) type Read<T> = Result<T, String>;

impl<'a> Words<'a> {
    pub(crate) fn word(&mut self) -> Read<&'a str> {
        self.0.next().ok_or_else(|| "unexpected end of line".to_owned())
    }

    pub(crate) fn end(&mut self) -> Read<()> {
        self.0.next().map_or(Ok(()), |word| Err(format!("unexpected \"{word}\"")))
    }

    pub(crate) fn expect(&mut self, word: &str) -> Read<()> {
        self.expect_one_of(&[word]).map(drop)
    }

    pub(crate) fn expect_one_of(&mut self, choices: &[&str]) -> Read<usize> {
        let word = self.word()?;
        let index = choices.iter().position(|choice| *choice == word);
        index.ok_or_else(|| {
            format!(
                "found \"{word}\", expected {}",
                choices.join(if choices.len() > 2 { ", " } else { " or " })
            )
        })
    }

    pub(crate) fn choice<T: Copy>(
        &mut self,
        all: &[T],
        name: impl Fn(T) -> &'static str,
    ) -> Read<T> {
        let names: Vec<&str> = all.iter().copied().map(name).collect();
        self.expect_one_of(&names).map(|index| all[index])
    }

    pub(crate) fn optional<T: Copy>(
        &mut self,
        all: &[T],
        name: fn(T) -> &'static str,
    ) -> Option<T> {
        all.iter().copied().find(|each| self.flag(name(*each)))
    }

    /// Takes the next word if it is a number.
    pub(crate) fn optional_number(&mut self) -> Option<u32> {
        let number = self.0.clone().next()?.parse().ok()?;
        self.0.next();
        Some(number)
    }

    /// Takes the next word if it is this one, and returns whether it is.
    pub(crate) fn flag(&mut self, word: &str) -> bool {
        let mut ahead = self.0.clone();
        let found = ahead.next() == Some(word);
        if found {
            self.0 = ahead;
        }
        found
    }

    /// The rest of the line.
    pub(crate) fn rest(&mut self) -> String {
        self.0.by_ref().collect::<Vec<_>>().join(" ")
    }

    pub(crate) fn number<T: FromStr>(&mut self) -> Read<T> {
        number(self.word()?)
    }

    /// Takes a percentage or a number of millionths, and returns millionths.
    pub(crate) fn rate<T: TryFrom<i64>>(&mut self) -> Read<T> {
        let word = self.word()?;
        let millionths = word.parse().ok().or_else(|| {
            let (sign, size) = word.strip_prefix('-').map_or((1, word), |size| (-1, size));
            Some(sign * i64::try_from(scaled(size.strip_suffix('%')?, 10_000)?).ok()?)
        });
        millionths.and_then(|rate| rate.try_into().ok()).ok_or_else(|| {
            format!("\"{word}\" is not a valid rate in whole millionths, such as 2.5% or 25000")
        })
    }

    pub(crate) fn span(&mut self) -> Read<Micros> {
        self.word()?.parse().map(|Span(span)| span)
    }

    /// Takes a signed duration. Without a unit, it is in microseconds.
    pub(crate) fn offset(&mut self) -> Read<i64> {
        let word = self.word()?;
        number(word).or_else(|error| {
            let (sign, length) = word.strip_prefix('-').map_or((1, word), |length| (-1, length));
            let Span(length) = length.parse()?;
            i64::try_from(length).map(|length| sign * length).map_err(|_| error)
        })
    }
}

pub(crate) fn number<T: FromStr>(word: &str) -> Read<T> {
    word.parse().map_err(|_| format!("\"{word}\" is not a number in the valid range"))
}
