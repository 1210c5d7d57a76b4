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

mod generate;

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use clap::ValueEnum;

/// A kind of fault, as named by `--faults`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, ValueEnum)]
pub(crate) enum Kind {
    /// Stop members with SIGKILL or SIGTERM, then restart them
    Kill,
    /// Suspend members with SIGSTOP, then resume them
    Pause,
    /// Partition the peer network, or make links one-way, half-open or delayed
    Cut,
    /// Fill one member's disk temporarily
    Disk,
    /// Flip one bit in a file of a stopped member
    Flip,
    /// Remove the data directory of a stopped member
    Wipe,
    /// Replace the data directory of a stopped member with an older copy
    Old,
    /// Limit the rate of peer links, and delay them
    Slow,
}

/// A set of members, by index.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Members(pub Vec<usize>);

/// A temporary fault.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Fault {
    /// SIGKILL, followed by a restart.
    Kill(Members),
    /// SIGTERM, which lets a leader transfer leadership, followed by a restart.
    Terminate(Members),
    /// SIGSTOP and later SIGCONT. Connections stay open, and clocks keep running.
    Pause(Members),
    /// A fault on the peer links.
    Network(NetworkFault),
    /// A fault in one member's disk or data directory.
    Storage(StorageFault),
}

/// A storage fault on one member of an otherwise healthy cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum StorageFault {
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
pub(crate) enum NetworkFault {
    /// One member has no connection to any other.
    Isolate(usize),
    /// The first cannot dial the second. The second can dial the first.
    OneWay(usize, usize),
    /// Traffic from the first to the second stalls, but connections stay open.
    HalfOpen(usize, usize),
    /// All of a member's peer traffic stalls, but connections stay open.
    Stall(usize),
    /// All of a member's peer traffic is delayed.
    Slow(usize, Duration),
    /// Each link of one member, or of all, has a limited rate and a delay in both directions.
    Throttle { member: Option<usize>, mbit_per_second: u32, round_trip: Duration },
}

/// A fault with its timing.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Step {
    /// The pause after the previous step.
    pub delay: Duration,
    /// The fault to inject.
    pub fault: Fault,
    /// How long the fault lasts.
    pub duration: Duration,
    /// A second fault during the first, with its start offset and duration.
    pub overlapping: Option<(Duration, Fault, Duration)>,
}

/// Everything that a seed determines about a round's cluster and faults.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Schedule {
    /// The seed that generated the schedule.
    pub seed: u64,
    /// How many members there are.
    pub members: usize,
    /// Flags for all members, supported by every etcd version.
    pub flags: Vec<String>,
    /// If set, all members are killed this long after their first start.
    pub bootstrap_kill_delay: Option<Duration>,
    /// The faults in order. There are more than a round has time for.
    pub steps: Vec<Step>,
}

impl Schedule {
    /// Returns the members that need a size-limited disk.
    pub(crate) fn small_disks(&self) -> BTreeSet<usize> {
        let disk = |step: &Step| match step.fault {
            Fault::Storage(StorageFault::Disk(target)) => Some(target),
            _ => None,
        };
        self.steps.iter().filter_map(disk).collect()
    }
}

impl Fault {
    /// Returns the fault's kind.
    pub(crate) fn kind(&self) -> Kind {
        match self {
            Self::Kill(_) | Self::Terminate(_) => Kind::Kill,
            Self::Pause(_) => Kind::Pause,
            Self::Network(NetworkFault::Throttle { .. }) => Kind::Slow,
            Self::Network(_) => Kind::Cut,
            Self::Storage(StorageFault::Disk(_)) => Kind::Disk,
            Self::Storage(StorageFault::Flip(..)) => Kind::Flip,
            Self::Storage(StorageFault::Wipe(..)) => Kind::Wipe,
            Self::Storage(StorageFault::Old(_)) => Kind::Old,
        }
    }

    /// Returns the members that the fault sends signals to.
    fn signaled_members(&self) -> &[usize] {
        match self {
            Self::Kill(target) | Self::Terminate(target) | Self::Pause(target) => &target.0,
            Self::Network(_) | Self::Storage(_) => &[],
        }
    }

    /// Whether two faults can be active at once. They must not share a process, or both affect the
    /// network. A storage fault requires an otherwise healthy cluster.
    fn can_overlap(&self, other: &Self) -> bool {
        if matches!(self, Self::Storage(_)) || matches!(other, Self::Storage(_)) {
            return false;
        }
        let is_network = |fault: &Self| matches!(fault, Self::Network(_));
        let shared =
            self.signaled_members().iter().any(|index| other.signaled_members().contains(index));
        !shared && (!is_network(self) || !is_network(other))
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
        let names: Vec<String> = self.0.iter().map(|index| name(*index)).collect();
        f.write_str(&names.join(", "))
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Kill(target) => write!(f, "kill {target}"),
            Self::Terminate(target) => write!(f, "terminate {target}"),
            Self::Pause(target) => write!(f, "pause {target}"),
            Self::Network(network) => network.fmt(f),
            Self::Storage(storage) => storage.fmt(f),
        }
    }
}

impl fmt::Display for StorageFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Disk(member) => write!(f, "fill the disk of {}", name(*member)),
            Self::Flip(member, _) => write!(f, "flip a bit in a file of {}", name(*member)),
            Self::Wipe(member, None) => write!(f, "wipe {}", name(*member)),
            Self::Wipe(member, Some(lagging)) => {
                write!(
                    f,
                    "wipe {} and restart it with only {} running",
                    name(*member),
                    name(*lagging)
                )
            }
            Self::Old(member) => write!(f, "roll back the data directory of {}", name(*member)),
        }
    }
}

impl fmt::Display for NetworkFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Isolate(member) => write!(f, "isolate {}", name(*member)),
            Self::OneWay(from, to) => {
                write!(f, "block connections from {} to {}", name(*from), name(*to))
            }
            Self::HalfOpen(from, to) => {
                write!(f, "stall traffic from {} to {}", name(*from), name(*to))
            }
            Self::Stall(member) => write!(f, "stall all peer traffic of {}", name(*member)),
            Self::Slow(member, delay) => {
                write!(f, "delay all peer traffic of {} by {} ms", name(*member), delay.as_millis())
            }
            Self::Throttle { member, mbit_per_second, round_trip } => write!(
                f,
                "limit the links of {} to {mbit_per_second} Mbit/s with {} ms round trips",
                member.map_or_else(|| "all members".to_owned(), name),
                round_trip.as_millis()
            ),
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} for {:.1} s", self.fault, self.duration.as_secs_f64())?;
        if let Some((from, fault, duration)) = &self.overlapping {
            let (from, duration) = (from.as_secs_f64(), duration.as_secs_f64());
            write!(f, ", and after {from:.1} s also {fault} for {duration:.1} s")?;
        }
        Ok(())
    }
}

fn name(index: usize) -> String {
    format!("m{}", index + 1)
}

#[cfg(test)]
mod tests;
