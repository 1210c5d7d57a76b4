//! The options that select a plan, and `quorate-sim plan`, which prints it.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use clap::Args;
use quorate_sim::base::bug::Bug;
use quorate_sim::plan::generator::Generator;
use quorate_sim::plan::text::{Format, Parsed};
use quorate_sim::plan::{Ignored, Plan};
use quorate_sim::search::origin::Origin;

use crate::{CliError, CliResult, file_error, show, text_file};

/// The number of warnings or errors that are printed for one file.
const MAX_MESSAGES: usize = 10;

#[derive(Args)]
pub(crate) struct Source {
    /// Seed from which the plan is generated.
    #[arg(long, required_unless_present = "plan")]
    seed: Option<u64>,
    /// Read the plan from this file instead of generating one from a seed.
    #[arg(long)]
    plan: Option<PathBuf>,
    #[command(flatten)]
    generator: GeneratorArg,
    #[command(flatten)]
    ignore: IgnoreArg,
}

#[derive(Args)]
pub(crate) struct IgnoreArg {
    /// Skip these checks, and continue to the next violation: commit-rule, leader-completeness, or
    /// both with a comma. This replaces a plan's `ignore` line.
    #[arg(long = "ignore", value_name = "CHECKS")]
    pub checks: Option<Ignored>,
}

/// Says which checks a run has skipped, if any.
pub(crate) fn show_ignored(ignored: Ignored) {
    if !ignored.is_empty() {
        say!("ignored: {ignored}");
    }
}

#[derive(Args)]
pub(crate) struct GeneratorArg {
    /// Plans that seeds generate: current, or 0.5, 0.4 or 0.3 for those of that release
    /// (default: current, or 0.4 with --format 2).
    #[arg(long = "generator", value_name = "GENERATOR", value_parser = generator)]
    explicit: Option<Generator>,
    #[arg(skip)]
    default: OnceLock<Generator>,
}

impl GeneratorArg {
    pub(crate) fn value(&self) -> Generator {
        self.explicit.or(self.default.get().copied()).unwrap_or(Generator::Current)
    }

    /// Adapts the default to the format that the user has requested.
    pub(crate) fn adapt_to(&self, format: Option<Format>) {
        if format == Some(Format::V2) && self.explicit.is_none() {
            self.default.get_or_init(|| Generator::V0_4);
            eprintln!(
                "note: --format 2 selects --generator 0.4, because current plans need format 3"
            );
        }
    }
}

#[derive(Args)]
pub(crate) struct PlanArgs {
    #[command(flatten)]
    source: Source,
    /// Plan format: 2 or 3 (default: 2, unless the input is in format 3 or the plan needs it).
    #[arg(long)]
    format: Option<Format>,
    /// Print the plan that the seed generates for this planted bug.
    #[arg(long)]
    bug: Option<Bug>,
}

pub(crate) fn print_plan(args: &PlanArgs) -> CliResult {
    args.source.adapt_to(args.format);
    let (plan, default) = args.source.read(args.bug)?;
    show(&plan.to_text(args.format.unwrap_or(default))?);
    Ok(true)
}

impl Source {
    /// See [`GeneratorArg::adapt_to`].
    pub(crate) fn adapt_to(&self, format: Option<Format>) {
        self.generator.adapt_to(format.filter(|_| self.plan.is_none()));
    }

    /// Returns the plan, and the format in which commands write it by default.
    pub(crate) fn read(&self, planted: Option<Bug>) -> Result<(Plan, Format), CliError> {
        let (mut plan, format) = match &self.plan {
            None => {
                (self.generator.value().plan(self.seed.unwrap_or_default(), planted), Format::V2)
            }
            Some(file) => {
                let Parsed { plan, format, warnings, .. } = read_plan(file)?;
                self.warn(&warnings);
                if self.seed.is_some() {
                    eprintln!("warning: --seed is ignored; a plan has its own `seed` line");
                }
                (plan, format)
            }
        };
        plan.settings.ignore.replace(self.ignore.checks);
        let format = plan.format(format);
        Ok((plan, format))
    }

    /// Prints warnings about the plan file.
    pub(crate) fn warn(&self, warnings: &[String]) {
        self.plan.iter().for_each(|file| warn(file, warnings));
    }

    pub(crate) fn origin(&self) -> Origin {
        let seed = Origin::Seed(self.seed.unwrap_or_default(), self.generator.value());
        self.plan.clone().map_or(seed, Origin::File)
    }
}

pub(crate) fn read_plan(file: &Path) -> Result<Parsed, CliError> {
    parse_plan(file, &read_text(file)?)
}

pub(crate) fn parse_plan(file: &Path, text: &str) -> Result<Parsed, CliError> {
    Parsed::new(text).map_err(|it| file_error(file, &first_messages(&it.to_string())))
}

pub(crate) fn read_text(file: &Path) -> Result<String, CliError> {
    text_file::read(file).map_err(|error| file_error(file, &error))
}

pub(crate) fn warn(file: &Path, warnings: &[String]) {
    for warning in first_messages(&warnings.join("\n")).lines() {
        eprintln!("warning: {}: {warning}", file.display());
    }
}

fn first_messages(all: &str) -> String {
    let first = all.lines().take(MAX_MESSAGES).collect::<Vec<_>>().join("\n");
    match all.lines().skip(MAX_MESSAGES).count() {
        0 => first,
        more => format!("{first}\nand {more} more lines"),
    }
}

fn generator(name: &str) -> Result<Generator, &'static str> {
    match name {
        "current" => Ok(Generator::Current),
        "0.5" => Ok(Generator::V0_5),
        "0.4" => Ok(Generator::V0_4),
        "0.3" => Ok(Generator::Format2),
        _ => Err("expected current, 0.5, 0.4 or 0.3"),
    }
}
