//! Reads the lines of a plan, and reports problems with their line numbers.

use std::collections::{BTreeMap, BTreeSet};

use super::{HEADER, PlanError, Read, Words, workload};
use crate::plan::domain::{Domain as _, Number};
use crate::plan::validation::{Line, Problem, Severity, problems};
use crate::plan::{Fault, LinkLatency, Op, Plan, Setting, Settings, upgrade};

/// The limit on the text that `repeat` lines stand for, and that of an experiment's variant.
pub(crate) const MAX_EXPANDED_BYTES: usize = 2 << 20;
/// The limit on the faults, and on the link latencies.
const MAX_FAULTS: usize = 10_000;
const MAX_OPERATIONS: usize = 50_000;
/// A message quotes at most this many characters of a line.
const MAX_QUOTED: usize = 200;

/// A parsed plan, and what the user should know about its lines.
#[derive(Clone, Debug, Default)]
pub struct Parsed {
    /// The plan.
    pub plan: Plan,
    /// The lines that have no effect, or a different one than written.
    pub problems: Vec<String>,
    /// What the upgrade of a saved plan has changed.
    pub warnings: Vec<String>,
}

/// The number and the text of a line.
pub(crate) type Source<'a> = (usize, &'a str);

/// What the parser reads. It differs from its line only if the plan was upgraded.
pub(crate) struct Statement<'a> {
    /// The line that messages quote, or `None` for a default.
    pub source: Option<Source<'a>>,
    pub text: String,
}

struct Parser<'a> {
    parsed: Parsed,
    /// The statements that may occur only once, by keyword.
    settings: BTreeMap<&'a str, &'a Statement<'a>>,
    latencies: Vec<&'a Statement<'a>>,
    faults: Numbered<'a>,
    ops: Numbered<'a>,
    workload: u64,
    /// The operations that `repeat` lines have added.
    repeated: u64,
    /// The length of their text.
    repeated_bytes: usize,
}

/// The lines of the faults, or of the operations.
struct Numbered<'a> {
    statements: Vec<&'a Statement<'a>>,
    /// The numbers that lines name. A line without one gets the next that is free.
    explicit: BTreeSet<u32>,
    last_assigned: u32,
}

impl Parsed {
    /// Reads a plan.
    ///
    /// # Errors
    /// The plan cannot run, or a line cannot mean what it says.
    pub fn new(text: &str) -> Result<Self, PlanError> {
        let parsed = Self::lenient(text)?;
        if !parsed.problems.is_empty() {
            return Err(PlanError(parsed.problems.join("\n")));
        }
        Ok(parsed)
    }

    /// Like [`Self::new`], but accepts a plan with problems. A later setting overrides an earlier one.
    ///
    /// # Errors
    /// The plan cannot run.
    pub fn lenient(text: &str) -> Result<Self, PlanError> {
        let lines = lines(text).map_err(PlanError)?;
        match read_header(lines.first().map_or("", |(_, line)| line)).map_err(PlanError)? {
            "4" => Self::from_statements(&Statement::all(&lines[1..])),
            other => upgrade::read_plan(other, &lines[1..]),
        }
    }

    /// Like [`Self::new`], for the plan in a playground link.
    ///
    /// # Errors
    /// The same.
    pub fn from_link(text: &str) -> Result<Self, PlanError> {
        let lines = lines(text).map_err(PlanError)?;
        match read_header(lines.first().map_or("", |(_, line)| line)).map_err(PlanError)? {
            "4" => Self::new(text),
            other => upgrade::read_link(other, &lines[1..]),
        }
    }

    /// Like [`Self::lenient`], for what follows the header.
    pub(crate) fn from_statements(statements: &[Statement<'_>]) -> Result<Self, PlanError> {
        let mut parser = Parser {
            parsed: Self::default(),
            settings: BTreeMap::new(),
            latencies: Vec::new(),
            faults: Numbered::new("fault", statements),
            ops: Numbered::new("op", statements),
            workload: 0,
            repeated: 0,
            repeated_bytes: 0,
        };
        for statement in statements {
            if let Err(reason) = parser.read(statement).and_then(|()| parser.check_size()) {
                let reason = upgrade::explain(&statement.text).unwrap_or(reason);
                return Err(PlanError(statement.message(&reason)));
            }
        }
        parser.finish().map_err(PlanError)
    }
}

impl<'a> Statement<'a> {
    pub(crate) fn written(source: Source<'a>) -> Self {
        Self { source: Some(source), text: source.1.to_owned() }
    }

    pub(crate) fn all(lines: &[Source<'a>]) -> Vec<Self> {
        lines.iter().copied().map(Self::written).collect()
    }

    pub(crate) fn keyword(&self) -> &str {
        self.text.split_whitespace().next().unwrap_or_default()
    }

    pub(crate) fn message(&self, reason: &str) -> String {
        match self.source {
            Some(source) => message(source, reason),
            None => format!("by default, {}: {reason}", self.text),
        }
    }
}

/// Returns the lines that are not blank, without their comments. Their words reach terminals and
/// plots, so a control character is an error.
pub(crate) fn lines(text: &str) -> Read<Vec<Source<'_>>> {
    let lines = text.lines().flat_map(|line| line.split('\r'));
    let lines = lines.map(|line| line.split('#').next().unwrap_or_default().trim());
    let lines = Vec::from_iter((1..).zip(lines).filter(|(_, line)| !line.is_empty()));
    let is_invalid =
        |it: &char| (it.is_control() && *it != '\t') || "\u{fffe}\u{ffff}".contains(*it);
    for (number, line) in &lines {
        if let Some(found) = line.chars().find(is_invalid) {
            return Err(format!("line {number}: remove the control character {found:?}"));
        }
    }
    Ok(lines)
}

/// Returns the number of the format.
fn read_header(line: &str) -> Read<&str> {
    match line.split_whitespace().collect::<Vec<_>>()[..] {
        ["quorate", "plan", number] => Ok(number),
        ["quorate", "startup", ..] => Err("this is a startup plan; use `make startup`".to_owned()),
        ["quorate", "experiment", ..] => {
            Err("this is an experiment; use `make experiment`".to_owned())
        }
        _ => Err(format!("a plan must begin with the line \"{HEADER}\"")),
    }
}

pub(crate) fn message((number, line): Source<'_>, reason: &str) -> String {
    format!("line {number}: {}: {}", shortened(reason, 2 * MAX_QUOTED), shortened(line, MAX_QUOTED))
}

fn shortened(text: &str, length: usize) -> String {
    match text.char_indices().nth(length) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

impl<'a> Parser<'a> {
    fn read(&mut self, statement: &'a Statement<'a>) -> Read<()> {
        let mut words = Words(statement.text.split_whitespace());
        let Parsed { plan, problems, .. } = &mut self.parsed;
        let mut keyword = words.word()?;
        match keyword {
            "fault" => {
                let id = self.faults.number(statement, &mut words);
                plan.faults.push(Fault::read(id, &mut words)?);
                return words.end();
            }
            "op" => return self.read_op(statement, &statement.text),
            "expect" if statement.text.split_whitespace().nth(1) == Some("bug") => {
                keyword = "expect bug";
                plan.expect.read(&mut words)?;
            }
            "expect" => return plan.expect.read(&mut words),
            "link-latency" => {
                plan.latencies.push(LinkLatency::read(&mut words)?);
                self.latencies.push(statement);
                return Ok(());
            }
            "repeat" => return self.read_repeated(statement, &mut words),
            "workload" => {
                self.workload = Number(1..=workload::MAX_OPERATIONS).parse(words.word()?)?;
            }
            "thread-stall-rate" => plan.settings.thread_stall_rate = words.rate()?,
            _ => (find_setting(keyword)?.parse)(&mut plan.settings, &words.rest())?,
        }
        let earlier = self.settings.insert(keyword, statement);
        if let Some((number, _)) = earlier.and_then(|it| it.source) {
            problems.push(statement.message(&format!("line {number} has already set {keyword}")));
        }
        words.end()
    }

    fn read_op(&mut self, statement: &'a Statement<'a>, line: &str) -> Read<()> {
        let mut words = Words(line.split_whitespace());
        words.expect("op")?;
        let number = self.ops.number(statement, &mut words);
        self.parsed.plan.ops.push(Op::read(number, &mut words)?);
        words.end()
    }

    fn read_repeated(&mut self, statement: &'a Statement<'a>, words: &mut Words<'_>) -> Read<()> {
        let max = workload::MAX_OPERATIONS;
        let (count, line) = (Number(1..=max).parse(words.word()?)?, words.rest());
        self.repeated += count;
        if self.repeated > max {
            return Err(format!("a plan can repeat at most {max} operations in total"));
        }
        self.repeated_bytes +=
            line.len().saturating_mul(count as usize).min(MAX_EXPANDED_BYTES + 1);
        if self.repeated_bytes > MAX_EXPANDED_BYTES {
            let limit = MAX_EXPANDED_BYTES >> 20;
            return Err(format!("the repeated operations exceed the limit of {limit} MiB of text"));
        }
        (0..count).try_for_each(|_| self.read_op(statement, &line))
    }

    fn check_size(&self) -> Read<()> {
        let Plan { faults, latencies, ops, .. } = &self.parsed.plan;
        for (count, limit, what) in [
            (faults.len(), MAX_FAULTS, "faults in total"),
            (latencies.len(), MAX_FAULTS, "link latencies"),
            (ops.len() + self.workload as usize, MAX_OPERATIONS, "operations in total"),
        ] {
            if count > limit {
                return Err(format!("a plan can have at most {limit} {what}"));
            }
        }
        Ok(())
    }

    fn finish(mut self) -> Read<Parsed> {
        if let Some(statement) = self.settings.get("workload").copied() {
            for line in workload::lines(self.workload, &self.parsed.plan.settings) {
                self.read_op(statement, &line)?;
            }
        }
        for Problem { line, reason, severity } in problems(&self.parsed.plan) {
            let text = match self.statement(line) {
                Some(statement) => statement.message(&reason),
                None => format!("by default, {}: {reason}", line.text(&self.parsed.plan)),
            };
            if severity == Severity::Fatal {
                return Err(text);
            }
            self.parsed.problems.push(text);
        }
        self.parsed.problems.dedup();
        Ok(self.parsed)
    }

    fn statement(&self, line: Line) -> Option<&'a Statement<'a>> {
        match line {
            Line::Latency(index) => Some(self.latencies[index]),
            Line::Fault(index) => Some(self.faults.statements[index]),
            Line::Op(index) => Some(self.ops.statements[index]),
            Line::Setting(setting) => self.settings.get(setting.keyword().as_str()).copied(),
        }
    }
}

fn find_setting(keyword: &str) -> Read<&'static Setting> {
    if let Some(found) = Settings::ALL.iter().find(|setting| setting.keyword() == keyword) {
        return Ok(found);
    }
    let is_similar =
        |it: &&Setting| strsim::osa_distance(&it.keyword(), &keyword.to_lowercase()) <= 2;
    Err(match Settings::ALL.iter().find(is_similar) {
        Some(setting) => format!("unknown setting; did you mean {}?", setting.keyword()),
        None => "unknown setting; see docs/plans.md".to_owned(),
    })
}

impl<'a> Numbered<'a> {
    fn new(keyword: &str, statements: &[Statement<'_>]) -> Self {
        let explicit = statements.iter().filter_map(|statement| {
            let mut words = Words(statement.text.split_whitespace());
            words.flag(keyword).then(|| words.optional_number())?
        });
        Self { statements: Vec::new(), explicit: explicit.collect(), last_assigned: 0 }
    }

    /// Records a statement, and returns its number.
    fn number(&mut self, statement: &'a Statement<'a>, words: &mut Words<'_>) -> u32 {
        self.statements.push(statement);
        words.optional_number().unwrap_or_else(|| {
            self.last_assigned += 1;
            while self.explicit.contains(&self.last_assigned) {
                self.last_assigned += 1;
            }
            self.last_assigned
        })
    }
}
