//! Translates format 3, whose defaults were those of server 0.4.0, to format 4.

use super::{Upgraded, renamed};
use crate::base::bug::Bug;
use crate::base::counters::Counter;
use crate::base::violation::Invariant;
use crate::plan::text::parser::Statement;

const RENAMED_SETTINGS: &[(&str, &str)] = &[
    ("snapshot-count", "compaction-batch"),
    ("snapshot-catchup-entries", "trailing-entries"),
    ("catchup-bytes", "catch-up-bytes"),
];

/// The switches that `network` replaces.
const NETWORK_SWITCHES: [&str; 2] = ["peer-connections", "peer-streams"];

/// A setting that no longer exists.
struct Removed {
    keyword: &'static str,
    /// Its value if it was omitted.
    default: &'static str,
    /// The value that corresponds to today's behavior.
    today: &'static str,
    behavior: &'static str,
}

const REMOVED_SETTINGS: &[Removed] = &[
    Removed {
        keyword: "old-release-member",
        default: "0",
        today: "0",
        behavior: "all members run the same release",
    },
    Removed {
        keyword: "old-release-count",
        default: "0",
        today: "0",
        behavior: "all members run the same release",
    },
    Removed {
        keyword: "bulk-fragments",
        default: "off",
        today: "on",
        behavior: "streams always carry bulk data in fragments",
    },
    Removed {
        keyword: "retained-records",
        default: "off",
        today: "on",
        behavior: "a compaction always retains the records that slow readers need",
    },
    Removed {
        keyword: "value-cache",
        default: "on",
        today: "on",
        behavior: "members always have a value cache",
    },
    Removed {
        keyword: "compaction-hashes",
        default: "on",
        today: "on",
        behavior: "members always remember the hashes of compactions",
    },
    Removed {
        keyword: "lose-any-backend",
        default: "on",
        today: "on",
        behavior: "any member can lose a backend that can be replaced",
    },
];

/// The limits that 0 used to turn off.
const POSITIVE_LIMITS: [&str; 2] = ["load-threads", "recent-changes"];

/// The keywords of faults in format 2, which format 3 accepted too.
pub(super) const RENAMED_FAULT_WORDS: &[(&str, &str)] = &[
    ("log", "wal"),
    ("applier", "apply"),
    ("sweeper", "compaction"),
    ("desk", "router"),
    ("courier", "snapshots"),
    ("hub", "watch-hub"),
    ("keeps", "stores-chunk"),
    ("asks", "reads"),
    ("asks-leases", "forwards-leases"),
    ("completes", "receives-last-chunk"),
    ("entries", "wal-segments"),
    ("whole-log", "whole-wal"),
    ("readdress", "update"),
    ("lose-store", "lose-backend"),
    ("rot", "corrupt"),
    ("undialled", "undialable"),
    ("moved", "address-change"),
    ("strangers", "idle-connections"),
];

/// The names of invariants in format 2, which format 3 accepted too.
const RENAMED_INVARIANTS: &[(&str, Invariant)] = &[
    ("no regress", Invariant::NoRegress),
    ("a read finds what it asks for", Invariant::RangeResults),
    ("what cannot be is refused", Invariant::Rejections),
    ("an answer holds", Invariant::AccurateResponses),
    ("an entry does what it asks for", Invariant::EntryEffects),
    ("a store is what its rows make", Invariant::Reload),
    ("a stream ends without a leader", Invariant::RequireLeader),
    ("lease lives for its time", Invariant::LeaseLives),
    ("a new leader gives leases time", Invariant::LeaseGrace),
    ("a lease has its own checkpoints", Invariant::OwnCheckpoint),
    ("dead lease is not renewed", Invariant::LeaseStaysDead),
    ("lease ends", Invariant::LeaseExpires),
    ("keys of a dead lease are gone", Invariant::LeaseTakesKeys),
    ("other keys stay", Invariant::LeaseSparesKeys),
    ("a lock has one holder", Invariant::OneHolder),
    ("observers hear who leads", Invariant::TrueLeader),
    ("nothing left of a cancelled wait", Invariant::NothingLeft),
    ("rights", Invariant::Permissions),
    ("same keys", Invariant::CorruptionCheck),
    ("members change safely", Invariant::Membership),
    ("a quorum lets a directory in", Invariant::JoinsByQuorum),
    ("version of the cluster", Invariant::ClusterVersion),
    ("a leader hears a quorum", Invariant::CheckQuorum),
    ("a leader keeps up", Invariant::LeaderKeepsUp),
    ("a healthy leader stays", Invariant::LeaderStays),
    ("without faults every call succeeds", Invariant::Availability),
    ("who is asked to lead does", Invariant::TransferCompletes),
    ("a hand-over loses no write", Invariant::TransferKeepsWrites),
    ("nobody turns away from a leader", Invariant::ElectionTiming),
    ("no work without a reason", Invariant::Efficiency),
    ("calls are prompt", Invariant::Latency),
    ("who rests has nothing to do", Invariant::NoMissedWakeup),
    ("nothing is kept without a reason", Invariant::NoLeak),
    ("a part does what its model says", Invariant::SmallWorlds),
];

pub(super) fn upgrade(mut statements: Vec<Statement<'_>>) -> Upgraded<'_> {
    let network = network(&statements);
    let has_streams = set_to(&statements, "peer-streams", "on").is_some();
    add_removed_defaults(&mut statements, has_streams);
    let mut result = Upgraded { statements: vec![network], warnings: Vec::new() };
    for statement in statements {
        let mut words: Vec<&str> = statement.text.split_whitespace().collect();
        // A stream never reordered messages: it held back everything after a late one.
        if has_streams && let Some(word) = words.iter_mut().find(|word| **word == "reorder") {
            *word = "delay";
        }
        match translate(&words, statement.source.is_some()) {
            Translation::Line(text) => result.statements.push(Statement { text, ..statement }),
            Translation::Warning(reason) => result.warnings.push(statement.message(&reason)),
            Translation::Nothing => {}
        }
    }
    result
}

/// If a line has a keyword of this format, says what has become of it.
pub(super) fn explain(line: &str) -> Option<String> {
    let words: Vec<&str> = line.split_whitespace().collect();
    match words[..] {
        ["fault", ..] => {
            words.iter().find_map(|old| Some(renamed(old, find(RENAMED_FAULT_WORDS, old)?)))
        }
        ["expect", "bug", _, "to", "break", ref name @ ..] => {
            let old = name.join(" ");
            Some(renamed(&old, find(RENAMED_INVARIANTS, &old)?.name()))
        }
        [old, "on" | "off"] if NETWORK_SWITCHES.contains(&old) => Some(renamed(old, "network")),
        [old, ..] if NETWORK_SWITCHES.contains(&old) => {
            Some(format!("expected on or off; in format 4, {}", renamed(old, "network")))
        }
        [old, ..] => match find_removed(old) {
            Some(removed) => Some(removed.explain()),
            None => Some(renamed(old, find(RENAMED_SETTINGS, old)?)),
        },
        [] => None,
    }
}

enum Translation {
    Line(String),
    /// The line is left out, for this reason.
    Warning(String),
    Nothing,
}

fn translate(words: &[&str], is_written: bool) -> Translation {
    match *words {
        ["fault", ..] => {
            let words = words.iter().map(|word| find(RENAMED_FAULT_WORDS, word).unwrap_or(word));
            Translation::Line(words.collect::<Vec<_>>().join(" "))
        }
        ["expect", "at", "least", _, ref name @ ..] if !is_counter(&name.join(" ")) => {
            Translation::Warning("this counter no longer exists".to_owned())
        }
        ["expect", "bug", bug, "to", "break", ref name @ ..] => {
            translate_expected_bug(bug, &name.join(" "))
        }
        [keyword, "on" | "off"] if NETWORK_SWITCHES.contains(&keyword) => Translation::Nothing,
        [keyword, value] if POSITIVE_LIMITS.contains(&keyword) && value.parse() == Ok(0_u64) => {
            Translation::Warning(format!("{keyword} 0 no longer exists; the limit is the server's"))
        }
        [keyword, value] => match find_removed(keyword) {
            Some(removed) if !is_written && value == removed.today => Translation::Nothing,
            Some(removed) => Translation::Warning(removed.explain()),
            None => {
                let keyword = find(RENAMED_SETTINGS, keyword).unwrap_or(keyword);
                Translation::Line(format!("{keyword} {value}"))
            }
        },
        _ => Translation::Line(words.join(" ")),
    }
}

fn translate_expected_bug(bug: &str, invariant: &str) -> Translation {
    let invariant = match find(RENAMED_INVARIANTS, invariant) {
        Some(renamed) => renamed.name(),
        None => invariant,
    };
    if bug.parse::<Bug>().is_err() {
        Translation::Warning("this planted bug no longer exists".to_owned())
    } else if Invariant::ALL.iter().all(|it| it.name() != invariant) {
        Translation::Warning("this invariant no longer exists".to_owned())
    } else {
        Translation::Line(format!("expect bug {bug} to break {invariant}"))
    }
}

/// Returns the `network` statement that replaces the two switches.
fn network<'a>(statements: &[Statement<'a>]) -> Statement<'a> {
    let (model, source) = if let Some(off) = set_to(statements, "peer-connections", "off") {
        ("messages", off.source)
    } else if let Some(on) = set_to(statements, "peer-streams", "on") {
        ("streams", on.source)
    } else {
        ("connections", None)
    };
    Statement { source, text: format!("network {model}") }
}

/// Spells out the defaults of the removed settings that the plan omits.
fn add_removed_defaults(statements: &mut Vec<Statement<'_>>, has_streams: bool) {
    for Removed { keyword, default, .. } in REMOVED_SETTINGS {
        let had_effect = has_streams || *keyword != "bulk-fragments";
        if had_effect && statements.iter().all(|it| it.keyword() != *keyword) {
            statements.push(Statement { source: None, text: format!("{keyword} {default}") });
        }
    }
}

/// Returns the last statement of a setting, if it has this value.
fn set_to<'s, 'a>(
    statements: &'s [Statement<'a>],
    keyword: &str,
    value: &str,
) -> Option<&'s Statement<'a>> {
    let last = statements.iter().rfind(|it| it.keyword() == keyword)?;
    last.text.split_whitespace().eq([keyword, value]).then_some(last)
}

impl Removed {
    fn explain(&self) -> String {
        format!("{} no longer exists; {}", self.keyword, self.behavior)
    }
}

fn find_removed(keyword: &str) -> Option<&'static Removed> {
    REMOVED_SETTINGS.iter().find(|removed| removed.keyword == keyword)
}

fn is_counter(name: &str) -> bool {
    Counter::ALL.iter().any(|counter| counter.name() == name)
}

fn find<T: Copy>(table: &[(&str, T)], old: &str) -> Option<T> {
    table.iter().find(|(each, _)| *each == old).map(|(_, new)| *new)
}
