//! Reads an experiment file, and expands its grid into variants.
//!
//! Every variant is validated before any runs. Its lines keep their numbers in the file, so the
//! errors of the plan parser point to what the user wrote.

use std::collections::BTreeSet;
use std::ops::Range;
use std::str::FromStr;

use super::{Experiment, ExperimentError, LeaderCrash, Model, cluster, variant_name};
use crate::plan::text::parser::{MAX_EXPANDED_BYTES, Source, lines, message};
use crate::plan::upgrade;

const DEFAULT_SEEDS: Range<u64> = 1..21;
/// A plot has a row for each variant.
const MAX_VARIANTS: usize = 256;
const MAX_AXES: usize = 8;
const MAX_LINES: usize = 20_000;
/// The limit on the characters of a name or a label.
const MAX_LABEL: usize = 200;
/// A variant adds these lines to the common ones. Any other replaces the one with its keyword.
const REPEATABLE: [&str; 5] = ["fault", "op", "repeat", "link-latency", "expect"];

/// The number and the text of a line.
type Line = (usize, String);

#[derive(Default)]
struct Grid<'a> {
    common: Vec<Source<'a>>,
    axes: Vec<Axis<'a>>,
    seeds: Option<(Source<'a>, Range<u64>)>,
}

struct Axis<'a> {
    name: &'a str,
    has_cases: bool,
    values: Vec<Value<'a>>,
}

struct Value<'a> {
    label: &'a str,
    lines: Vec<Line>,
}

impl FromStr for Experiment {
    type Err = ExperimentError;

    fn from_str(text: &str) -> Result<Self, ExperimentError> {
        parse(text).map_err(ExperimentError)
    }
}

fn parse(text: &str) -> Result<Experiment, String> {
    let lines = lines(text)?;
    if lines.len() > MAX_LINES {
        return Err(format!("an experiment can have at most {MAX_LINES} lines"));
    }
    let header = lines.first().map_or("", |(_, line)| line);
    if !header.split_whitespace().eq(["quorate", "experiment", "2"])
        && !upgrade::is_old_experiment(header)
    {
        return Err("an experiment must begin with the line \"quorate experiment 2\"".to_owned());
    }
    let mut grid = Grid::default();
    for source in &lines[1..] {
        grid.read(*source, &lines).map_err(|reason| message(*source, &reason))?;
    }
    let axes: Vec<String> = grid.axes.iter().map(|axis| axis.name.to_owned()).collect();
    let mut variants = Vec::new();
    for values in grid.combinations() {
        let labels: Vec<String> = values.iter().map(|value| value.label.to_owned()).collect();
        let model = grid.model(header, &values).map_err(|error| match axes.is_empty() {
            true => error,
            false => format!("with {}: {error}", variant_name(&axes, &labels)),
        })?;
        variants.push((labels, model));
    }
    let experiment = Experiment { axes, variants, seeds: DEFAULT_SEEDS };
    let Some((source, seeds)) = grid.seeds else { return Ok(experiment) };
    experiment.with_seeds(seeds).map_err(|error| message(source, &error.0))
}

impl<'a> Grid<'a> {
    fn read(&mut self, source: Source<'a>, file: &[Source<'_>]) -> Result<(), String> {
        match first_word(source.1) {
            ("seeds", range) => {
                let seeds = quorate_seeds::parse_seeds(range).map_err(|error| error.to_string())?;
                if let Some(((earlier, _), _)) = self.seeds.replace((source, seeds)) {
                    return Err(format!("line {earlier} has already set seeds"));
                }
            }
            ("vary", rest) => self.read_vary(source.0, rest, file)?,
            ("case", rest) => self.read_case(source.0, rest)?,
            _ => self.common.push(source),
        }
        let variants: usize = self.axes.iter().map(|axis| axis.values.len()).product();
        if variants > MAX_VARIANTS || self.axes.len() > MAX_AXES {
            return Err(format!("the limits are {MAX_AXES} axes and {MAX_VARIANTS} variants"));
        }
        Ok(())
    }

    fn read_vary(
        &mut self,
        number: usize,
        text: &'a str,
        file: &[Source<'_>],
    ) -> Result<(), String> {
        let (word, labels) = first_word(text);
        if labels.is_empty() {
            return Err("expected a name and its values, such as \"vary members 3 5\"".to_owned());
        }
        let name = word.strip_prefix('$').unwrap_or(word);
        let uses_it = |(other, line): &Source<'_>| {
            *other != number && line.split('$').skip(1).any(|it| split_name(it).0 == name)
        };
        if name != word && !file.iter().any(uses_it) {
            return Err(format!("no line uses {word}"));
        }
        let axis = self.axis(name, false)?;
        for label in labels.split_whitespace().take(MAX_VARIANTS + 1) {
            if axis.values.iter().any(|value| value.label == label) {
                return Err(format!("{label} is listed twice"));
            }
            check_label(label)?;
            let setting = (name == word).then(|| (number, format!("{name} {label}")));
            axis.values.push(Value { label, lines: setting.into_iter().collect() });
        }
        Ok(())
    }

    fn read_case(&mut self, number: usize, text: &'a str) -> Result<(), String> {
        let (head, body) = text.split_once(':').unwrap_or_default();
        let (name, label) = first_word(head);
        if label.is_empty() {
            return Err("expected \"case AXIS LABEL: LINE\"".to_owned());
        }
        check_label(label)?;
        let lines = body.split('|').map(str::trim).filter(|line| !line.is_empty());
        let lines = lines.map(|line| (number, line.to_owned()));
        let values = &mut self.axis(name, true)?.values;
        let is_same =
            |value: &&mut Value<'_>| value.label.split_whitespace().eq(label.split_whitespace());
        match values.iter_mut().find(is_same) {
            Some(value) => value.lines.extend(lines),
            None => values.push(Value { label, lines: lines.collect() }),
        }
        Ok(())
    }

    /// Adds an axis, or returns the one that earlier cases began.
    fn axis(&mut self, name: &'a str, has_cases: bool) -> Result<&mut Axis<'a>, String> {
        if name.is_empty() || split_name(name).0 != name {
            return Err("a name consists of letters, digits and hyphens".to_owned());
        }
        check_label(name)?;
        let index = self.axes.iter().position(|axis| axis.name == name).unwrap_or(self.axes.len());
        match self.axes.get(index) {
            None => self.axes.push(Axis { name, has_cases, values: Vec::new() }),
            Some(axis) if axis.has_cases && has_cases => {}
            Some(_) => return Err(format!("an earlier line already varies {name}")),
        }
        Ok(&mut self.axes[index])
    }

    fn combinations(&self) -> Vec<Vec<&Value<'a>>> {
        self.axes.iter().fold(vec![Vec::new()], |prefixes, axis| {
            let longer = prefixes.iter().flat_map(|prefix| {
                axis.values.iter().map(move |value| [&prefix[..], &[value]].concat())
            });
            longer.collect()
        })
    }

    fn model(&self, header: &str, values: &[&Value<'_>]) -> Result<Model, String> {
        let own = values.iter().flat_map(|it| &it.lines).map(|(number, line)| (*number, &**line));
        let replaced = BTreeSet::from_iter(own.clone().map(|(_, line)| first_word(line).0));
        let stays = |(_, line): &Source<'_>| {
            let keyword = first_word(line).0;
            REPEATABLE.contains(&keyword) || !replaced.contains(keyword)
        };
        let mut lines: Vec<Line> = Vec::new();
        let mut remaining = MAX_EXPANDED_BYTES;
        for source in self.common.iter().copied().filter(stays).chain(own) {
            let line = self.substitute(source, values, remaining)?;
            remaining -= line.len();
            lines.push((source.0, line));
        }
        // A client sends its operations in the order of the file.
        lines.sort_by_key(|(number, _)| *number);
        let mut lines = lines.iter().map(|(number, line)| (*number, line.as_str())).collect();
        take(&mut lines, "seed", |_| {
            Err::<(), _>("use a line such as \"seeds 1..101\"".to_owned())
        })?;
        let is_cluster = take(&mut lines, "model", |name| match name {
            "cluster" | "leader-crash" => Ok(name == "cluster"),
            _ => Err("expected cluster or leader-crash".to_owned()),
        })?;
        if is_cluster.unwrap_or(true) {
            cluster::Setup::read(header, lines).map(Model::Cluster)
        } else {
            LeaderCrash::read(lines).map(Model::LeaderCrash)
        }
    }

    /// Replaces each `$name` with the variant's value on that axis, within `limit` bytes.
    fn substitute(
        &self,
        source: Source<'_>,
        values: &[&Value<'_>],
        limit: usize,
    ) -> Result<String, String> {
        let mut parts = source.1.split('$');
        let mut line = parts.next().unwrap_or_default().to_owned();
        for (name, rest) in parts.map(split_name) {
            let axis = self.axes.iter().position(|axis| axis.name == name);
            let axis = axis.ok_or_else(|| message(source, &format!("no line varies ${name}")))?;
            line.extend([values[axis].label, rest]);
            if line.len() > limit {
                break;
            }
        }
        if line.len() > limit {
            let reason = format!("a variant exceeds the limit of {} MiB", MAX_EXPANDED_BYTES >> 20);
            return Err(message(source, &reason));
        }
        Ok(line)
    }
}

fn check_label(label: &str) -> Result<(), String> {
    if label.chars().count() > MAX_LABEL {
        return Err(format!("a name or a label can have at most {MAX_LABEL} characters"));
    }
    Ok(())
}

/// Removes the line with this keyword, and parses the rest of it.
pub(crate) fn take<T>(
    lines: &mut Vec<Source<'_>>,
    keyword: &str,
    parse: impl Fn(&str) -> Result<T, String>,
) -> Result<Option<T>, String> {
    let mut found = lines.extract_if(.., |(_, line)| first_word(line).0 == keyword);
    let Some(first) = found.next() else { return Ok(None) };
    if let Some(second) = found.next() {
        return Err(message(second, &format!("line {} has already set {keyword}", first.0)));
    }
    parse(first_word(first.1).1).map(Some).map_err(|reason| message(first, &reason))
}

fn first_word(text: &str) -> (&str, &str) {
    let (word, rest) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
    (word, rest.trim())
}

fn split_name(text: &str) -> (&str, &str) {
    text.split_at(text.find(|it: char| !it.is_alphanumeric() && it != '-').unwrap_or(text.len()))
}
