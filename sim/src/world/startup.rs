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

use quorate_core::startup::{
    self, Admission, AdmissionState, HandshakeError, Incarnation, Input, Introduction, JoinReply,
    LISTEN, Newcomer, Refusal, Roster, Start, Started, Status,
};
use quorate_core::store::Store;
use quorate_core::types::{Term, Ticks};

use super::host::Stage;
use super::liveness::Phase;
use super::{Event, Name, World, id};
use crate::clock::{Micros, SECOND, TICK};
use crate::counters::Counter;
use crate::data_directory::DataDirectory;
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
        let rosters: Vec<Roster> =
            (0..members).map(|member| Roster::new(self.incarnation(member))).collect();
        let said = rosters.iter().zip(0..).map(|(roster, member)| roster.introduce(id(member)));
        let said: Vec<Introduction> =
            said.map(|said| Introduction { joined: true, ..said }).collect();
        for (member, mut roster) in rosters.into_iter().enumerate() {
            for other in said.iter().filter(|said| said.member != id(member)) {
                let met = roster.meet(other, Status::default());
                assert!(met.is_ok(), "a new directory knows nobody, and refuses nobody");
            }
            self.save(member, &roster);
        }
    }

    /// The number that tells a data directory apart, if this start creates one.
    pub(super) fn incarnation(&self, member: usize) -> Incarnation {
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

    /// Continues a startup once the planner is done.
    pub(super) fn begin_admission(
        &mut self,
        member: usize,
        mut started: Box<Started>,
    ) -> Result<(), Violation> {
        let settings = &self.plan.settings;
        let was_introduced = settings.founding == 0 && member < settings.members as usize;
        if was_introduced && !self.hosts[member].data_lost && !started.roster.has_joined() {
            started.roster.join();
            self.save(member, &started.roster);
        }
        let admission = Admission::new(&started, self.planted);
        let state = admission.state();
        let Some(process) = &mut self.hosts[member].process else { return Ok(()) };
        let boot = process.boot;
        process.admission = Some(admission);
        if state == AdmissionState::Admitted {
            return self.open_store(member, *started);
        }
        process.stage = Stage::Waiting(started);
        if self.hosts.len() == 1 {
            // No other machine could dial it, so the idle time is skipped.
            return self.tell_newcomer(member, Input::Tick(LISTEN));
        }
        self.trace.event(self.now, format_args!("{} waits: {state:?}", Name(member)));
        self.schedule_after(1, Event::JoinTick { host: member, boot });
        Ok(())
    }

    pub(super) fn schedule_join_tick(&mut self, member: usize) {
        let boot = self.hosts[member].boots;
        self.schedule_after(STEP.0 * TICK, Event::JoinTick { host: member, boot });
    }

    /// Time passes for a member that does not take part yet.
    pub(super) fn pass_time_to_newcomer(
        &mut self,
        member: usize,
        boot: u64,
    ) -> Result<(), Violation> {
        if !self.is_alive(member, boot) {
            return Ok(());
        }
        self.end_if_removed(member);
        let was_added = match self.hosts[member].process.as_ref().map(|process| &process.stage) {
            Some(Stage::Starting(_)) => return self.continue_startup(member),
            Some(Stage::Waiting(started)) => started.voters.is_some(),
            Some(Stage::Running(_)) | None => return Ok(()),
        };
        if self.has_nobody_to_ask(member) || self.waits_for_the_lost(member) {
            // It would wait until somebody replaces it.
            self.end_refused(member, Refusal::Replaced);
            return Ok(());
        }
        self.schedule_join_tick(member);
        if was_added && let Some(cluster) = self.cluster_as_reported(member) {
            self.tell_newcomer(member, Input::Voters(cluster.voters))?;
        }
        self.tell_newcomer(member, Input::Tick(STEP))
    }

    /// Whether all founders have gone that a founder with a new directory knows by its flags.
    fn has_nobody_to_ask(&self, member: usize) -> bool {
        let founders = self.plan.settings.members as usize;
        let mut others = (0..founders).filter(|other| *other != member);
        self.newcomer(member).is_some()
            && member < founders
            && others.all(|other| self.hosts[other].retired)
    }

    /// Whether only members that are gone for good could decide about a new directory, once the faults are over: all
    /// others have answered, and some of them remember another directory of its member.
    fn waits_for_the_lost(&self, member: usize) -> bool {
        let Some(newcomer) = self.newcomer(member) else { return false };
        let (mut accept, mut refuse, mut lost) = (0, 0, 0);
        for (other, answer) in newcomer.answers() {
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
        let quorum = newcomer.quorum();
        let is_open = accept < quorum && accept + lost >= quorum;
        self.phase != Phase::Safety && refuse > 0 && is_open
    }

    fn tell_newcomer(&mut self, member: usize, input: Input) -> Result<(), Violation> {
        if self.hosts[member].as_running().is_some() {
            return Ok(());
        }
        let stepped = self.with_admission(member, |it, _| (it.step(input), it.state()));
        let Some((asked, state)) = stepped else { return Ok(()) };
        for to in asked.into_iter().map(index_of) {
            let question = JoinQuestion { from: member, boot: self.hosts[member].boots, to };
            let delay = self.question_takes(question, "question");
            self.schedule_after(delay, Event::JoinQuestion(question));
        }
        match state {
            AdmissionState::Joining | AdmissionState::Listening(_) => {}
            AdmissionState::Rejected(rejection) => self.end_refused(member, rejection.reason),
            AdmissionState::Admitted => {
                self.check_join(member)?;
                let placeholder = Stage::Starting(Box::new(self.new_startup(member)));
                if let Some(process) = &mut self.hosts[member].process
                    && let Stage::Waiting(started) =
                        std::mem::replace(&mut process.stage, placeholder)
                {
                    return self.open_store(member, *started);
                }
            }
        }
        Ok(())
    }

    fn check_join(&mut self, member: usize) -> Result<(), Violation> {
        let Some(newcomer) = self.newcomer(member).cloned() else { return Ok(()) };
        self.trace.event(self.now, format_args!("{} joins", Name(member)));
        self.counters.count(Counter::Joins);
        let is_founder = member < self.plan.settings.members as usize;
        let directory = self.introduce(member).map(|said| said.start.directory);
        let Some(process) = &mut self.hosts[member].process else { return Ok(()) };
        let tried = std::mem::take(&mut process.tried);
        let others: Vec<usize> = newcomer.answers().map(|(other, _)| index_of(other)).collect();
        let remembered = directory.and_then(|directory| self.remembered.get(&directory));
        // A founder that comes after another one has promised something may have lost what it had itself.
        let is_late = |answer| matches!(answer, Some(JoinReply::Remembered { founder: false, .. }));
        let is_in_time = !newcomer.answers().any(|(_, answer)| is_late(answer));
        if !is_let_in(&others, remembered.unwrap_or(&BTreeSet::new()), is_founder, is_in_time) {
            let what = format!(
                "{} joins, and of the members {others:?} only {remembered:?} remember its directory",
                Name(member)
            );
            return Violation::of(Invariant::JoinsByQuorum, what);
        }
        let has_joined =
            |answer| matches!(answer, Some(JoinReply::Remembered { joined: true, .. }));
        let founds = !newcomer.answers().any(|(_, answer)| has_joined(answer));
        if let Some(other) = others.iter().find(|it| founds && !tried.contains(it)) {
            let what =
                format!("{} founds the cluster before {} could answer", Name(member), Name(*other));
            return Violation::of(Invariant::JoinsByQuorum, what);
        }
        Ok(())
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
            let term = self.hosts[to].view().map_or(Term(1), |view| view.term);
            let reply =
                self.with_admission(to, |it, store| it.on_join_request(&said, store, term))?;
            if matches!(reply, JoinReply::Remembered { .. }) {
                self.remembered.entry(said.start.directory).or_default().insert(to);
                self.introduced.insert((to, from), said.start);
            }
            Some(Box::new((reply, self.introduce(to)?)))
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
            if matches!(answer, JoinReply::Remembered { .. }) {
                self.with_admission(from, |it, _| it.on_join_response(&said))?.ok()?;
                self.introduced.insert((from, to), said.start);
            }
            Some(answer)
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
        let (Some(boot), Some(_)) = (boot, self.hosts[from].as_running()) else {
            // It was sent by a process that has ended since. If that one had not introduced itself,
            // there was no connection that could have carried the message.
            return met > 0;
        };
        let outcomes = [(to, self.send_hello(from, to)), (from, self.send_hello(to, from))];
        for (member, outcome) in outcomes {
            match outcome {
                Some(Err(HandshakeError::Stale(Refusal::Removed))) => self.end_removed(member),
                Some(Err(HandshakeError::Stale(why))) => self.end_refused(member, why),
                Some(_) | None => {}
            }
        }
        let heard = outcomes.iter().all(|(_, outcome)| *outcome == Some(Ok(())));
        if heard && removed {
            let what = format!("{} hears {}, though it knows it as removed", Name(to), Name(from));
            self.fail(Violation { invariant: Invariant::Membership, what });
        }
        if let Some(process) = self.hosts[to].process.as_mut().filter(|_| heard) {
            process.met[from] = boot;
        }
        heard
    }

    /// One half of a handshake. Returns the recipient's outcome.
    fn send_hello(&mut self, from: usize, to: usize) -> Option<Result<(), HandshakeError>> {
        let hello = self.with_admission(from, |it, store| it.hello(id(to), store))?;
        let outcome = self.with_admission(to, |it, store| it.on_hello(&hello, store))?;
        if outcome.is_ok() {
            self.introduced.insert((to, from), hello.from.start);
        }
        Some(outcome)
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
        Some(self.hosts[member].process.as_ref()?.admission.as_ref()?.introduce())
    }

    fn newcomer(&self, member: usize) -> Option<&Newcomer> {
        self.hosts[member].process.as_ref()?.admission.as_ref()?.newcomer()
    }

    /// Whether a member has joined with its present directory.
    pub(super) fn has_joined(&self, member: usize) -> bool {
        let remembered = startup::read(&self.hosts[member].data.identity);
        remembered.is_ok_and(|roster| roster.is_some_and(|roster| roster.has_joined()))
    }

    /// Calls a member's admission, and persists what has changed.
    fn with_admission<T>(
        &mut self,
        member: usize,
        call: impl FnOnce(&mut Admission, &Store) -> T,
    ) -> Option<T> {
        let (admission, store) = self.hosts[member].process.as_mut()?.admission()?;
        let result = call(admission, store);
        if !admission.take_writes().is_empty() {
            let roster = admission.roster().clone();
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
    by + usize::from(is_founder && is_in_time) > (others.len() + usize::from(is_founder)) / 2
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
