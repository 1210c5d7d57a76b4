//! How long calls take while nothing is in their way.
//!
//! ```text
//!   call arrives --messages, syncs--> answered       half of them within what these take
//!                 \--> waits for the next tick or heartbeat, for nobody has told the member to go on
//! ```
//! A call that is forgotten is found again by some timer, so it succeeds, and is only late. One late call
//! proves nothing: a sync may be slow. So the median is judged, for each kind of call.
//!
//! When its file is full, a log goes on in a new one, which takes more syncs. How many calls come to that depends on
//! what they write. So the time that this took is left out, call by call.
//!
//! Calls that wait for the store are few. So it is judged of each that consensus was told when it could go
//! on, and did not find that by itself when its clock ticked.
//!
//! Not here: which calls are under way while nothing is in their way (`peace.rs`).

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::member::Input;
use quorate_core::request::Answer;
use quorate_core::router::Request;
use quorate_core::types::RequestId;
use quorate_core::wal::FileOp;

use super::host::{Process, Stage};
use super::{Name, World};
use crate::clock::{MILLI, Micros};
use crate::plan::Settings;
use crate::verdict::{Invariant, Violation};

/// So many calls tell something.
const ENOUGH: usize = 12;

/// Calls that also wait for disks.
const PUTS: &str = "puts";
/// Calls that need no entry, and so no leader that takes any.
pub(super) const LEASES: &str = "questions about leases";

/// How prompt members are.
#[derive(Debug, Default)]
pub struct Promptness {
    /// The time that calls took, by kind.
    took: BTreeMap<&'static str, Vec<Micros>>,
    /// Members whose consensus was woken because of what was applied since its last turn.
    woken: BTreeSet<usize>,
    /// For each member, the time that its log has spent on new files.
    new_files: BTreeMap<usize, Spent>,
}

/// Time that was spent on something.
#[derive(Clone, Copy, Debug, Default)]
struct Spent {
    before: Micros,
    /// Since when it is being spent, if it is.
    since: Option<Micros>,
}

impl Spent {
    fn until(self, now: Micros) -> Micros {
        self.before + self.since.map_or(0, |since| now - since)
    }
}

/// The kind of a call that needs no more than a round of messages and syncs.
pub(super) fn kind(request: &Request) -> Option<&'static str> {
    match request {
        Request::Put(_) => Some(PUTS),
        Request::Range(range) if range.range_end.is_empty() => Some("reads"),
        Request::TimeToLive(_) => Some(LEASES),
        _ => None,
    }
}

impl Promptness {
    /// A member has applied something, and its consensus is woken if that is `awaited`.
    pub fn note_applied(&mut self, member: usize, awaited: bool) {
        if awaited {
            self.woken.insert(member);
        }
    }

    /// How long the log of each member has been busy with new files until now.
    pub fn new_files(&self, now: Micros) -> BTreeMap<usize, Micros> {
        self.new_files.iter().map(|(member, spent)| (*member, spent.until(now))).collect()
    }

    /// The same since then, for the member with the most.
    pub fn new_files_since(&self, then: &BTreeMap<usize, Micros>, now: Micros) -> Micros {
        let since = |(member, spent): (&usize, &Spent)| {
            spent.until(now) - then.get(member).copied().unwrap_or(0)
        };
        self.new_files.iter().map(since).max().unwrap_or(0)
    }

    /// A call has succeeded. While it was under way, a log was busy with new files for so long.
    pub fn note(&mut self, kind: Option<&'static str>, took: Micros, new_files: Micros) {
        if let Some(kind) = kind {
            let took = if kind == PUTS { took.saturating_sub(new_files) } else { took };
            self.took.entry(kind).or_default().push(took);
        }
    }
}

/// Whether a member has only applied something, and perhaps time has passed.
pub(super) fn has_only_applied(inputs: &[Input]) -> bool {
    inputs.iter().all(|input| matches!(input, Input::Applied { .. } | Input::Tick(_)))
}

impl World {
    /// A turn of consensus is over. If nobody has woken it, nobody may have waited for what was applied.
    pub(super) fn check_deferral(
        &mut self,
        member: usize,
        only_applied: bool,
        answers: &[(RequestId, Answer)],
    ) -> Result<(), Violation> {
        let woken = self.promptness.woken.remove(&member);
        // What is due for leases may also have waited for a change of leader, which ends by itself.
        let reads = |(_, answer): &&(RequestId, Answer)| matches!(answer, Answer::Readable);
        match answers.iter().find(reads).filter(|_| only_applied && !woken) {
            None => Ok(()),
            Some((id, _)) => {
                let what = format!("{id} could go on earlier, and {} was not told", Name(member));
                Violation::of(Invariant::Promptness, what)
            }
        }
    }

    /// The log of a member does something else from now on.
    pub(super) fn note_new_files(&mut self, member: usize) {
        let is_busy = self.hosts[member].process.as_ref().is_some_and(is_busy_with_new_file);
        let spent = self.promptness.new_files.entry(member).or_default();
        *spent = Spent { before: spent.until(self.now), since: is_busy.then_some(self.now) };
    }

    /// Whether calls took no longer than they had to.
    pub(super) fn check_promptness(&mut self) -> Result<(), Violation> {
        let settings = &self.plan.settings;
        for (kind, took) in self.promptness.took.iter_mut().filter(|(_, took)| took.len() >= ENOUGH)
        {
            let most = usual_time(settings, *kind == PUTS);
            let half = took.len() / 2;
            let (_, median, _) = took.select_nth_unstable(half);
            if *median > most {
                let what = format!("half of the {kind} take {median} us or more, not {most}");
                return Violation::of(Invariant::Promptness, what);
            }
        }
        Ok(())
    }
}

/// What a call takes while nothing is in its way.
pub(super) fn usual_time(settings: &Settings, awaits_disks: bool) -> Micros {
    let step = settings.service.max(settings.read_pause);
    let message = settings.latency + settings.jitter / 2 + 2 * step;
    // These are the shortest, and many take twice as long.
    let write = 2 * (settings.disk_write + settings.disk_sync);
    // To a member and its leader, to a quorum and back, once more if another round is under way, and home.
    8 * message + if awaits_disks { 2 * write } else { 0 } + MILLI
}

/// Whether a log makes a new file, or waits for the one that is made ahead. The writes into it are like others.
fn is_busy_with_new_file(process: &Process) -> bool {
    let Stage::Running(running) = &process.stage else { return false };
    match process.ops.front() {
        None => !running.writes.is_empty() && running.wal.must_wait(&running.writes),
        Some(FileOp::Create { .. } | FileOp::Rename { .. } | FileOp::SyncDir) => {
            running.unsynced.is_some()
        }
        Some(FileOp::Write { .. } | FileOp::Sync { .. } | FileOp::Remove { .. }) => false,
    }
}
