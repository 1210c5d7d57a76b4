//! The text of a startup plan. `docs/startup-plans.md` lists the keywords.
//!
//! ```text
//!   quorate startup plan 1
//!   seed 7
//!   members 1
//!   add 2 power-loss 11 overlap 5
//!   restart 1
//!   empty-disk 1 partitioned
//! ```

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use super::plan::{Action, Interruption, MACHINES, MAX_OVERLAP, StartupPlan, Step};
use super::validation::validate;
use crate::plan::text::parser::lines;
use crate::plan::words;

const HEAD: &str = "quorate startup plan 1";
const PARTITIONED: &str = "partitioned";
const OVERLAP: &str = "overlap";
/// The settings that saved plans may still have, and the planted bug that replaces each.
const REMOVED: [(&str, &str); 2] =
    [("old-handshake", "sole-voter-ignores-evidence"), ("no-probe", "new-process-is-not-probed")];

words! {
    /// A line that applies to the whole plan.
    pub(crate) Setting {
        /// The source of all random decisions.
        Seed = "seed",
        /// The number of initial members.
        Members = "members",
    }
}

const MAX_LINES: usize = 10_000;

impl StartupPlan {
    /// Parses a plan. Also returns a warning for each line that does not do what it says, but that
    /// earlier releases accepted.
    ///
    /// # Errors
    /// A line is malformed, or any other line cannot do what it says.
    pub fn parse_with_warnings(text: &str) -> Result<(Self, Vec<String>), ParseError> {
        let mut lines = lines(text).map_err(ParseError)?.into_iter();
        if lines.len() > MAX_LINES {
            return Err(ParseError(format!("a startup plan can have at most {MAX_LINES} lines")));
        }
        if lines.next().is_none_or(|(_, line)| line != HEAD) {
            return Err(ParseError(format!("a startup plan begins with the line \"{HEAD}\"")));
        }
        let mut plan = Self { seed: 0, members: 1, steps: Vec::new() };
        let (mut settings, mut step_lines, mut warnings) =
            (BTreeMap::new(), Vec::new(), Vec::new());
        for (at, line) in lines {
            let failed = |cause| ParseError(format!("line {at}: {cause}"));
            let words: Vec<&str> = line.split_whitespace().collect();
            if let Some(setting) = Setting::ALL.iter().find(|it| it.word() == words[0]) {
                plan.set(*setting, &words[1..]).map_err(failed)?;
                let earlier: Option<usize> = settings.insert(setting, at);
                warnings
                    .extend(earlier.map(|it| (it, format!("line {at} overrides `{}`", words[0]))));
            } else if let Some((_, bug)) = REMOVED.iter().find(|(word, _)| *word == line) {
                let cause = format!("the setting `{line}` no longer exists; use BUG={bug} instead");
                warnings.push((at, cause));
            } else {
                plan.steps.push(Step::parse(&words).map_err(failed)?);
                step_lines.push(at);
            }
        }
        let ineffective = validate(&plan)
            .map_err(|(step, cause)| ParseError(format!("line {}: {cause}", step_lines[step])))?;
        warnings.extend(ineffective.into_iter().map(|(step, cause)| (step_lines[step], cause)));
        warnings.sort();
        Ok((plan, warnings.iter().map(|(at, cause)| format!("line {at}: {cause}")).collect()))
    }

    fn set(&mut self, setting: Setting, values: &[&str]) -> Result<(), String> {
        let [value] = values else {
            return Err(format!("expected one number after `{}`", setting.word()));
        };
        match setting {
            Setting::Seed => self.seed = number(value)?,
            Setting::Members => self.members = machines(value)?,
        }
        Ok(())
    }
}

impl Step {
    fn parse(words: &[&str]) -> Result<Self, String> {
        let Some(action) = Action::ALL.iter().find(|it| it.word() == words[0]) else {
            let settings = Setting::ALL.iter().map(|it| it.word());
            return Err(one_of(settings.chain(Action::ALL.iter().map(|it| it.word()))));
        };
        let mut words = words[1..].iter().copied();
        let (action, machine) = (*action, machines(words.next().unwrap_or_default())? - 1);
        let mut step =
            Self { action, machine, partitioned: false, interruption: None, overlap: None };
        while let Some(word) = words.next() {
            let mut value = || number(words.next().unwrap_or_default());
            let interruption = Interruption::ALL.iter().find(|it| it.word() == word);
            match (word, interruption) {
                (PARTITIONED, _) if !step.partitioned => step.partitioned = true,
                (OVERLAP, _) if step.overlap.is_none() => step.overlap = Some(value()?),
                (PARTITIONED | OVERLAP, _) => return Err(format!("expected `{word}` only once")),
                (_, Some(kind)) if step.interruption.is_none() => {
                    step.interruption = Some((*kind, value()?));
                }
                (_, Some(_)) => return Err("expected only one interruption".to_owned()),
                (_, None) => {
                    let interruptions = Interruption::ALL.iter().map(|it| it.word());
                    return Err(one_of(interruptions.chain([PARTITIONED, OVERLAP])));
                }
            }
        }
        if step.overlap > Some(MAX_OVERLAP) {
            return Err(format!("expected an overlap of at most {MAX_OVERLAP} ticks"));
        }
        Ok(step)
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.action.word(), self.machine + 1)?;
        if self.partitioned {
            write!(f, " {PARTITIONED}")?;
        }
        self.interruption.map_or(Ok(()), |(kind, n)| write!(f, " {} {n}", kind.word()))?;
        self.overlap.map_or(Ok(()), |ticks| write!(f, " {OVERLAP} {ticks}"))
    }
}

impl fmt::Display for StartupPlan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{HEAD}\nseed {}\nmembers {}", self.seed, self.members)?;
        self.steps.iter().try_for_each(|step| writeln!(f, "{step}"))
    }
}

/// Why a text is not a startup plan.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ParseError(String);

impl fmt::Display for ParseError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for ParseError {}

impl FromStr for StartupPlan {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<Self, ParseError> {
        Self::parse_with_warnings(text).map(|(plan, _)| plan)
    }
}

fn one_of(words: impl Iterator<Item = &'static str>) -> String {
    format!("expected one of {}", words.collect::<Vec<_>>().join(", "))
}

fn number(word: &str) -> Result<u64, String> {
    word.parse().map_err(|_| "expected a number".to_owned())
}

fn machines(word: &str) -> Result<usize, String> {
    let count = word.parse().ok().filter(|count| (1..=MACHINES).contains(count));
    count.ok_or_else(|| format!("expected a number from 1 to {MACHINES}"))
}
