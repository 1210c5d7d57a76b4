//! A round as data: which members there are, and what is done to them in which order.
//!
//! ```text
//! seed 17, 3 members
//!    0.4 s  kill m1, m3 for 1.2 s                  one fault after the other ...
//!    0.0 s  pause m2 for 3.1 s, and meanwhile,
//!               from 1.0 s on, isolate m1 for 0.8 s        ... or one inside the other
//! ```
//!
//! A seed draws the same schedule every time. How the members live through it depends on the machine.
//!
//! Not here: how a fault is made (`faults.rs`), what may come of it (`expected.rs`).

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

/// Members by their places.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Members(pub Vec<usize>);

/// Something that goes wrong for a while.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Fault {
    /// SIGKILL: as if the power went, as far as the processes are concerned.
    Kill(Members),
    /// SIGTERM: a member may hand over what it leads.
    Terminate(Members),
    /// SIGSTOP, and SIGCONT afterwards: connections stay open, clocks go on.
    Pause(Members),
    /// Something is wrong with links.
    Cut(Cut),
    /// One member's disk or directory is damaged.
    Harm(Harm),
}

/// Damage to one member, all others being well.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Harm {
    /// Its disk is full.
    Disk(usize),
    /// One bit is flipped, which these bits choose.
    Flip(usize, u64),
    /// Its directory is gone. With a second member: that one alone is there when it comes back, and was
    /// away while the others wrote.
    Wipe(usize, Option<usize>),
    /// Its directory is an older one.
    Old(usize),
}

/// What is wrong with links.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cut {
    /// One member has no connection to any other.
    Alone(usize),
    /// The first cannot dial the second. The second can dial the first.
    OneWay(usize, usize),
    /// What the first says to the second stands still on open connections.
    HalfOpen(usize, usize),
    /// What is said to and by a member stands still on open connections.
    Silent(usize),
    /// What is said to and by a member arrives late.
    Slow(usize, Duration),
}

/// A fault with its time.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Step {
    /// Since the fault before it was over.
    pub after: Duration,
    /// What.
    pub fault: Fault,
    /// For how long.
    pub lasts: Duration,
    /// What goes wrong in its midst: from when on, and for how long.
    pub meanwhile: Option<(Duration, Fault, Duration)>,
}

/// A round.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Schedule {
    /// What it was drawn from.
    pub seed: u64,
    /// How many members there are.
    pub members: usize,
    /// Flags for all of them, which every etcd knows.
    pub flags: Vec<String>,
    /// How long the members run, the very first time, before they are all killed; if they are.
    pub first_life: Option<Duration>,
    /// What goes wrong, in order. More than there is time for.
    pub steps: Vec<Step>,
}

impl Schedule {
    /// The members whose disks will be full, each once.
    pub fn small_disks(&self) -> BTreeSet<usize> {
        let disk = |step: &Step| match step.fault {
            Fault::Harm(Harm::Disk(who)) => Some(who),
            _ => None,
        };
        self.steps.iter().filter_map(disk).collect()
    }
}

impl Fault {
    /// Its kind.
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

    /// The members whose processes it touches.
    fn touches(&self) -> &[usize] {
        match self {
            Self::Kill(who) | Self::Terminate(who) | Self::Pause(who) => &who.0,
            Self::Cut(_) | Self::Harm(_) => &[],
        }
    }

    /// Whether two of them can go on at once: each process, and all links, belong to one of them. Harm
    /// wants everything else to be well.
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
