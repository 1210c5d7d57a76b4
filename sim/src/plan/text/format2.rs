//! What formats 1 and 2 can express, and their keywords. Format 1 is a subset of format 2.

use std::fmt;

use super::numbers::Numbers;
use crate::plan::{Broken, Expect, Fault, FaultKind, Op, Plan};

/// Keywords of faults in format 2, and their names in format 3.
pub(super) const RENAMED: &[(&str, &str)] = &[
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

const FAULT_KEYWORDS: &str = "\
    fault at when nth after for with leader anyone it all crash power-loss stop pause \
    stall slow-disk failing-disk full-disk wipe lose-store old-copy rot isolate cut loss \
    duplicate reorder delay undialled moved one-way strangers drift jump members \
    consensus log applier sweeper storage desk courier hub preallocator accepts votes \
    appends writes operates syncs leads commits applies stores compacts sweeps asks \
    catches-up starts keeps installs replaces opens reconfigures removes asks-leases \
    completes entries snapshot whole-log add add-learner promote remove readdress return \
    both out in lands drops";

const OPERATIONS: &str = "\
    put delete range txn compact grant revoke keep-alive keep time-to-live leases watch cancel \
    progress pace close move-leader log-in check-users add-user delete-user new-password add-role \
    delete-role allow forbid give take";

/// Translates the text of a fault from format 3 to format 2.
pub(crate) fn old_keywords(text: &str) -> String {
    translate(text, |word| RENAMED.iter().find(|(_, new)| *new == word).map(|(old, _)| *old))
}

pub(super) fn new_keywords(text: &str) -> String {
    translate(text, |word| RENAMED.iter().find(|(old, _)| *old == word).map(|(_, new)| *new))
}

fn translate(text: &str, find: impl Fn(&str) -> Option<&'static str>) -> String {
    let is_separator = |letter: char| letter == ',' || letter.is_whitespace();
    let parts = text.split_inclusive(is_separator).flat_map(|part| {
        let (word, separator) = part.split_at(part.trim_end_matches(is_separator).len());
        [find(word).unwrap_or(word), separator]
    });
    parts.collect()
}

/// Rejects the notation that only format 3 has: `10%`, `2.5s`, `1m` and a follower as a target.
pub(super) fn check_notation(line: &str) -> Result<(), String> {
    let is_new = |word: &&str| {
        let is_number = word.trim_start_matches('-').starts_with(|it: char| it.is_ascii_digit());
        let is_target = line.starts_with("fault") && !word.contains('>');
        (is_number && (word.contains('.') || word.ends_with(['%', 'm'])))
            || (is_target && word.starts_with("follower"))
    };
    let new = line.split_whitespace().find(is_new);
    new.map_or(Ok(()), |word| Err(format!("\"{word}\" needs plan format 3")))
}

/// Returns the settings of a plan in format 2, or the first line that it cannot express.
pub(crate) fn encode(plan: &Plan) -> Result<Numbers, String> {
    let is_in = |list: &str, word: &str| list.split(' ').any(|known| known == word);
    if let Some(links) = plan.latencies.first() {
        return Err(links.to_string());
    }
    for fault in &plan.faults {
        let line = fault.to_string();
        let is_new =
            |word: &str| word.starts_with(char::is_alphabetic) && !is_in(FAULT_KEYWORDS, word);
        if matches!(fault.what, FaultKind::CutRoles(..))
            || old_keywords(&line).split(' ').any(is_new)
        {
            return Err(line);
        }
    }
    for op in &plan.ops {
        if !op.request.to_string().split(' ').take(1).all(|word| is_in(OPERATIONS, word)) {
            return Err(op.to_string());
        }
    }
    let mut new = plan.expect.clone();
    new.at_least.retain(|(counter, _)| !counter.is_in_format2());
    new.broken.take_if(|it| it.invariant.is_in_format2());
    match new.to_string().lines().next() {
        Some(line) => Err(line.to_owned()),
        None => Numbers::encode(&plan.settings),
    }
}

/// Prints a plan that format 2 can express.
pub(crate) struct Text<'a> {
    pub numbers: &'a Numbers,
    pub faults: &'a [Fault],
    pub ops: &'a [Op],
    pub expect: &'a Expect,
}

impl fmt::Display for Text<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "quorate plan 2")?;
        self.numbers.write(f)?;
        self.faults.iter().try_for_each(|it| writeln!(f, "{}", old_keywords(&it.to_string())))?;
        self.ops.iter().try_for_each(|op| writeln!(f, "{op}"))?;
        write_expect(self.expect, f)
    }
}

pub(crate) fn write_expect(expect: &Expect, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    write!(f, "{}", Expect { broken: None, ..expect.clone() })?;
    expect.broken.map_or(Ok(()), |Broken { bug, invariant }| {
        writeln!(f, "expect bug {bug} to break {}", invariant.format2_name())
    })
}
