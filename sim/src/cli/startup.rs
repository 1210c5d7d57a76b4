//! `quorate-sim startup`: runs startup plans, and shrinks the first one that fails.

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::mpsc;

use clap::Args;
use quorate_sim::base::bug::{Bug, bug_variable};
use quorate_sim::report::summary::Summary;
use quorate_sim::run::startup::StartupPlan;
use quorate_sim::run::{Engine, Narrator};
use quorate_sim::search::origin::Origin;

use super::source::{read_text, warn};
use crate::{CliError, CliResult, check_build, file_error, show};

#[derive(Args)]
pub(crate) struct StartupArgs {
    #[command(flatten)]
    plans: Plans,
    /// Enable this planted bug (requires a build with planted bugs).
    #[arg(long)]
    bug: Option<Bug>,
    /// Also write the shrunk plan of a failure to this file.
    #[arg(long)]
    out: Option<PathBuf>,
}

#[derive(Args)]
#[group(required = true, multiple = false)]
struct Plans {
    /// Run the startup plan of this seed, and show every event.
    #[arg(long)]
    seed: Option<u64>,
    /// Run the startup plan in this file, and show every event.
    #[arg(long)]
    plan: Option<PathBuf>,
    /// Run the startup plans of a range of seeds, such as 1..1000 (the end is exclusive).
    #[arg(long, value_parser = quorate_seeds::parse_seeds)]
    seeds: Option<Range<u64>>,
}

pub(crate) fn startup(args: &StartupArgs) -> CliResult {
    check_build(Engine::Raw, args.bug)?;
    Bug::activate(args.bug);
    let Plans { seed, plan, seeds } = &args.plans;
    let replay = |plan: StartupPlan, variable: String| {
        show(&plan);
        run_and_report(
            args.bug,
            args.out.as_deref(),
            &plan,
            &variable,
            Some(Box::new(|line| say!("{line}"))),
        )
    };
    let passed = if let Some(file) = plan {
        let parsed = StartupPlan::parse_with_warnings(&read_text(file)?);
        let (plan, warnings) = parsed.map_err(|error| file_error(file, &error))?;
        warn(file, &warnings);
        replay(plan, Origin::File(file.clone()).to_string())?
    } else if let Some(seed) = seed {
        replay(StartupPlan::draw(*seed), format!("SEED={seed}"))?
    } else {
        let run = |seed| {
            run_and_report(
                args.bug,
                args.out.as_deref(),
                &StartupPlan::draw(seed),
                &format!("SEED={seed}"),
                None,
            )
        };
        let mut results = seeds.clone().unwrap_or_default().map(run);
        results.find(|result| !matches!(result, Ok(true))).unwrap_or(Ok(true))?
    };
    if passed {
        say!("verdict: everything held");
    }
    Ok(passed)
}

/// Shrinks the startup plan of a seed that is known to fail, and saves it.
pub(crate) fn shrink_seed(seed: u64, bug: Option<Bug>, out: &Path) -> Result<(), CliError> {
    run_and_report(bug, Some(out), &StartupPlan::draw(seed), &format!("SEED={seed}"), None)
        .map(drop)
}

/// Runs the plan that a make `variable` selects. If it fails, prints the shrunk plan and a summary.
fn run_and_report(
    bug: Option<Bug>,
    out: Option<&Path>,
    plan: &StartupPlan,
    variable: &str,
    reader: Option<Narrator>,
) -> CliResult {
    let Err(violation) = plan.run(reader) else { return Ok(true) };
    say!("# verdict: {}\n# shrunk to:", violation.to_string().replace('\n', "\n# "));
    let shrunk = plan.shrink(violation.invariant);
    show(&shrunk);
    let variables = match out {
        Some(file) => {
            fs::write(file, shrunk.to_string()).map_err(|error| file_error(file, &error))?;
            Origin::File(file.to_owned()).to_string()
        }
        None => format!("{variable} OUT=small.plan"),
    };
    let (sender, steps) = mpsc::channel();
    let narrator: Narrator = Box::new(move |step| _ = sender.send(step.to_owned()));
    let violation = shrunk.run(Some(narrator)).err().unwrap_or(violation);
    let next = format!("make startup {variables}{}", bug_variable(bug));
    show(
        &Summary::of_startup(&shrunk, &violation, &Vec::from_iter(steps.try_iter()), next)
            .as_comments(),
    );
    Ok(false)
}
