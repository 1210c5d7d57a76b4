//! The schedule of a round: the cluster's size and flags, and a sequence of faults.
//!
//! ```text
//! seed 17, 3 members
//!    0.4 s  kill m1, m3 for 1.2 s                  one fault after the other ...
//!    0.0 s  pause m2 for 3.1 s, and meanwhile,
//!               from 1.0 s on, isolate m1 for 0.8 s        ... or one inside the other
//! ```
//!
//! A seed always generates the same schedule, but the run itself is not deterministic.

mod draw;

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use clap::ValueEnum;

/// A kind of fault, as named by `--faults`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, ValueEnum)]
pub enum Kind {
    /// Stop members with SIGKILL or SIGTERM, then restart them
    Kill,
    /// Suspend members with SIGSTOP, then resume them
    Pause,
    /// Partition the peer network, or make links one-way, half-open or slow
    Cut,
    /// Fill one member's disk temporarily
    Disk,
    /// Flip one bit in a file of a stopped member
    Flip,
    /// Remove the data directory of a stopped member
    Wipe,
    /// Replace the data directory of a stopped member with an older copy
    Old,
}

/// A set of members, by index.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Members(pub Vec<usize>);

/// A temporary fault.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Fault {
    /// SIGKILL, followed by a restart.
    Kill(Members),
    /// SIGTERM, which lets a leader transfer leadership, followed by a restart.
    Terminate(Members),
    /// SIGSTOP and later SIGCONT. Connections stay open, and clocks keep running.
    Pause(Members),
    /// A fault on the peer links.
    Cut(Cut),
    /// A fault in one member's disk or data directory.
    Harm(Harm),
}

/// A storage fault on one member of an otherwise healthy cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Harm {
    /// Its disk is full.
    Disk(usize),
    /// One bit is flipped, chosen by the random number.
    Flip(usize, u64),
    /// Its directory is removed. If a second member is given, that one misses some writes, and is
    /// the only peer running at the restart.
    Wipe(usize, Option<usize>),
    /// Its directory is replaced with an older copy.
    Old(usize),
}

/// A fault on the peer links.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cut {
    /// One member has no connection to any other.
    Alone(usize),
    /// The first cannot dial the second. The second can dial the first.
    OneWay(usize, usize),
    /// Traffic from the first to the second stalls, but connections stay open.
    HalfOpen(usize, usize),
    /// All of a member's peer traffic stalls, but connections stay open.
    Silent(usize),
    /// All of a member's peer traffic is delayed.
    Slow(usize, Duration),
}

/// A fault with its timing.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Step {
    /// The pause after the previous step.
    pub after: Duration,
    /// The fault to inject.
    pub fault: Fault,
    /// How long the fault lasts.
    pub lasts: Duration,
    /// A second fault during the first, with its start offset and duration.
    pub meanwhile: Option<(Duration, Fault, Duration)>,
}

/// Everything that a seed determines about a round's cluster and faults.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Schedule {
    /// The seed that generated the schedule.
    pub seed: u64,
    /// How many members there are.
    pub members: usize,
    /// Flags for all members, supported by every etcd version.
    pub flags: Vec<String>,
    /// If set, all members are killed this long after their first start.
    pub first_life: Option<Duration>,
    /// The faults in order. There are more than a round has time for.
    pub steps: Vec<Step>,
}

impl Schedule {
    /// Returns the members that need a size-limited disk.
    pub fn small_disks(&self) -> BTreeSet<usize> {
        let disk = |step: &Step| match step.fault {
            Fault::Harm(Harm::Disk(who)) => Some(who),
            _ => None,
        };
        self.steps.iter().filter_map(disk).collect()
    }
}

impl Fault {
    /// Returns the fault's kind.
    pub fn kind(&self) -> Kind {
        match self {
            Self::Kill(_) | Self::Terminate(_) => Kind::Kill,
            Self::Pause(_) => Kind::Pause,
            Self::Cut(_) => Kind::Cut,
            Self::Harm(Harm::Disk(_)) => Kind::Disk,
            Self::Harm(Harm::Flip(..)) => Kind::Flip,
            Self::Harm(Harm::Wipe(..)) => Kind::Wipe,
            Self::Harm(Harm::Old(_)) => Kind::Old,
        }
    }

    /// Returns the members that the fault sends signals to.
    fn touches(&self) -> &[usize] {
        match self {
            Self::Kill(who) | Self::Terminate(who) | Self::Pause(who) => &who.0,
            Self::Cut(_) | Self::Harm(_) => &[],
        }
    }

    /// Whether two faults can be active at once. They must not share a process, or both affect the
    /// network. A storage fault requires an otherwise healthy cluster.
    fn goes_with(&self, other: &Self) -> bool {
        if matches!(self, Self::Harm(_)) || matches!(other, Self::Harm(_)) {
            return false;
        }
        let cuts = |fault: &Self| matches!(fault, Self::Cut(_));
        let shared = self.touches().iter().any(|place| other.touches().contains(place));
        !shared && (!cuts(self) || !cuts(other))
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let value = self.to_possible_value().expect("no kind is hidden");
        f.write_str(value.get_name())
    }
}

impl fmt::Display for Members {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<String> = self.0.iter().map(|place| name(*place)).collect();
        f.write_str(&names.join(", "))
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Kill(who) => write!(f, "kill {who}"),
            Self::Terminate(who) => write!(f, "terminate {who}"),
            Self::Pause(who) => write!(f, "pause {who}"),
            Self::Cut(cut) => cut.fmt(f),
            Self::Harm(harm) => harm.fmt(f),
        }
    }
}

impl fmt::Display for Harm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Disk(one) => write!(f, "fill the disk of {}", name(*one)),
            Self::Flip(one, _) => write!(f, "flip a bit in a file of {}", name(*one)),
            Self::Wipe(one, None) => write!(f, "wipe {}", name(*one)),
            Self::Wipe(one, Some(behind)) => {
                write!(f, "wipe {} and restart it with only {} running", name(*one), name(*behind))
            }
            Self::Old(one) => write!(f, "roll back the data directory of {}", name(*one)),
        }
    }
}

impl fmt::Display for Cut {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Alone(one) => write!(f, "isolate {}", name(*one)),
            Self::OneWay(from, to) => {
                write!(f, "block connections from {} to {}", name(*from), name(*to))
            }
            Self::HalfOpen(from, to) => {
                write!(f, "stall traffic from {} to {}", name(*from), name(*to))
            }
            Self::Silent(one) => write!(f, "stall all peer traffic of {}", name(*one)),
            Self::Slow(one, by) => {
                write!(f, "delay all peer traffic of {} by {} ms", name(*one), by.as_millis())
            }
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} for {:.1} s", self.fault, self.lasts.as_secs_f64())?;
        if let Some((from, fault, lasts)) = &self.meanwhile {
            let (from, lasts) = (from.as_secs_f64(), lasts.as_secs_f64());
            write!(f, ", and after {from:.1} s also {fault} for {lasts:.1} s")?;
        }
        Ok(())
    }
}

fn name(place: usize) -> String {
    format!("m{}", place + 1)
}

#[cfg(test)]
mod tests;
