//! `quorate-sim track-record`: measures the planted bugs that re-create public ones.

use std::fs;
use std::ops::ControlFlow;
use std::path::Path;
use std::time::Duration;

use clap::Args;
use quorate_sim::base::bug::Bug;
use quorate_sim::base::usage::Usage;
use quorate_sim::plan::Plan;
use quorate_sim::report::track_record::{MARKER, PAGE, introduction, public_bugs, row};
use quorate_sim::run::Engine;
use quorate_sim::search::bugs::{TABLE_HEADER, hunt};
use quorate_sim::search::shrink::Budget;
use quorate_sim::search::sweep::Sweep;

use super::source::read_text;
use super::worker::Worker;
use crate::{CliResult, check_build, file_error};

const MAX_SEEDS: u64 = 20_000;
const SHRINK_TIME: Duration = Duration::from_secs(10);

#[derive(Args)]
pub(crate) struct TrackRecordArgs {
    /// Keep the rows of the page, and measure only the bugs that have none.
    #[arg(long)]
    quick: bool,
}

/// Searches for one bug at a time, on one thread, so that the CPU time of the process is its cost.
pub(crate) fn write_page(args: &TrackRecordArgs) -> CliResult {
    check_build(Engine::Raw, Bug::all().next())?;
    let file = Path::new(PAGE);
    let old = read_text(file)?;
    let (text, table) = old.split_once(MARKER).ok_or_else(|| file_error(file, &"no marker"))?;
    let mut page = format!("{text}{MARKER}{}", introduction());
    let sweep = Sweep { threads: 1, ..Sweep::new(1..MAX_SEEDS + 1, Engine::Raw) };
    say!("{TABLE_HEADER}");
    for bug in public_bugs() {
        let known = table.split_inclusive('\n').find(|row| row.contains(&format!("BUG={bug}`")));
        if let Some(row) = known.filter(|_| args.quick) {
            page += row;
            continue;
        }
        let start = Usage::now().cpu_time;
        let mut hunt = hunt(bug, None, &sweep, &|| {});
        let cpu_time = Usage::now().cpu_time - start;
        let budget = Budget { time: SHRINK_TIME, ..Budget::default() };
        hunt.shrink(budget, &mut Worker::default(), &mut |_, _: &Plan| ControlFlow::Continue(()));
        say!("{hunt}");
        let Some(row) = row(&hunt, cpu_time) else { return Ok(false) };
        page += &row;
    }
    fs::write(file, page).map_err(|error| file_error(file, &error))?;
    Ok(true)
}
