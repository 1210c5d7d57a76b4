//! `quorate-sim startup`: runs startup plans, and shrinks the first one that fails.

use std::fs;
use std::ops::Range;
use std::path::PathBuf;

use clap::Args;
use quorate_sim::base::trace::Reader;
use quorate_sim::run::startup::StartupPlan;

use crate::{Answer, file_error, show};

#[derive(Args)]
#[group(required = true, multiple = false)]
pub struct StartupArgs {
    /// Run the startup plan of this seed, and show every event.
    #[arg(long)]
    seed: Option<u64>,
    /// Run the startup plan in this file, and show every event.
    #[arg(long)]
    plan: Option<PathBuf>,
    /// Run the startup plans of a range of seeds, such as 1..1000 (the end is exclusive).
    #[arg(long, value_parser = crate::seeds)]
    seeds: Option<Range<u64>>,
}

pub fn startup(args: &StartupArgs) -> Answer {
    let held = if let Some(mut seeds) = args.seeds.clone() {
        seeds.all(|seed| holds(&StartupPlan::draw(seed), None))
    } else {
        let plan = match &args.plan {
            Some(file) => {
                let text = fs::read_to_string(file).map_err(|error| file_error(file, &error))?;
                text.parse().map_err(|error| file_error(file, &error))?
            }
            None => StartupPlan::draw(args.seed.unwrap_or_default()),
        };
        show(&plan);
        holds(&plan, Some(Box::new(|line| say!("{line}"))))
    };
    if held {
        say!("verdict: everything held");
    }
    Ok(held)
}

fn holds(plan: &StartupPlan, reader: Option<Reader>) -> bool {
    let Err(violation) = plan.run(reader) else { return true };
    say!("# verdict: {violation}\n# shrunk to:");
    show(&plan.shrink(violation.invariant));
    false
}
