//! The command line.

use std::num::NonZeroUsize;
use std::ops::Range;
use std::path::PathBuf;

use clap::Parser;
use quorate_seeds::parse_seeds;

use crate::kits::Kit;
use crate::plan::Keep;
use crate::protocol::Options;
use crate::stage::Stage;
use crate::watchdog::Limits;

/// The seeds in which each planted mistake is found.
const DEFAULT_SEEDS: &str = "1..101";

/// Grades your own Raft. It runs your program as a cluster, and owns its time, network and disks.
///
/// Exit codes: 0 if every seed passes, 1 if one fails, and 2 if the seeds are inconclusive or the
/// lab cannot run.
#[derive(Parser, Debug)]
#[command(version, arg_required_else_help = true, args_conflicts_with_subcommands = true)]
#[command(subcommand_negates_reqs = true, disable_help_subcommand = true)]
#[command(after_help = "Examples:
  quorate-lab new python my-raft
  quorate-lab --stage 1 --dir my-raft -- python3 raft.py")]
pub(crate) struct Args {
    #[command(subcommand)]
    pub subcommand: Option<Subcommand>,
    /// The stages to grade, such as 3 or 1,2,3 [default: all, in order]
    #[arg(long, value_delimiter = ',', value_parser = parse_stage)]
    pub stage: Vec<Stage>,
    /// The seeds, as FIRST..END without END. A single seed also gets a timeline if it passes
    #[arg(long, visible_alias = "seed", default_value = DEFAULT_SEEDS, value_parser = parse_seeds)]
    pub seeds: Range<u64>,
    /// Replay a shrunk run of one seed, with these nodes, faults and requests
    #[arg(long)]
    pub keep: Option<Keep>,
    /// Do not shrink a failure
    #[arg(long)]
    pub no_shrink: bool,
    /// Run every seed of every stage, and print one line of JSON with the grades
    #[arg(long, conflicts_with = "keep")]
    pub json: bool,
    /// With --json, let a program pass whose runs of one seed differ
    #[arg(long, requires = "json")]
    pub allow_nondeterminism: bool,
    /// The directory in which to run the command
    #[arg(long)]
    pub dir: Option<PathBuf>,
    /// The file for the timeline page
    #[arg(long, default_value = "timeline.html")]
    pub html: PathBuf,
    /// The number of seeds to run at once [default: the number of CPUs]
    #[arg(long)]
    pub jobs: Option<NonZeroUsize>,
    /// The command that starts one node, and its arguments
    #[arg(required = true, trailing_var_arg = true)]
    pub command: Vec<String>,
    #[command(flatten)]
    pub options: Options,
    #[command(flatten)]
    pub limits: Limits,
}

#[derive(clap::Subcommand, Debug)]
pub(crate) enum Subcommand {
    /// Copy a starter, which handles the protocol and contains no Raft
    New {
        kit: Kit,
        /// A new or empty directory
        directory: PathBuf,
    },
}

fn parse_stage(text: &str) -> Result<Stage, &'static str> {
    Stage::ALL
        .into_iter()
        .find(|stage| text.parse() == Ok(stage.number()))
        .ok_or("the stages are 1 to 6")
}

impl Args {
    /// Returns the command that replays a run, in the form in which the lab was started.
    pub(crate) fn replay_command(&self, stage: Stage, seed: u64, keep: Option<&Keep>) -> String {
        let directory = self.dir.as_ref().map(|path| quote(&path.to_string_lossy()));
        let option = |name: &str, value: Option<String>| {
            value.map(|it| format!(" {name}{it}")).unwrap_or_default()
        };
        let (stage, keep) = (stage.number(), keep.map(Keep::to_string));
        let flags = self.options.flags().into_iter().map(str::to_owned).chain(self.limits.flags());
        let flags = Some(Vec::from_iter(flags).join(" ")).filter(|flags| !flags.is_empty());
        match std::env::var("QUORATE_LAB_COMMAND") {
            Ok(command) => {
                let (command, directory, keep) =
                    (quote(&command), option("DIR=", directory), option("KEEP=", keep));
                let flags = option("OPTIONS=", flags.as_deref().map(quote));
                format!("make lab{directory} CMD={command}{flags} STAGE={stage} SEED={seed}{keep}")
            }
            Err(_) => {
                let command = Vec::from_iter(self.command.iter().map(|word| quote(word))).join(" ");
                let (directory, keep) = (option("--dir ", directory), option("--keep ", keep));
                let flags = option("", flags);
                format!(
                    "quorate-lab{directory}{flags} --stage {stage} --seed {seed}{keep} -- {command}"
                )
            }
        }
    }
}

/// Quotes a word for the shell, if it needs that.
pub(crate) fn quote(word: &str) -> String {
    shlex::try_quote(word).expect("an argument or a path has no NUL byte").into_owned()
}
