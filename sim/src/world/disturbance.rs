//! After the faults of some runs: one follower is disturbed, and all others go on as if nothing had
//! happened.
//!
//! ```text
//!   Unheard   it hears all others, but not the leader     they must not help it to lead
//!   Leading   it hears everybody, and is asked to lead    it does, and no write is lost on the way
//!   Chosen    the next one is cut off, and asked to lead  what waits for it is done when that fails
//!   Back      it hears everybody                          and follows
//!   Lost      the leader loses power                      what was on its way to it is done all the same
//!   Found     it has power again                          and follows
//!   Muted     nothing reaches the leader for a moment     what was lost is sent again
//!   Unheeded  a follower is asked to lead, unheard        when it is heard, all come to its term
//! ```
//! At first nobody writes, for with a log as long as theirs it could win. Then clients write at all other
//! members. The judges are those of `peace.rs`.
//!
//! With `disturbance 1` nothing comes after `Back`: in a later term, writes that the hand-over has lost would be
//! proposed again, and nobody would see it. With `disturbance 2` the leader is lost as well, and with
//! `disturbance 3` messages to it. With `disturbance 4` the follower is asked in vain once more, and with
//! `disturbance 5` messages to the leader are lost while clients ask for all kinds of things.
//!
//! Not here: a follower that misses entries (`catch_up.rs`).

use quorate_core::member::Input;
use quorate_core::request::Request as Wish;
use quorate_core::store::Store;
use quorate_core::types::Index;

use super::faults::links_around;
use super::{Event, Name, World, id};
use crate::clock::{MILLI, Micros, TICK};
use crate::counters::Counter;
use crate::plan::{Actor, Direction, Keys, Lease, Range, Request};
use crate::verdict::{Invariant, Violation};

/// How long each stage lasts, in election timeouts: a hand-over that fails takes one.
const STAGE: u64 = 3;
/// Long enough to lose what clients ask for, and too short for anybody to notice otherwise.
const MOMENT: Micros = 20 * MILLI;

/// The lease that all clients renew, if they ask for all kinds of things, and its TTL in seconds.
const SHARED_LEASE: i64 = 78;
const SHARED_TTL: i64 = 3;
/// How often they renew it, and for how long.
const RENEWED_EVERY: Micros = 1300 * MILLI;
const RENEWED_FOR: Micros = 60 * MILLI;

/// The follower that is disturbed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Disturbance {
    follower: usize,
    stage: Stage,
    until: Micros,
    /// How long its disk was busy while a leader that had asked it to lead waited for it.
    disk: Micros,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    Unheard,
    /// The last entry that it had when it was asked, if it is able to lead.
    Leading(Option<Index>),
    Chosen,
    Back,
    Lost,
    Found,
    Muted,
    Unheeded,
    Over,
}

impl World {
    /// Whether a follower is to be disturbed.
    pub(super) fn has_disturbance(&self) -> bool {
        let running = self.hosts.iter().filter(|host| !host.retired).count();
        self.plan.settings.disturbance > 0 && running > self.hosts.len() / 2 + 1
    }

    /// Takes the next step once the present one has lasted long enough.
    pub(super) fn disturb(&mut self) {
        let Some(leader) = self.leader() else { return };
        let Some(Disturbance { follower, stage, until, disk }) = self.disturbance else {
            if self.is_at_peace() {
                self.begin_disturbance(leader);
            }
            return;
        };
        if self.now < until {
            return;
        }
        let (next, whom) = match stage {
            Stage::Unheard => {
                self.network.cut(&[(leader, follower), (follower, leader)], false);
                self.expect_handover();
                self.ask_to_lead(leader, follower);
                (Stage::Leading(self.could_lead(leader, follower)), follower)
            }
            Stage::Leading(could_lead) => {
                if let Some(last) = could_lead.filter(|_| !self.is_overtaxed(disk)) {
                    self.check_leads(leader, follower, last);
                }
                let Some(next) = self.follower_of(leader) else { return };
                self.network.cut(&links_around(self.hosts.len(), &[next], Direction::Both), true);
                self.spare_calls(next);
                self.ask_to_lead(leader, next);
                (Stage::Chosen, next)
            }
            Stage::Chosen => {
                let around = links_around(self.hosts.len(), &[follower], Direction::Both);
                self.network.cut(&around, false);
                (Stage::Back, follower)
            }
            Stage::Back if matches!(self.plan.settings.disturbance, 3 | 5) => {
                self.network.cut(&links_around(self.hosts.len(), &[leader], Direction::In), true);
                (Stage::Muted, leader)
            }
            Stage::Back if self.plan.settings.disturbance == 2 => {
                self.expect_handover();
                self.note_handover();
                self.spare_calls(leader);
                self.crash(leader, true);
                (Stage::Lost, leader)
            }
            Stage::Back if self.plan.settings.disturbance == 4 => {
                let Some(next) = self.follower_of(leader) else { return };
                self.network.cut(&links_around(self.hosts.len(), &[next], Direction::Out), true);
                self.expect_handover();
                self.spare_calls(next);
                self.ask_to_lead(leader, next);
                (Stage::Unheeded, next)
            }
            Stage::Unheeded => {
                let around = links_around(self.hosts.len(), &[follower], Direction::Out);
                self.network.cut(&around, false);
                self.expect_handover();
                self.note_handover();
                (Stage::Found, follower)
            }
            Stage::Lost => {
                self.schedule_at(self.now, Event::Start { host: follower });
                (Stage::Found, follower)
            }
            Stage::Muted => {
                let around = links_around(self.hosts.len(), &[follower], Direction::In);
                self.network.cut(&around, false);
                (Stage::Found, follower)
            }
            Stage::Back | Stage::Found => {
                self.counters.count(Counter::Disturbances);
                (Stage::Over, follower)
            }
            Stage::Over => return,
        };
        self.enter_stage(whom, next);
        if matches!(
            next,
            Stage::Leading(_) | Stage::Chosen | Stage::Lost | Stage::Muted | Stage::Unheeded
        ) {
            // A hand-over is given up after an election timeout (thesis §3.10).
            let election = self.plan.settings.election;
            self.hinder_calls(if next == Stage::Muted { MOMENT } else { election });
            for client in self.clients.all_probers() {
                self.write_on(client);
                self.schedule_after(1, Event::Ask { client });
            }
        }
    }

    /// The last entry of a member that could lead soon: it votes, its connections work, and the leader has
    /// all entries that it lacks.
    fn could_lead(&self, leader: usize, asked: usize) -> Option<Index> {
        let votes = |store: &Store| store.configuration().counts(id(asked));
        let last = self.hosts[asked].view()?.last.index;
        let is_able = self.hosts[leader].store().is_some_and(votes) && self.has_after(leader, last);
        (is_able && !self.has_dead_route(asked)).then_some(last)
    }

    /// Whether a member still has all entries after this one.
    fn has_after(&self, member: usize, last: Index) -> bool {
        self.hosts[member].view().is_some_and(|view| view.base.index <= last)
    }

    /// Whoever hears everybody, could lead and was asked to does so, unless the leader has forgotten meanwhile
    /// what the other one lacked.
    fn check_leads(&mut self, leader: usize, asked: usize, last: Index) {
        if leader != asked && self.has_after(leader, last) {
            let what = format!("{} was asked to lead, but {} does", Name(asked), Name(leader));
            self.fail(Violation { invariant: Invariant::HandoverHappens, what });
        }
    }

    /// The log of a member begins an operation, which takes so long.
    pub(super) fn note_disk_of_candidate(&mut self, member: usize, span: Micros) {
        let is_asked =
            |it: &&mut Disturbance| it.follower == member && matches!(it.stage, Stage::Leading(_));
        let Some(asked) = self.disturbance.as_mut().filter(is_asked) else { return };
        let given_up = asked.until - (STAGE - 1) * self.plan.settings.election;
        if self.now < given_up {
            asked.disk += span;
        }
    }

    /// Whether a disk was so slow that nobody could lead in time with it: a leader gives a hand-over up after
    /// an election timeout (thesis §3.10), and a candidate's own vote is durable before it asks for others.
    fn is_overtaxed(&self, disk: Micros) -> bool {
        let settings = &self.plan.settings;
        // What it lacked, and its vote.
        let usual = 2 * 2 * (settings.disk_write + settings.disk_sync);
        // What it lacked, its receipt, the word to campaign, and the request for votes.
        let messages = 4 * (settings.latency + settings.jitter + 2 * settings.service);
        disk > usual && settings.heartbeat + 2 * TICK + messages + disk > settings.election
    }

    fn follower_of(&self, leader: usize) -> Option<usize> {
        let members = self.hosts.len();
        let mut others = (1..members).map(|step| (leader + step) % members);
        others.find(|member| !self.hosts[*member].retired)
    }

    fn begin_disturbance(&mut self, leader: usize) {
        let Some(follower) = self.follower_of(leader) else { return };
        self.network.cut(&[(leader, follower), (follower, leader)], true);
        self.enter_stage(follower, Stage::Unheard);
    }

    fn enter_stage(&mut self, follower: usize, stage: Stage) {
        self.trace.event(self.now, format_args!("{} is disturbed: {stage:?}", Name(follower)));
        let lasts =
            if stage == Stage::Muted { MOMENT } else { STAGE * self.plan.settings.election };
        let until = self.now + lasts;
        self.disturbance = Some(Disturbance { follower, stage, until, disk: 0 });
    }

    /// Asks the leader to let another member lead.
    pub(super) fn ask_to_lead(&mut self, leader: usize, successor: usize) {
        let Some(running) = self.hosts[leader].running() else { return };
        let (wish, target) = (running.waiters.id(), id(successor));
        running.inbox.push(Input::Request(wish, Wish::MoveLeader(target)));
        self.note_handover();
        self.wake(leader, Actor::Consensus);
    }

    /// Whether a member leads, and has been asked before this time to let one lead that is cut off.
    pub(super) fn hands_over_in_vain(&self, member: usize, at: Micros) -> bool {
        let began = |it: Disturbance| it.until - STAGE * self.plan.settings.election;
        let is_asked =
            self.disturbance.is_some_and(|it| it.stage == Stage::Chosen && began(it) <= at);
        is_asked && self.leader() == Some(member)
    }

    /// Whether clients write at this member because another one is disturbed.
    pub(super) fn writes_undisturbed(&self, member: usize) -> bool {
        let spared = |it: Disturbance| it.stage != Stage::Over && it.follower != member;
        self.disturbance.is_some_and(spared) && !self.hosts[member].retired
    }

    /// What a prober asks instead of a put, if clients are to ask for all kinds of things.
    pub(super) fn further_request(&self, client: usize) -> Option<Request> {
        let kind = self.fate("further request").of(client as u64).of(self.now).below(4);
        // All renew the lease together, and then nobody does until there may be a checkpoint of it.
        let kind = if self.now % RENEWED_EVERY < RENEWED_FOR { 4 } else { kind };
        let lease = Lease::Id(SHARED_LEASE);
        let keys = Keys::One(client as u8);
        let request = match kind {
            0 => return None,
            1 => {
                Request::Range(Range { keys, limit: 0, at: None, serializable: false, only: None })
            }
            2 => Request::TimeToLive { lease, keys: false },
            3 => Request::Grant { lease, ttl: SHARED_TTL },
            _ => Request::KeepAlive(lease),
        };
        (self.plan.settings.disturbance == 5).then_some(request)
    }

    /// Whether it is over, and the cluster has settled again.
    pub(super) fn is_undisturbed(&self) -> bool {
        self.disturbance.is_some_and(|it| it.stage == Stage::Over)
            && self.clients.are_content()
            && self.is_at_peace()
    }
}
