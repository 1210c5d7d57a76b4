//! A startup plan, its text, and how a seed draws it.
//!
//! ```text
//!   quorate startup plan 1
//!   seed 7
//!   members 1
//!   add 2 power-loss 11
//!   empty-disk 1 partitioned
//! ```
//! A step names a machine. One that does not apply to it is skipped, so any subset is a valid plan.

use std::fmt;
use std::str::FromStr;

use quorate_core::random::Random;

use crate::base::fate::Fate;
use crate::plan::types::words;

const HEAD: &str = "quorate startup plan 1";
pub(super) const MACHINES: usize = 4;

words! {
    /// What the operator does with a machine.
    Action {
        /// Adds it as a voter, or promotes it.
        Add = "add",
        /// Adds it as a learner.
        AddLearner = "add-learner",
        /// Removes its member.
        Remove = "remove",
        /// Removes its member, and adds it again with a new ID.
        Replace = "replace",
        /// Kills it, and starts it without `--force-new-cluster`.
        Restart = "restart",
        /// Cuts the power of all machines. They restart with the flags that they had.
        Outage = "outage",
        /// Deletes its backend.
        LoseBackend = "lose-backend",
        /// Copies its directory while it runs.
        Copy = "copy",
        /// Starts it with an empty directory.
        EmptyDisk = "empty-disk",
        /// The same, with the flags with which it first bootstrapped.
        OldFlags = "old-flags",
        /// Starts it with its last copy.
        OldDisk = "old-disk",
        /// Starts it with a copy of another member's directory.
        WrongDisk = "wrong-disk",
        /// Starts it with `--force-new-cluster`, and leaves the flag there.
        Force = "force",
        /// Saves a backup from it.
        Backup = "backup",
        /// Restores the last backup on all machines up to this one.
        Restore = "restore",
        /// Empties all machines, and bootstraps a cluster with the first flags, and so the same IDs.
        Rebuild = "rebuild",
        /// Cuts its power and restarts it. Its connections become silent, but stay open.
        PowerCut = "power-cut",
        /// Runs a copy of its directory on another machine, while it keeps running.
        RunCopy = "run-copy",
        /// The same for all members at once.
        RunCopies = "run-copies",
        /// The same with its last copy, which may be from an earlier start.
        RunOldCopy = "run-old-copy",
        /// The same with `--force-new-cluster`.
        RunForcedCopy = "run-forced-copy",
        /// The same with its flags and an empty directory.
        RunEmpty = "run-empty",
    }
}

words! {
    /// What interrupts the startups of a step. Each process is then started again.
    Interruption {
        /// The process is killed after so many operations.
        Crash = "crash",
        /// The machine loses power after so many operations.
        PowerLoss = "power-loss",
        /// The disk has so many free bytes.
        DiskFull = "disk-full",
    }
}

/// Everything that decides a run.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StartupPlan {
    pub(super) seed: u64,
    /// The number of initial members.
    pub(super) members: usize,
    /// Whether handshakes lack the evidence, as between members of older releases.
    pub(super) old_handshake: bool,
    /// Whether members accept a new process without probing the recorded one, as 0.3.0 does.
    pub(super) no_probe: bool,
    pub(super) steps: Vec<Step>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Step {
    pub action: Action,
    /// Counted from 0.
    pub machine: usize,
    /// Whether the machine is partitioned from the others at first.
    pub partitioned: bool,
    pub interruption: Option<(Interruption, u64)>,
}

impl StartupPlan {
    /// The plan of a seed.
    #[must_use]
    pub fn draw(seed: u64) -> Self {
        let mut random = Random::new(Fate::new(seed, "startup plan").number());
        let members = if random.below(3) == 0 { 3 } else { 1 };
        // Each seed omits half of the actions, so that the others meet more often.
        let mut actions =
            vec![Action::Add, Action::Add, Action::Add, Action::Copy, Action::OldDisk];
        actions.extend(Action::ALL.iter().filter(|_| random.below(2) == 0));
        let steps = (0..20).map(|_| Step::draw(&mut random, &actions)).collect();
        Self { seed, members, old_handshake: false, no_probe: false, steps }
    }
}

impl Step {
    fn draw(random: &mut Random, actions: &[Action]) -> Self {
        let action = actions[random.below(actions.len() as u64) as usize];
        // The first machine has the flags that name no peer.
        let is_first = action != Action::Add && random.below(2) == 0;
        let machine = if is_first { 0 } else { random.below(MACHINES as u64) as usize };
        let interruption = match random.below(5) {
            0 => Some((Interruption::Crash, random.below(40))),
            1 => Some((Interruption::PowerLoss, random.below(40))),
            2 => Some((Interruption::DiskFull, (1 << random.below(15)) - 1)),
            _ => None,
        };
        Self { action, machine, partitioned: random.below(3) == 0, interruption }
    }

    fn parse(words: &[&str]) -> Result<Self, String> {
        let [action, machine, rest @ ..] = words else { return Err("expected a step".to_owned()) };
        let action = choice(Action::ALL, Action::word, action)?;
        let (partitioned, rest) =
            rest.strip_prefix(&["partitioned"]).map_or((false, rest), |it| (true, it));
        let interruption = match rest {
            [] => None,
            [kind, n] => Some((choice(Interruption::ALL, Interruption::word, kind)?, number(n)?)),
            _ => return Err("expected an interruption and a number".to_owned()),
        };
        Ok(Self { action, machine: machines(machine)? - 1, partitioned, interruption })
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.action.word(), self.machine + 1)?;
        if self.partitioned {
            f.write_str(" partitioned")?;
        }
        self.interruption.map_or(Ok(()), |(kind, n)| write!(f, " {} {n}", kind.word()))
    }
}

impl fmt::Display for StartupPlan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{HEAD}\nseed {}\nmembers {}", self.seed, self.members)?;
        if self.old_handshake {
            writeln!(f, "old-handshake")?;
        }
        if self.no_probe {
            writeln!(f, "no-probe")?;
        }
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
        let lines = text.trim_start_matches('\u{feff}').lines();
        let lines = lines.map(|line| line.split('#').next().unwrap_or_default().trim());
        let mut lines = lines.zip(1..).filter(|(line, _)| !line.is_empty());
        if lines.next().is_none_or(|(line, _)| line != HEAD) {
            return Err(ParseError(format!("a startup plan begins with the line \"{HEAD}\"")));
        }
        let mut plan =
            Self { seed: 0, members: 1, old_handshake: false, no_probe: false, steps: Vec::new() };
        for (line, at) in lines {
            let failed = |cause| ParseError(format!("line {at}: {cause}"));
            match line.split_whitespace().collect::<Vec<_>>()[..] {
                ["seed", seed] => plan.seed = number(seed).map_err(failed)?,
                ["members", count] => plan.members = machines(count).map_err(failed)?,
                ["old-handshake"] => plan.old_handshake = true,
                ["no-probe"] => plan.no_probe = true,
                ref words => plan.steps.push(Step::parse(words).map_err(failed)?),
            }
        }
        Ok(plan)
    }
}

fn choice<T: Copy>(all: &[T], name: fn(T) -> &'static str, word: &str) -> Result<T, String> {
    all.iter().copied().find(|it| name(*it) == word).ok_or_else(|| {
        let names: Vec<&str> = all.iter().copied().map(name).collect();
        format!("expected one of {}", names.join(", "))
    })
}

fn number(word: &str) -> Result<u64, String> {
    word.parse().map_err(|_| "expected a number".to_owned())
}

fn machines(word: &str) -> Result<usize, String> {
    let count = word.parse().ok().filter(|count| (1..=MACHINES).contains(count));
    count.ok_or_else(|| format!("expected a number from 1 to {MACHINES}"))
}
