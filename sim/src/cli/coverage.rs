//! `quorate-sim coverage`: which lines of the core no run of some seeds has reached.
//!
//! ```text
//!   counter --> a stretch of the program without a branch --debug information--> files and lines
//! ```
//! A line may be in the program many times, since functions are inlined and instantiated. It is reached if
//! any of these is.
//!
//! Left out are generated code, files that only hold planted bugs, parts that run elsewhere, and what
//! `source.rs` says. What no seed can reach counts as not reached, and is not printed if the list in
//! `explained.rs` has a reason for it.
//!
//! Not here: the counters (`quorate-reached`), and who runs the seeds (`workers.rs`).

mod explained;
mod source;
mod workers;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::{fmt, fs};

use addr2line::Context;
use addr2line::gimli::{Dwarf, EndianSlice, NativeEndian, SectionId};
use clap::Args;
use object::{File, Object as _, ObjectSection as _};
use quorate_reached::{is_counting, places};

use crate::{Answer, CliError, seeds};

use explained::Explained;
use workers::Worker;

/// What is looked at.
const ROOT: &str = "core/src/";
/// Files with nothing but planted bugs.
const PLANTED: [&str; 2] = ["bugs.rs", "planted.rs"];
/// Parts that are in no simulated cluster, and the small worlds of their own in which they run.
const ELSEWHERE: [(&str, &str); 2] = [
    ("core/src/discovery/", "core/tests/suite/discovery.rs"),
    ("core/src/proxy/", "core/tests/suite/proxy/"),
];

/// What to run.
#[derive(Args)]
pub struct CoverageArgs {
    /// The seeds, as 1..1000 (the end is not included).
    #[arg(long, value_parser = seeds, default_value = "1..10001")]
    seeds: Range<u64>,
    #[command(flatten)]
    worker: Option<Worker>,
}

/// Of each line that has code, whether each part of it was reached, by column.
type Lines = BTreeMap<u32, BTreeMap<u32, bool>>;

/// Runs the seeds and prints what they have not reached.
pub fn coverage(args: &CoverageArgs) -> Answer {
    if !is_counting() {
        return Err(CliError("this build counts nothing: use make coverage".to_owned()));
    }
    if let Some(worker) = args.worker {
        return Ok(worker.work(&args.seeds));
    }
    let lines = |reached: &BTreeSet<usize>| {
        lines(reached).map_err(|why| CliError(format!("no debug information: {why}")))
    };
    if lines(&BTreeSet::new())?.is_empty() {
        let why = "this build has no line tables: use make coverage, and do not strip the program";
        return Err(CliError(why.to_owned()));
    }
    let mut explained = Explained::read().map_err(CliError)?;
    let outcome = workers::run(&args.seeds)
        .map_err(|why| CliError(format!("a process that runs seeds has failed: {why}")))?;
    show(&lines(&outcome.reached)?, &mut explained);
    Ok(outcome.passed)
}

/// The lines of each file of the core.
fn lines(reached: &BTreeSet<usize>) -> Result<BTreeMap<String, Lines>, Box<dyn std::error::Error>> {
    let bytes = fs::read(std::env::current_exe()?)?;
    let program = File::parse(&*bytes)?;
    let section = |id: SectionId| -> Result<_, object::Error> {
        let section = program.section_by_name(id.name());
        let bytes = section.map(|section| section.data()).transpose()?.unwrap_or_default();
        Ok(EndianSlice::new(bytes, NativeEndian))
    };
    let program = Context::from_dwarf(Dwarf::load(section)?)?;
    let places = places().into_iter().enumerate().filter(|(_, place)| *place > 0);
    let mut stretches: Vec<(u64, bool)> =
        places.map(|(counter, place)| (place as u64, reached.contains(&counter))).collect();
    stretches.sort_unstable();
    let mut files: BTreeMap<String, Lines> = BTreeMap::new();
    for pair in stretches.windows(2) {
        let ((from, is_reached), (to, _)) = (pair[0], pair[1]);
        for (_, _, location) in program.find_location_range(from, to)? {
            // What the compiler has added has no column.
            let column = location.column.filter(|column| *column > 0);
            let (Some(file), Some(line), Some(column)) =
                (location.file.and_then(of_core), location.line, column)
            else {
                continue;
            };
            if !files.contains_key(file) {
                files.insert(file.to_owned(), Lines::new());
            }
            if let Some(lines) = files.get_mut(file) {
                *lines.entry(line).or_default().entry(column).or_default() |= is_reached;
            }
        }
    }
    Ok(files)
}

/// The path within the repository, if it is a file of the core that counts.
fn of_core(file: &str) -> Option<&str> {
    let (before, file) = file.split_at(file.find(ROOT)?);
    // The library that comes with the compiler has a folder of that name.
    let counts = !before.ends_with("library/")
        && !PLANTED.iter().any(|name| file.ends_with(name))
        && !ELSEWHERE.iter().any(|(part, _)| file.starts_with(part));
    counts.then_some(file)
}

/// Where a function is inlined, nothing is left of the line on which it begins. So that counts as reached
/// if anything of the function was.
fn with_functions(lines: &Lines, text: &[&str]) -> Lines {
    let (mut lines, begins) = (lines.clone(), source::functions(text));
    for (place, begin) in begins.iter().enumerate() {
        let end = begins.get(place + 1).copied().unwrap_or(u32::MAX);
        let mut inside = lines.range(begin + 1..end).flat_map(|(_, parts)| parts.values());
        if inside.any(|reached| *reached)
            && let Some(parts) = lines.get_mut(begin)
        {
            parts.values_mut().for_each(|reached| *reached = true);
        }
    }
    lines
}

fn show(files: &BTreeMap<String, Lines>, explained: &mut Explained) {
    let (mut all, mut with_reasons) = (Count::default(), 0);
    let mut missed: Vec<String> = Vec::new();
    for (file, lines) in files {
        let text = fs::read_to_string(file).unwrap_or_default();
        let text: Vec<&str> = text.lines().collect();
        let (left_out, lines) = (source::left_out(&text), with_functions(lines, &text));
        let mut count = Count::default();
        let (mut unreached, mut missed_here) = (BTreeSet::new(), Vec::new());
        for (line, parts) in lines.iter().filter(|(line, _)| !left_out.contains(line)) {
            let source = text.get(*line as usize - 1).unwrap_or(&"");
            let rest = |column: u32| source.get(column as usize - 1..).unwrap_or_default();
            // Behind a bracket or a semicolon, values are dropped.
            let parts =
                parts.iter().filter(|(column, _)| !rest(**column).starts_with([')', ';', '}']));
            let parts: BTreeMap<u32, bool> = parts.map(|(column, is)| (*column, *is)).collect();
            if parts.is_empty() {
                continue;
            }
            count.lines.add(parts.values().any(|reached| *reached));
            parts.values().for_each(|reached| count.parts.add(*reached));
            let first = parts.iter().find(|(_, reached)| !**reached);
            let Some((column, _)) = first else { continue };
            if parts.values().any(|reached| *reached) {
                missed_here.push((*line, format!("{file}:{line}:{column}: .. {}", rest(*column))));
            } else {
                unreached.insert(*line);
                missed_here.push((*line, format!("{file}:{line}: {}", source.trim())));
            }
        }
        let lines = missed_here.iter().map(|(line, _)| *line).collect();
        let reasons = explained.of(file, &text, &lines);
        with_reasons += unreached.intersection(&reasons).count();
        missed_here.retain(|(line, _)| !reasons.contains(line));
        missed.extend(missed_here.into_iter().map(|(_, what)| what));
        say!("{count} {file}");
        all.merge(&count);
    }
    let Share { all: lines, reached } = all.lines;
    let explained_too = Share { all: lines, reached: reached + with_reasons };
    say!("{all} in all");
    say!(
        "{:5.1} % of them are reached, or cannot be for a known reason\n",
        explained_too.percent()
    );
    ELSEWHERE.iter().for_each(|(part, world)| say!("not counted: {part}, which {world} runs"));
    say!("\nneither reached nor explained:");
    missed.iter().for_each(|line| say!("{line}"));
    let needless: Vec<String> = explained.needless().collect();
    if !needless.is_empty() {
        say!("\nexplained, but reached after all, or gone:");
        needless.iter().for_each(|place| say!("{place}"));
    }
}

/// How many there are, and how many of them were reached.
#[derive(Default)]
struct Share {
    all: usize,
    reached: usize,
}

/// Lines, and their parts: what stands behind a condition on the same line is one of its own.
#[derive(Default)]
struct Count {
    lines: Share,
    parts: Share,
}

impl Share {
    fn add(&mut self, is_reached: bool) {
        self.merge(&Self { all: 1, reached: usize::from(is_reached) });
    }

    fn merge(&mut self, other: &Self) {
        self.all += other.all;
        self.reached += other.reached;
    }

    fn percent(&self) -> f64 {
        self.reached as f64 * 100.0 / self.all.max(1) as f64
    }
}

impl Count {
    fn merge(&mut self, other: &Self) {
        self.lines.merge(&other.lines);
        self.parts.merge(&other.parts);
    }
}

impl fmt::Display for Count {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (lines, parts) = (self.lines.percent(), self.parts.percent());
        write!(f, "{lines:5.1} % of {:4} lines, {parts:5.1} % of their parts:", self.lines.all)
    }
}
