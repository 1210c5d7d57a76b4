//! Reads the lines of a plan in any format, and reports problems with their line numbers.

use std::collections::{BTreeMap, BTreeSet};

use super::numbers::Numbers;
use super::{Format, PlanError, Read, Words, format2, workload};
use crate::plan::domain::{Domain as _, Number};
use crate::plan::validation::{Line, Problem, Severity, problems};
use crate::plan::{Fault, LinkLatency, Op, Plan, Setting, Settings};

/// A parsed plan, with its format and warnings.
#[derive(Clone, Debug)]
pub struct Parsed {
    /// The plan.
    pub plan: Plan,
    /// The format of the text.
    pub format: Format,
    /// Warnings about lines that have no effect, or a different one than written.
    pub warnings: Vec<String>,
    /// The settings as written, in format 2.
    pub(crate) numbers: Numbers,
}

/// The number and the text of a line.
pub(crate) type Source<'a> = (usize, &'a str);

struct Parser<'a> {
    parsed: Parsed,
    /// The lines that may occur only once, by keyword.
    settings: BTreeMap<&'a str, Source<'a>>,
    latencies: Vec<Source<'a>>,
    faults: Numbered<'a>,
    ops: Numbered<'a>,
    workload: u64,
    /// The operations that `repeat` lines have added.
    repeated: u64,
}

/// The lines of the faults, or of the operations.
struct Numbered<'a> {
    sources: Vec<Source<'a>>,
    /// The numbers that lines name. A line without one gets the next that is free.
    explicit: BTreeSet<u32>,
    last_assigned: u32,
}

impl Parsed {
    /// Reads a plan.
    ///
    /// # Errors
    /// The plan cannot run, or it is in format 3 and a line cannot mean what it says.
    pub fn new(text: &str) -> Result<Self, PlanError> {
        let parsed = Self::lenient(text)?;
        if parsed.format == Format::V3 && !parsed.warnings.is_empty() {
            return Err(PlanError(parsed.warnings.join("\n")));
        }
        Ok(parsed)
    }

    /// Like [`Self::new`], but format 3 gets warnings too. A later setting overrides an earlier one.
    ///
    /// # Errors
    /// The plan cannot run.
    pub fn lenient(text: &str) -> Result<Self, PlanError> {
        let lines = lines(text);
        let format = read_header(lines.first().map_or("", |(_, line)| line)).map_err(PlanError)?;
        Self::from_lines(format, &lines[1..])
    }

    /// Like [`Self::lenient`], for the lines after the header.
    pub(crate) fn from_lines(format: Format, lines: &[Source<'_>]) -> Result<Self, PlanError> {
        let (plan, numbers) = (Plan::default(), Numbers::when_omitted());
        let mut parser = Parser {
            parsed: Self { plan, format, warnings: Vec::new(), numbers },
            settings: BTreeMap::new(),
            latencies: Vec::new(),
            faults: Numbered::new("fault", lines),
            ops: Numbered::new("op", lines),
            workload: 0,
            repeated: 0,
        };
        for source in lines {
            parser.read(*source).map_err(|reason| PlanError(message(*source, &reason)))?;
        }
        parser.finish().map_err(PlanError)
    }
}

/// Returns the lines that are not blank, without their comments.
pub(crate) fn lines(text: &str) -> Vec<Source<'_>> {
    let lines = text.lines().flat_map(|line| line.split('\r'));
    let lines = lines.map(|line| line.split('#').next().unwrap_or_default().trim());
    (1..).zip(lines).filter(|(_, line)| !line.is_empty()).collect()
}

fn read_header(line: &str) -> Read<Format> {
    match line.split_whitespace().collect::<Vec<_>>()[..] {
        ["quorate", "plan", number] => match number.parse() {
            Ok(1 | 2) => Ok(Format::V2),
            Ok(3) => Ok(Format::V3),
            _ => Err(format!("unknown plan format {number}; this release reads formats 1 to 3")),
        },
        ["quorate", "startup", ..] => Err("this is a startup plan; use `make startup`".to_owned()),
        ["quorate", "experiment", ..] => {
            Err("this is an experiment; use `make experiment`".to_owned())
        }
        _ => Err("a plan must begin with the line \"quorate plan 3\"".to_owned()),
    }
}

pub(crate) fn message((number, line): Source<'_>, reason: &str) -> String {
    format!("line {number}: {reason}: {line}")
}

impl<'a> Parser<'a> {
    fn read(&mut self, source: Source<'a>) -> Read<()> {
        let mut words = Words(source.1.split_whitespace());
        let Parsed { plan, format, numbers, warnings } = &mut self.parsed;
        if *format == Format::V2 {
            format2::check_notation(source.1)?;
        }
        let mut keyword = words.word()?;
        match keyword {
            "fault" => {
                let id = self.faults.number(source, &mut words);
                let rest = format2::new_keywords(&words.rest());
                let mut words = Words(rest.split_whitespace());
                plan.faults.push(Fault::read(id, &mut words)?);
                return words.end();
            }
            "op" => return self.read_op(source, source.1),
            "expect" if source.1.split_whitespace().nth(1) == Some("bug") => {
                keyword = "expect bug";
                plan.expect.read(&mut words)?;
            }
            "expect" => return plan.expect.read(&mut words),
            _ if *format == Format::V2 => numbers.read(keyword, &mut words)?,
            "link-latency" => {
                plan.latencies.push(LinkLatency::read(&mut words)?);
                self.latencies.push(source);
                return Ok(());
            }
            "repeat" => return self.read_repeated(source, &mut words),
            "workload" => {
                self.workload = Number(1..=workload::MAX_OPERATIONS).parse(words.word()?)?;
            }
            "thread-stall-rate" => plan.settings.thread_stall_rate = words.rate()?,
            _ => (find_setting(keyword)?.parse)(&mut plan.settings, &words.rest())?,
        }
        if let Some((earlier, _)) = self.settings.insert(keyword, source) {
            warnings.push(message(source, &format!("line {earlier} has already set {keyword}")));
        }
        words.end()
    }

    fn read_op(&mut self, source: Source<'a>, line: &str) -> Read<()> {
        let mut words = Words(line.split_whitespace());
        words.expect("op")?;
        let number = self.ops.number(source, &mut words);
        self.parsed.plan.ops.push(Op::read(number, &mut words)?);
        words.end()
    }

    fn read_repeated(&mut self, source: Source<'a>, words: &mut Words<'_>) -> Read<()> {
        let max = workload::MAX_OPERATIONS;
        let (count, line) = (Number(1..=max).parse(words.word()?)?, words.rest());
        self.repeated += count;
        if self.repeated > max {
            return Err(format!("a plan can repeat at most {max} operations in total"));
        }
        (0..count).try_for_each(|_| self.read_op(source, &line))
    }

    fn finish(mut self) -> Read<Parsed> {
        if self.parsed.format == Format::V2 {
            self.parsed.plan.settings = self.parsed.numbers.decode();
            for (keyword, meaning) in self.parsed.numbers.adjusted() {
                let warning = |source: &Source<'_>| message(*source, &format!("runs as {meaning}"));
                self.parsed.warnings.extend(self.settings.get(keyword).map(warning));
            }
        }
        if let Some(source) = self.settings.get("workload").copied() {
            for line in workload::lines(self.workload, &self.parsed.plan.settings) {
                self.read_op(source, &line)?;
            }
        }
        for Problem { line, reason, severity } in problems(&self.parsed.plan) {
            let is_fatal = severity == Severity::Fatal;
            let text = match self.source(line) {
                Some(source) => message(source, &reason),
                None if self.parsed.format == Format::V2 && !is_fatal => continue,
                None => format!("by default, {}: {reason}", line.text(&self.parsed.plan)),
            };
            if is_fatal {
                return Err(text);
            }
            self.parsed.warnings.push(text);
        }
        self.parsed.warnings.dedup();
        Ok(self.parsed)
    }

    fn source(&self, line: Line) -> Option<Source<'a>> {
        match (line, self.parsed.format) {
            (Line::Latency(index), _) => Some(self.latencies[index]),
            (Line::Fault(index), _) => Some(self.faults.sources[index]),
            (Line::Op(index), _) => Some(self.ops.sources[index]),
            (Line::Setting(it), Format::V3) => self.settings.get(it.keyword().as_str()).copied(),
            (Line::Setting(it), Format::V2) => self.settings.get(Numbers::keyword_of(it)?).copied(),
        }
    }
}

fn find_setting(keyword: &str) -> Read<&'static Setting> {
    if let Some(found) = Settings::ALL.iter().find(|setting| setting.keyword() == keyword) {
        return Ok(found);
    }
    let renamed = Settings::ALL.iter().find(|it| Numbers::keyword_of(it) == Some(keyword));
    let is_similar =
        |it: &&Setting| strsim::osa_distance(&it.keyword(), &keyword.to_lowercase()) <= 2;
    Err(match renamed.or_else(|| Settings::ALL.iter().find(is_similar)) {
        Some(setting) => format!("unknown setting; did you mean {}?", setting.keyword()),
        None if Numbers::KEYWORDS.iter().any(|(old, _)| *old == keyword) => {
            "this setting is from format 2; docs/plans.md lists its successors".to_owned()
        }
        None => "unknown setting; see docs/plans.md".to_owned(),
    })
}

impl<'a> Numbered<'a> {
    fn new(keyword: &str, lines: &[Source<'_>]) -> Self {
        let explicit = lines.iter().filter_map(|(_, line)| {
            let mut words = Words(line.split_whitespace());
            words.flag(keyword).then(|| words.optional_number())?
        });
        Self { sources: Vec::new(), explicit: explicit.collect(), last_assigned: 0 }
    }

    /// Records a line, and returns its number.
    fn number(&mut self, source: Source<'a>, words: &mut Words<'_>) -> u32 {
        self.sources.push(source);
        words.optional_number().unwrap_or_else(|| {
            self.last_assigned += 1;
            while self.explicit.contains(&self.last_assigned) {
                self.last_assigned += 1;
            }
            self.last_assigned
        })
    }
}
