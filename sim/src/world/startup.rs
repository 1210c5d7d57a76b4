//! Whether a member may take part with the data directory that it has.
//!
//! ```text
//!   log is read and durable --> has joined before --------------------------> store, actors
//!                               new: asks the other members --may join------> store, actors
//!                                                           --is refused----> down for good
//! ```
//! Core's `startup/` decides, as in the server. This file sends its questions over links that may
//! be cut. The file `member/identity` is written at once here. What a crash can leave of it is
//! tested in `disk/tests.rs`.
//!
//! Not here: faults that lose or replace a data directory (`disks.rs`).

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::quorum::majority;
use quorate_core::startup::{
    self, Incarnation, Input, Introduction, JoinReply, Newcomer, Output, Refusal, Roster, Start,
    Status, Verdict,
};
use quorate_core::types::{Term, Ticks};
use quorate_core::wal::Recovered;

use super::boot::must_start;
use super::host::{DataDirectory, Stage};
use super::liveness::Phase;
use super::{Event, Name, World, id};
use crate::clock::{Micros, SECOND, TICK};
use crate::counters::Counter;
use crate::ids::index_of;
use crate::verdict::{Invariant, Violation};

/// How often a member that has not joined is told the time.
const STEP: Ticks = Ticks(5);
/// If a cluster is founded during the run, its members start within this time.
const FIRST_STARTS: Micros = 2 * SECOND;

/// A question of a member that has not joined yet.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct JoinQuestion {
    /// The member that asks.
    pub(super) from: usize,
    /// Which start of its process.
    pub(super) boot: u64,
    /// The member that is asked.
    pub(super) to: usize,
}

/// The members that have remembered each data directory when it asked.
pub type Remembered = BTreeMap<Incarnation, BTreeSet<usize>>;

/// The newest start of each member that each one has accepted: by the one that has, and by the other one.
pub type Introduced = BTreeMap<(usize, usize), Start>;

/// The answer, and the introduction of the member that gave it. None if it was not reached.
pub type JoinAnswer = Option<Box<(JoinReply, Introduction)>>;

impl World {
    /// When a machine is started for the first time.
    pub(super) fn first_start(&self, member: usize) -> Micros {
        if self.plan.settings.founding == 0 {
            return 0;
        }
        self.fate("first start").of(member as u64).below(FIRST_STARTS)
    }

    /// If the cluster was founded before the run, every member knows all others from the beginning.
    pub(super) fn introduce_all(&mut self) {
        if self.plan.settings.founding > 0 {
            return;
        }
        let members = self.plan.settings.members as usize;
        let mut rosters: Vec<Roster> =
            (0..members).map(|member| Roster::new(self.incarnation(member))).collect();
        rosters.iter_mut().for_each(Roster::join);
        let said = rosters.iter().zip(0..).map(|(roster, member)| roster.introduce(id(member)));
        let said: Vec<Introduction> = said.collect();
        for (member, mut roster) in rosters.into_iter().enumerate() {
            for other in said.iter().filter(|said| said.member != id(member)) {
                let met = roster.meet(other, Status::default());
                assert!(met.is_ok(), "a new directory knows nobody, and refuses nobody");
            }
            self.save(member, &roster);
        }
    }

    /// The number that tells a data directory apart, if this start creates one.
    fn incarnation(&self, member: usize) -> Incarnation {
        Incarnation(self.fate("directory").of(member as u64).of(self.hosts[member].boots).number())
    }

    /// Also sees to it that a member would miss its log from here on.
    fn save(&mut self, member: usize, roster: &Roster) {
        let disk = &mut self.hosts[member].data.identity;
        roster.save().iter().for_each(|op| disk.execute(op));
        if startup::read(disk).as_ref() != Ok(&Some(roster.clone())) {
            let what = format!("{} reads another memory than it has saved", Name(member));
            self.fail(Violation { invariant: Invariant::Durability, what });
        }
        let without_log = Roster::start(Some(roster.clone()), None, Incarnation(1), 1);
        if roster.has_joined() && without_log.is_ok() {
            let what = format!("{} would take part again without its log", Name(member));
            self.fail(Violation { invariant: Invariant::Durability, what });
        }
    }

    /// Continues start-up once the log is durable: a directory that has not joined must ask first.
    pub(super) fn open_directory(
        &mut self,
        member: usize,
        recovered: Recovered,
    ) -> Result<(), Violation> {
        let remembered = match startup::read(&self.hosts[member].data.identity) {
            Ok(remembered) => remembered,
            Err(why) => return must_start(member, &why),
        };
        let last = recovered.entries.last().map_or(recovered.base, |entry| entry.id());
        let promised = startup::has_promised(recovered.hard, last);
        let token = self.fate("start").of(member as u64).of(self.hosts[member].boots).number();
        let started = Roster::start(remembered, Some(promised), self.incarnation(member), token);
        let Ok(roster) = started else {
            return must_start(member, &"its directory has joined, and has no log");
        };
        self.save(member, &roster);
        let joined = roster.has_joined();
        let founders = self.plan.settings.members as usize;
        let newcomer = if member < founders {
            Newcomer::new((0..founders).filter(|other| *other != member).map(id))
        } else {
            Newcomer::added()
        };
        let Some(process) = &mut self.hosts[member].process else { return Ok(()) };
        process.roster = Some(roster);
        if joined {
            return self.open_store(member, recovered);
        }
        let (boot, verdict) = (process.boot, newcomer.verdict());
        process.stage = Stage::Asking(Box::new((recovered, newcomer)));
        if verdict.is_some() {
            return self.join(member); // There is nobody to ask.
        }
        self.trace.event(self.now, format_args!("{} has a new directory and asks", Name(member)));
        self.schedule_after(1, Event::JoinTick { host: member, boot });
        Ok(())
    }

    /// Time passes for a member that has not joined.
    pub(super) fn pass_time_to_newcomer(
        &mut self,
        member: usize,
        boot: u64,
    ) -> Result<(), Violation> {
        if !self.is_alive(member, boot) {
            return Ok(());
        }
        self.end_if_removed(member);
        if self.has_nobody_to_ask(member) || self.waits_for_the_lost(member) {
            // It would wait until somebody replaces it.
            self.end_refused(member, Refusal::Replaced);
            return Ok(());
        }
        self.schedule_after(STEP.0 * TICK, Event::JoinTick { host: member, boot });
        if member >= self.plan.settings.members as usize
            && let Some(voters) = self.voters_as_told(member)
        {
            self.tell_newcomer(member, Input::Voters(voters))?;
        }
        self.tell_newcomer(member, Input::Tick(STEP))
    }

    /// Whether all founders have gone that a founder with a new directory knows by its flags.
    fn has_nobody_to_ask(&self, member: usize) -> bool {
        let founders = self.plan.settings.members as usize;
        let mut others = (0..founders).filter(|other| *other != member);
        member < founders && others.all(|other| self.hosts[other].retired)
    }

    /// Whether only members that are gone for good could decide about a new directory, once the faults are over: all
    /// others have answered, and some of them remember another directory of its member.
    fn waits_for_the_lost(&self, member: usize) -> bool {
        let Some(Stage::Asking(asking)) = self.hosts[member].process.as_ref().map(|it| &it.stage)
        else {
            return false;
        };
        let (mut accept, mut refuse, mut lost) = (0, 0, 0);
        for (other, answer) in asking.1.answers() {
            match answer {
                Some(JoinReply::Remembered { joined: true, .. }) => accept += 1,
                Some(JoinReply::Refused(_)) => refuse += 1,
                // One that has gone may have answered before it had joined itself.
                Some(JoinReply::Remembered { joined: false, .. } | JoinReply::CannotTell)
                | None => match self.hosts[index_of(other)].retired {
                    true => lost += 1,
                    false => return false,
                },
            }
        }
        let quorum = asking.1.quorum();
        let is_open = accept < quorum && accept + lost >= quorum;
        self.phase != Phase::Safety && refuse > 0 && is_open
    }

    fn tell_newcomer(&mut self, member: usize, input: Input) -> Result<(), Violation> {
        let Some(process) = &mut self.hosts[member].process else { return Ok(()) };
        let Stage::Asking(asking) = &mut process.stage else { return Ok(()) };
        let (boot, mut out) = (process.boot, Vec::new());
        asking.1.step(input, &mut out);
        for output in out {
            match output {
                Output::Ask(to) => {
                    let to = index_of(to);
                    let question = JoinQuestion { from: member, boot, to };
                    self.schedule_after(
                        self.question_takes(question, "question"),
                        Event::JoinQuestion(question),
                    );
                }
                Output::Decided(Verdict::Join) => return self.join(member),
                Output::Decided(Verdict::Refuse(why)) => self.end_refused(member, why),
            }
        }
        Ok(())
    }

    fn join(&mut self, member: usize) -> Result<(), Violation> {
        self.trace.event(self.now, format_args!("{} joins", Name(member)));
        self.counters.count(Counter::Joins);
        let is_founder = member < self.plan.settings.members as usize;
        let directory = self.introduce(member).map(|said| said.start.directory);
        let Some(process) = &mut self.hosts[member].process else { return Ok(()) };
        let Stage::Asking(asking) = std::mem::replace(&mut process.stage, Stage::Founding) else {
            return Ok(());
        };
        let tried = std::mem::take(&mut process.tried);
        let others: Vec<usize> = asking.1.answers().map(|(other, _)| index_of(other)).collect();
        let remembered = directory.and_then(|directory| self.remembered.get(&directory));
        // A founder that comes after another one has promised something may have lost what it had itself.
        let is_late = |answer| matches!(answer, Some(JoinReply::Remembered { founder: false, .. }));
        let is_in_time = !asking.1.answers().any(|(_, answer)| is_late(answer));
        if !is_let_in(&others, remembered.unwrap_or(&BTreeSet::new()), is_founder, is_in_time) {
            let what = format!(
                "{} joins, and of the members {others:?} only {remembered:?} remember its directory",
                Name(member)
            );
            return Violation::of(Invariant::JoinsByQuorum, what);
        }
        let has_joined =
            |answer| matches!(answer, Some(JoinReply::Remembered { joined: true, .. }));
        let founds = !asking.1.answers().any(|(_, answer)| has_joined(answer));
        if let Some(other) = others.iter().find(|it| founds && !tried.contains(it)) {
            let what =
                format!("{} founds the cluster before {} could answer", Name(member), Name(*other));
            return Violation::of(Invariant::JoinsByQuorum, what);
        }
        self.change_roster(member, Roster::join);
        self.open_store(member, asking.0)
    }

    /// A process whose data directory was refused ends, and does not come back.
    pub(super) fn end_refused(&mut self, member: usize, why: Refusal) {
        self.trace.event(self.now, format_args!("{} is refused: {why:?}", Name(member)));
        self.counters.count(Counter::DirectoriesRefused);
        self.crash(member, false);
        self.hosts[member].retired = true;
        self.clients.give_up_member(member);
    }

    /// A question arrives at its member.
    pub(super) fn on_join_question(&mut self, question: JoinQuestion) {
        let JoinQuestion { from, to, .. } = question;
        let said = self.introduce(from).filter(|_| self.network.is_open(from, to));
        let response = said.and_then(|said| {
            let promised = self.hosts[to].view().is_some_and(|view| view.term > Term(1));
            let published = self.hosts[to].store().is_some_and(|s| s.has_published(id(from)));
            let removed = self.hosts[to].store().is_some_and(|it| it.has_removed(id(from)));
            let status = Status { promised, published, removed, planted: None };
            let met = self.meet(to, &said, status)?;
            if met.is_ok() {
                self.remembered.entry(said.start.directory).or_default().insert(to);
            }
            let answer = self.introduce(to)?;
            Some(Box::new((JoinReply::new(met, answer.joined), answer)))
        });
        self.schedule_after(
            self.question_takes(question, "answer"),
            Event::JoinAnswer(question, response),
        );
    }

    /// The answer to a question arrives.
    pub(super) fn on_join_answer(
        &mut self,
        question: JoinQuestion,
        response: JoinAnswer,
    ) -> Result<(), Violation> {
        let JoinQuestion { from, boot, to } = question;
        if !self.is_alive(from, boot) {
            return Ok(());
        }
        let met = response.filter(|_| self.network.is_open(from, to)).and_then(|response| {
            let (answer, said) = *response;
            let met = self.meet(from, &said, Status::default())?;
            met.is_ok().then_some(answer)
        });
        self.hosts[from].process.iter_mut().for_each(|process| _ = process.tried.insert(to));
        let unreached = Input::Unreached(id(to));
        self.tell_newcomer(from, met.map_or(unreached, |answer| Input::Answered(id(to), answer)))
    }

    /// Whether a member accepts messages of another one. On a real connection both introduce
    /// themselves first, so this is done once for each pair of processes.
    pub(super) fn is_heard(&mut self, from: usize, to: usize) -> bool {
        let Some(running) = self.hosts[to].running() else { return false };
        let removed = running.store.has_removed(id(from));
        let met = self.hosts[to].process.as_ref().map_or(0, |process| process.met[from]);
        let boot = self.hosts[from].boot();
        if boot == Some(met) {
            return true;
        }
        let (Some(boot), Some(theirs), Some(ours)) =
            (boot, self.introduce(from), self.introduce(to))
        else {
            // It was sent by a process that has ended since. If that one had not introduced itself,
            // there was no connection that could have carried the message.
            return met > 0;
        };
        if !theirs.joined {
            return true;
        }
        let status = Status { removed, ..Status::default() };
        match self.meet(to, &theirs, status) {
            Some(Err(Refusal::Removed)) => {
                self.end_removed(from);
                return false;
            }
            Some(Err(why)) => {
                self.end_refused(from, why);
                return false;
            }
            Some(Ok(_)) if removed => {
                let what =
                    format!("{} hears {}, though it knows it as removed", Name(to), Name(from));
                self.fail(Violation { invariant: Invariant::Membership, what });
            }
            Some(Ok(_)) | None => {}
        }
        let answered = self.meet(from, &ours, Status::default());
        if let Some(Err(why)) = answered
            && self.network.is_open(to, from)
        {
            self.end_refused(to, why); // It connects to everybody, too, and is told.
            return false;
        }
        let heard = !matches!(answered, Some(Err(_)));
        if let Some(process) = self.hosts[to].process.as_mut().filter(|_| heard) {
            process.met[from] = boot;
        }
        heard
    }

    /// A real member dials all others. Here two followers may never have had anything to say to each other.
    pub(super) fn introduce_to_all(&mut self, member: usize) {
        for other in (0..self.hosts.len()).filter(|other| *other != member) {
            if self.hosts[member].running().is_some() && self.network.is_open(member, other) {
                self.is_heard(member, other);
            }
        }
    }

    /// Whether one member knows of a later start of another one than a copy of its directory does.
    pub(super) fn knows_better(&self, by: usize, member: usize, copy: &DataDirectory) -> bool {
        let Ok(Some(copied)) = startup::read(&copy.identity) else { return false };
        let Start { directory, number, .. } = copied.introduce(id(member)).start;
        let known = self.introduced.get(&(by, member));
        known.is_some_and(|known| known.directory == directory && known.number > number)
    }

    fn introduce(&self, member: usize) -> Option<Introduction> {
        Some(self.hosts[member].process.as_ref()?.roster.as_ref()?.introduce(id(member)))
    }

    fn meet(
        &mut self,
        member: usize,
        said: &Introduction,
        status: Status,
    ) -> Option<Result<startup::Known, Refusal>> {
        let status = Status { planted: self.planted, ..status };
        let met = self.change_roster(member, |roster| roster.meet(said, status))?;
        if met.is_ok() {
            self.introduced.insert((member, index_of(said.member)), said.start);
        }
        Some(met)
    }

    /// Whether a member has joined with its present directory.
    pub(super) fn has_joined(&self, member: usize) -> bool {
        let remembered = startup::read(&self.hosts[member].data.identity);
        remembered.is_ok_and(|roster| roster.is_some_and(|roster| roster.has_joined()))
    }

    /// Changes what a member knows of the others, and saves it.
    fn change_roster<T>(
        &mut self,
        member: usize,
        change: impl FnOnce(&mut Roster) -> T,
    ) -> Option<T> {
        let roster = self.hosts[member].process.as_mut()?.roster.as_mut()?;
        let before = roster.clone();
        let result = change(roster);
        let changed = (*roster != before).then(|| roster.clone());
        if let Some(roster) = changed {
            self.save(member, &roster);
        }
        Some(result)
    }

    fn question_takes(&self, question: JoinQuestion, kind: &str) -> Micros {
        let JoinQuestion { from, boot, to } = question;
        let fate = self.fate(kind).of(from as u64).of(boot).of(to as u64);
        let settings = &self.plan.settings;
        settings.latency + fate.below(settings.jitter + 1)
    }
}

/// Whether a quorum remembers a directory that joins. The `others` are all founders but its member, which counts
/// as well if it comes in time; or all voters of the cluster that it was added to.
fn is_let_in(
    others: &[usize],
    remembered: &BTreeSet<usize>,
    is_founder: bool,
    is_in_time: bool,
) -> bool {
    let by = others.iter().filter(|other| remembered.contains(other)).count();
    by + usize::from(is_founder && is_in_time) >= majority(others.len() + usize::from(is_founder))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_that_too_few_remember() {
        let by = |members: &[usize]| members.iter().copied().collect::<BTreeSet<usize>>();
        for (others, remembered, (is_founder, is_in_time), is_right) in [
            (&[1, 2][..], by(&[2]), (true, true), true),
            (&[1, 2], by(&[2]), (true, false), false),
            (&[1, 2, 3], by(&[1, 2]), (true, false), false), // Three of four are a quorum.
            (&[1, 2], by(&[]), (true, true), false),
            (&[], by(&[]), (true, true), true), // A cluster of one.
            (&[0, 1, 2], by(&[0, 2]), (false, false), true),
            (&[0, 1, 2], by(&[0, 4]), (false, true), false), // One of them does not count any more.
        ] {
            let is_let_in = is_let_in(others, &remembered, is_founder, is_in_time);
            assert_eq!(is_let_in, is_right, "{remembered:?}");
        }
    }
}
