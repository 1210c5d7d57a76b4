//! Repairs corrupted WALs. No acknowledged entry may be lost silently, whatever is corrupted and
//! whenever a crash interrupts the repair.

use quorate_core::random::Random;
use quorate_core::types::{HardState, LogId};
use quorate_core::wal::{Damage, FileOp, Found, Layout, Recovered, SECTOR, plan_repair, recover};

use crate::wal::disk::Disk;
use crate::wal::model::{
    EntrySizes, IDENTITY, Model, bootstrapped, entry, hard, reopen, run, write,
};

const SIZES: EntrySizes = EntrySizes { command: 700, zeros: 3000 };

/// A WAL, and all of its past states.
struct History {
    layout: Layout,
    disk: Disk,
    states: Vec<Model>,
}

impl History {
    fn new(random: &mut Random) -> Self {
        let layout = Layout { segment_size: 1024 << random.below(5) };
        let (mut disk, mut wal) = bootstrapped(layout);
        let mut states = vec![Model::bootstrapped()];
        for number in 1..=3 + random.below(30) {
            let mut model = states.last().unwrap().clone();
            let write = model.random_write(number, SIZES, random);
            run(&mut disk, &mut wal, std::slice::from_ref(&write));
            model.apply(&write);
            states.push(model);
        }
        Self { layout, disk, states }
    }

    fn model(&self) -> &Model {
        self.states.last().unwrap()
    }

    /// Picks a position for the store, between the base and the end of the log.
    fn stored(&self, random: &mut Random) -> LogId {
        let model = self.model();
        let ids: Vec<LogId> =
            [model.base].into_iter().chain(model.entries.iter().map(|entry| entry.id())).collect();
        ids[usize::try_from(random.below(ids.len() as u64)).unwrap()]
    }

    /// Returns whether the recovered entries followed their base in some past state.
    fn once_held(&self, log: &Recovered) -> bool {
        self.states.iter().any(|model| {
            let known =
                [model.base].into_iter().chain(model.entries.iter().map(|entry| entry.id()));
            let at = known.clone().position(|id| id == log.base);
            at.is_some_and(|at| model.entries[at..].starts_with(&log.entries))
        }) || log.entries.is_empty()
    }
}

/// Corrupts a random file, and returns its name.
fn corrupt(disk: &mut Disk, random: &mut Random) -> String {
    let mut names = disk.names();
    names.retain(|name| !name.contains("promised")); // Its loss would be undetectable.
    let name = names[usize::try_from(random.below(names.len() as u64)).unwrap()].clone();
    let mut bytes = disk.bytes(&name).to_vec();
    let written = bytes.iter().rposition(|byte| *byte != 0).unwrap_or(0) as u64 + 1;
    let at = usize::try_from(random.below(written)).unwrap();
    match random.below(6) {
        0 => {
            narrate!("corruption: {name} is deleted");
            disk.run_all(&[FileOp::Remove { name: name.clone() }, FileOp::SyncDir]);
        }
        1 => {
            narrate!("corruption: {name} is truncated to {at} bytes");
            bytes.truncate(at);
            disk.replace(&name, bytes);
        }
        2 => {
            let end = (at + 1 + usize::try_from(random.below(3000)).unwrap()).min(bytes.len());
            narrate!("corruption: bytes {at}..{end} of {name} are overwritten");
            bytes[at..end].iter_mut().for_each(|byte| *byte ^= 0x5a);
            disk.replace(&name, bytes);
        }
        // A misdirected write.
        4 => {
            let (from, to) = (at / SECTOR * SECTOR, bytes.len() / SECTOR);
            let to = to.min(at / SECTOR + 1 + usize::try_from(random.below(4)).unwrap()) * SECTOR;
            narrate!("corruption: the sector at {from} of {name} is misdirected to {to}");
            if to + SECTOR <= bytes.len() {
                bytes.copy_within(from..from + SECTOR, to);
            }
            bytes[from..].iter_mut().take(SECTOR).for_each(|byte| *byte = 0);
            disk.replace(&name, bytes);
        }
        3 => {
            narrate!("corruption: the sector with byte {at} of {name} is zeroed");
            bytes[at / SECTOR * SECTOR..].iter_mut().take(SECTOR).for_each(|byte| *byte = 0);
            disk.replace(&name, bytes);
        }
        _ => {
            narrate!("corruption: a bit flips in byte {at} of {name}");
            disk.flip(&name, at, 1 << random.below(8));
        }
    }
    name
}

/// Repairs a WAL, with crashes. Returns `None` if it cannot be repaired.
fn repair(
    history: &History,
    disk: &mut Disk,
    stored: LogId,
    random: &mut Random,
) -> Option<Recovered> {
    loop {
        let error = match recover(disk, history.layout) {
            Ok(Found::Log(log)) => {
                disk.run_all(&log.repairs);
                return Some(log);
            }
            Ok(Found::Nothing) => return None,
            Err(error) => error,
        };
        narrate!("repair, with the store at {stored}: {error}");
        let planned = plan_repair(disk, stored, &error).ok()?;
        expect_eq!(planned.identity, IDENTITY, "the identity of the repaired WAL");
        let crash = usize::try_from(random.below(2 * planned.plan.len() as u64)).unwrap();
        for (at, op) in planned.plan.iter().enumerate() {
            if at == crash {
                disk.run_partly(op, random);
                if random.below(2) == 0 {
                    disk.lose_power(random);
                }
                break;
            }
            disk.run(op);
        }
    }
}

/// Corrupts and repairs a WAL. Returns the outcome, or `None` if no repair was triggered.
pub fn world(seed: u64) -> Option<&'static str> {
    let mut random = Random::new(seed);
    let history = History::new(&mut random);
    let model = history.model();
    let mut disk = history.disk.clone();
    let (oldest, newest) = (disk.names().remove(0), disk.names().pop().unwrap());
    let corrupted = corrupt(&mut disk, &mut random);
    let has_draft = random.below(2) == 0;
    if has_draft {
        add_draft(&mut disk, &newest, history.layout);
    }
    if let Ok(Found::Log(log)) = recover(&disk, history.layout) {
        // Either those bytes are unused, or the newest file vanished without a trace, or the newest
        // batch looks torn.
        let states = history.states.iter().rev().map(|state| *state == Model::of(&log));
        let (is_newest, is_gone) = (corrupted == newest, !disk.names().contains(&newest));
        let missing = states.take_while(|is| !is).count();
        assert!(
            missing == 0 || is_newest && if is_gone { !has_draft } else { missing == 1 },
            "seed {seed}: damage of {corrupted} goes unnoticed, and {missing} writes are gone"
        );
        return None;
    }
    if !is_corrupted(&disk, history.layout) {
        return None;
    }
    let stored = history.stored(&mut random);
    let Some(log) = repair(&history, &mut disk, stored, &mut random) else {
        let is_unrepairable = corrupted == newest
            || corrupted == oldest && !disk.names().contains(&oldest)
            || stored == LogId::default();
        assert!(is_unrepairable, "seed {seed}: {corrupted} of {oldest} to {newest} can be spared");
        return Some("refused");
    };
    let last = log.entries.last().map_or(log.base, |entry| entry.id());
    assert!(
        log.base.index >= stored.index.min(model.base.index),
        "seed {seed}: the repaired WAL begins too early"
    );
    let outcome = if let Some(lost_through) = log.lost_through {
        expect_eq!(lost_through, model.last(), "seed {seed}: the last acknowledged entry");
        assert!(
            !last.is_as_recent_as(lost_through),
            "seed {seed}: the WAL records a loss, but has all acknowledged entries"
        );
        assert!(log.hard.term > model.hard.term, "seed {seed}: the old leader would count it");
        assert!(
            history.once_held(&log),
            "seed {seed}: the WAL never held the repaired log {log:?}"
        );
        "entries lost"
    } else {
        expect_eq!(last, model.last(), "seed {seed}: the last entry after a repair");
        expect_eq!(log.hard, model.hard, "seed {seed}: the hard state after a repair");
        assert!(
            model.entries.ends_with(&log.entries),
            "seed {seed}: the repair changed the entries"
        );
        "whole"
    };
    let mut log = vote_often(&history, &mut disk, log, seed);
    if random.below(2) == 0 {
        log = append_older_entries(&history, &mut disk, log);
    }
    let stored = if log.base.index > stored.index { log.base } else { stored };
    corrupt_again(&history, disk.clone(), stored, &mut random);
    corrupt_temporarily(&history, disk.clone(), stored, &mut random);
    catch_up(&history, &mut disk, log, seed);
    Some(outcome)
}

/// Adds a preallocated segment after the newest one.
fn add_draft(disk: &mut Disk, newest: &str, layout: Layout) {
    let next = u64::from_str_radix(newest.trim_end_matches(".wal"), 16).unwrap() + 1;
    let (name, size) = (format!("{next:016x}.tmp"), layout.segment_size);
    disk.run_all(&[FileOp::Create { name, size, filled: true }, FileOp::SyncDir]);
}

fn is_corrupted(disk: &Disk, layout: Layout) -> bool {
    matches!(recover(disk, layout), Err(Damage::Broken { .. } | Damage::Missing { .. }))
}

/// Corrupts the WAL again before the lost entries are replicated. The first loss must still be
/// remembered.
fn corrupt_again(history: &History, mut disk: Disk, stored: LogId, random: &mut Random) {
    corrupt(&mut disk, random);
    if !is_corrupted(&disk, history.layout) {
        return;
    }
    let Some(log) = repair(history, &mut disk, stored, random) else { return };
    assert_no_silent_loss(history, &log);
}

/// Asserts that the acknowledged entries are either in the log or recorded as lost.
fn assert_no_silent_loss(history: &History, log: &Recovered) {
    let last = log.entries.last().map_or(log.base, |entry| entry.id());
    let known = log.lost_through.unwrap_or(last);
    assert!(known.is_as_recent_as(history.model().last()), "{known} is all that it knows of");
}

/// Makes a corrupted file readable again in the middle of a second repair. The earlier loss must
/// still be remembered, even after the WAL moves on to new segments.
fn corrupt_temporarily(history: &History, mut disk: Disk, stored: LogId, random: &mut Random) {
    let intact = disk.clone();
    let name = corrupt(&mut disk, random);
    let Err(error) = recover(&disk, history.layout) else { return };
    let Ok(planned) = plan_repair(&disk, stored, &error) else { return };
    let done = usize::try_from(random.below(planned.plan.len() as u64)).unwrap();
    disk.run_all(&planned.plan[..done]);
    if !disk.names().contains(&name) {
        return;
    }
    narrate!("{name} becomes readable again");
    disk.replace(&name, intact.bytes(&name).to_vec());
    let Ok(Found::Log(log)) = recover(&disk, history.layout) else { return };
    disk.run_all(&log.repairs);
    assert_no_silent_loss(history, &log);
    vote_often(history, &mut disk, log, 0);
}

/// Writes new terms until the first segment is full, and is removed if it has no entries. The
/// record of lost entries must survive.
fn vote_often(history: &History, disk: &mut Disk, mut log: Recovered, seed: u64) -> Recovered {
    let (lost_through, term) = (log.lost_through, log.hard.term.0);
    for number in 1..=history.layout.segment_size / SECTOR as u64 {
        run(disk, &mut log.wal, &[write(number, hard(term + number, None), vec![])]);
    }
    let log = reopen(disk, history.layout);
    expect_eq!(
        log.lost_through,
        lost_through,
        "seed {seed}: the last acknowledged entry after a restart"
    );
    log
}

/// Appends entries of a term before that of the lost ones. However long the log gets, it is less
/// up-to-date than they were (§5.4.1).
fn append_older_entries(history: &History, disk: &mut Disk, mut log: Recovered) -> Recovered {
    let last = log.entries.last().map_or(log.base, |entry| entry.id());
    let Some(lost) = log.lost_through.filter(|lost| lost.term > last.term) else { return log };
    for (number, index) in (1..).zip(last.index.0 + 1..=lost.index.0.max(last.index.0) + 6) {
        let older = entry(index, last.term.0, b"an entry of an earlier leader");
        run(disk, &mut log.wal, &[write(number, log.hard, vec![older])]);
    }
    let log = reopen(disk, history.layout);
    expect_eq!(log.lost_through, Some(lost), "the recorded loss after entries of an earlier term");
    log
}

/// Appends a new leader's entry, after which no trace of the corruption may remain.
fn catch_up(history: &History, disk: &mut Disk, mut log: Recovered, seed: u64) {
    let last = log.entries.last().map_or(log.base, |entry| entry.id());
    let term = log.hard.term.next();
    let next = entry(last.index.0 + 1, term.0, b"a leader's first entry");
    run(disk, &mut log.wal, &[write(1, HardState { term, vote: None }, vec![next.clone()])]);
    let log = reopen(disk, history.layout);
    expect_eq!(
        (log.lost_through, log.entries.last()),
        (None, Some(&next)),
        "seed {seed}: the recorded loss and the last entry after catching up"
    );
    assert!(
        !disk.names().iter().any(|name| name.contains("promised")),
        "the record of the loss remains among {:?}",
        disk.names()
    );
    let bytes: usize = disk.names().iter().map(|name| disk.bytes(name).len()).sum();
    expect_eq!(bytes % SECTOR, 0, "a partial sector");
}
