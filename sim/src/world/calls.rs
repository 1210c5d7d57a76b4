//! Calls at a member: they arrive, go through core's request router, and are answered.
//!
//! ```text
//!   client, stream, observer --Call--> queue --admitted?--> Route --Ask--> consensus --+
//!                                        ^         |          ^  \--Look--> store      |
//!                                        +-- ready +          +------- answer ---------+
//! ```
//! A read may look at the store in several steps, and the applier can run between them. The server
//! drives the same router (`node/server/src/member/`), so nothing is decided here.
//!
//! Not here: what becomes of an answer (`replies.rs`).

use quorate_core::api::{Failure, TokenId, Unavailable};
use quorate_core::member::Input;
use quorate_core::request::{Answer, Request as Question};
use quorate_core::router::{
    Admission, Call, Caller, MemberState, Next, Request, Route, WaitLimits,
};
use quorate_core::types::RequestId;

use super::boot::setting_or;
use super::clients::Reply;
use super::liveness::Phase;
use super::{Name, World};
use crate::clock::Micros;
use crate::counters::Counter;
use crate::plan::{Actor, Moment, Stream};
use crate::spec;
use crate::verdict::{Invariant, Violation};

/// So many of a hundred processes have room for a few calls only,
const SMALL_QUEUE_PERCENT: u64 = 5;
/// namely for so many.
const SMALL_QUEUE: usize = 3;

/// Where a call comes from.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CallOrigin {
    /// A client, with the number of its call.
    Client(usize, u32),
    /// A client that opens a stream of watchers.
    Stream(usize, Stream),
    /// Somebody who looks at members but is no client of the plan.
    Observer,
    /// An operator who changes the members.
    MemberChange,
    /// Somebody who reads with every field, next to the client's call of this number.
    FieldRead(u32),
    /// Somebody who asks for what cannot be, next to the client's call of this number.
    Nonsense(u32),
    /// Somebody who looks at users and roles, next to the client's call of this number.
    Roles(u32),
    /// This user, with a signed token as of this auth revision.
    Signed(u8, u64),
    /// Somebody who uses the token of this log-in at once, or logs in while this call changes his password.
    NewToken(u32),
    /// The member itself: it publishes its name and URLs.
    Publish,
    /// The member itself: it hands leadership over before it stops.
    Resign,
    /// A call that waits for a lock, or a client that has one, with the number of the operation.
    Lock(u64, u32),
    /// The member itself: it gives up old history, in the operation of this number.
    Compaction(u32),
    /// Somebody who uses keys of API version 2, next to the client's call of this number; one who waits does so
    /// for events from this index on.
    V2(u32, u64),
    /// The member itself: it ends such keys.
    V2End,
}

impl CallOrigin {
    /// Whether the member asks for itself.
    pub fn is_own(self) -> bool {
        match self {
            Self::Publish | Self::Resign | Self::Compaction(_) | Self::V2End => true,
            Self::Client(..)
            | Self::Stream(..)
            | Self::Observer
            | Self::MemberChange
            | Self::FieldRead(_)
            | Self::Nonsense(_)
            | Self::Roles(_)
            | Self::Signed(..)
            | Self::NewToken(_)
            | Self::Lock(..)
            | Self::V2(..) => false,
        }
    }
}

/// A call at a member.
#[derive(Debug)]
pub enum PendingCall {
    /// It has arrived, or has waited until the member was ready.
    New(CallOrigin, Call),
    /// It was admitted, and this is how far it is.
    Admitted(CallOrigin, Route),
}

impl PendingCall {
    /// Where it comes from.
    pub fn origin(&self) -> CallOrigin {
        match self {
            Self::New(origin, _) | Self::Admitted(origin, _) => *origin,
        }
    }
}

impl World {
    /// How many calls may wait at a member.
    pub(super) fn room(&self, member: usize) -> WaitLimits {
        let fate = self.fate("room").of(member as u64).of(self.hosts[member].boots);
        let small = fate.below(100) < SMALL_QUEUE_PERCENT && self.plan.settings.calm == 0;
        WaitLimits {
            calls: if small { SMALL_QUEUE } else { usize::MAX },
            bytes: setting_or(self.plan.settings.call_bytes, usize::MAX / 2),
        }
    }

    /// A client's call reaches the member that it is connected to.
    pub(super) fn arrive(&mut self, client: usize, number: u32) {
        let Some((member, request, credentials)) = self.clients.call(client, number) else {
            return;
        };
        // A client that wants to move leadership finds the leader first.
        let moves = matches!(request, Request::MoveLeader(_));
        let member = self.leader().filter(|_| moves).unwrap_or(member);
        let asks = matches!(&request, Request::Range(range) if !range.serializable);
        let request = self.perhaps_streamed(number, request);
        let boot = self.hosts[member].boot();
        let origin = CallOrigin::Client(client, number);
        let caller = Caller::Client { needs_leader: false, credentials };
        self.judge_call(member, number, &request);
        self.note_question(number, &request);
        self.log_in_meanwhile(number, &request);
        if self.put_call(member, origin, Call { caller, request }) {
            self.clients.connected(client, member, boot.unwrap_or_default());
            if self.plan.settings.only_clients == 0 {
                self.observe_sometimes(member, number);
                self.read_fields_sometimes(member, number);
                self.use_v2_sometimes(member, number);
            }
            if self.plan.settings.oddities > 0 {
                self.ask_nonsense_sometimes(member, number);
                self.look_at_roles_sometimes(member, number);
                self.raise_alarm_sometimes(member, number);
            }
        } else {
            self.reply(origin, Reply::NoMember);
        }
        if asks {
            self.moment(member, Moment::Asks);
        }
    }

    /// Hands a call to a member. Returns whether its process runs.
    pub(super) fn put_call(&mut self, member: usize, origin: CallOrigin, call: Call) -> bool {
        let Some(running) = self.hosts[member].running() else { return false };
        self.fields.sent(&call.request);
        running.calls.push_back(PendingCall::New(origin, call));
        self.note_work();
        self.wake(member, Actor::Router);
        true
    }

    pub(super) fn run_router(&mut self, member: usize) {
        let Some(running) = self.hosts[member].running() else { return };
        for item in std::mem::take(&mut running.calls) {
            match item {
                PendingCall::New(origin, call) => self.admit(member, origin, call),
                PendingCall::Admitted(origin, route) => self.advance(member, origin, route),
            }
        }
    }

    fn admit(&mut self, member: usize, origin: CallOrigin, call: Call) {
        let (outdated, learner) = (self.has_former(), self.is_learner(member));
        // A server looks at this apart from the store, and the cluster may grow in between.
        let seems_alone = self.fate("seems alone").of(self.now).below(8) == 0;
        let Some(running) = self.hosts[member].running() else { return };
        let view = running.view;
        let (ready, led) = (running.waiters.is_ready(), view.leader.is_some());
        let guarded = running.store.auth().is_enabled();
        let limits = running.limits;
        let state = MemberState { ready, led, outdated, learner, versions: Ok(()) };
        let is_linearizable = is_linearizable_read(&call.request);
        let route = match call.admission(state) {
            Admission::Enter if !ready && must_wait(&call) => {
                let what = format!("{} serves a client before it is ready", Name(member));
                return self.fail(Violation { invariant: Invariant::AnswersHold, what });
            }
            Admission::Enter => {
                let route = Route::new(call, guarded, &limits);
                route
                    .map(|route| route.at_lone_member(view.alone || seems_alone))
                    .map_err(Failure::from)
            }
            Admission::Refuse(why) => Err(why.into()),
            Admission::Wait => {
                match running.waiters.wait_until_ready(PendingCall::New(origin, call)) {
                    Ok(_) => return self.counters.count(Counter::EarlyCalls),
                    Err(why) => Err(why.into()),
                }
            }
        };
        if let CallOrigin::Lock(id, _) = origin
            && !self.lock_admitted(id)
        {
            return;
        }
        match route {
            Ok(route) if is_linearizable && route.next() == Next::Look => {
                self.look_at_store(member, origin, route, true);
            }
            Ok(route) => self.advance(member, origin, route),
            Err(failure) => self.tell(member, origin, Err(failure)),
        }
    }

    /// Takes a call as far as it gets without waiting.
    pub(super) fn advance(&mut self, member: usize, origin: CallOrigin, mut route: Route) {
        if self.hosts[member].running().is_none() {
            return;
        }
        match route.next() {
            Next::Ask => self.ask_consensus(member, origin, route),
            Next::Look => self.look_at_store(member, origin, route, false),
            Next::Verify => self.await_password(member, origin, route),
            Next::Send => self.send_page(member, origin, route),
            Next::Done => self.tell(member, origin, Ok(route.finish())),
        }
    }

    /// Reads one page. A call that `lacks_index` is a linearizable read that has just come.
    fn look_at_store(
        &mut self,
        member: usize,
        origin: CallOrigin,
        mut route: Route,
        lacks_index: bool,
    ) {
        let Some(running) = self.hosts[member].running() else { return };
        let (view, tokens) = (running.view, &mut running.tokens);
        let find = |token: &TokenId| tokens.find(token);
        if let Err(refusal) = route.look(&running.store, find, || view, &running.limits) {
            return self.tell(member, origin, Err(refusal.into()));
        }
        if lacks_index && route.next() != Next::Ask {
            self.judge_read_at_once(member);
        }
        if route.next() == Next::Look {
            self.counters.count(Counter::SteppedReads);
            self.requeue(member, PendingCall::Admitted(origin, route));
        } else {
            self.advance(member, origin, route);
        }
    }

    /// How long the router is busy with others until a call goes on.
    fn pause_of_reads(&self) -> Micros {
        let settings = &self.plan.settings;
        if self.phase == Phase::Safety {
            settings.service.max(settings.read_pause)
        } else {
            settings.service
        }
    }

    fn ask_consensus(&mut self, member: usize, origin: CallOrigin, mut route: Route) {
        let room = self.room_for_writes(member);
        let Some(running) = self.hosts[member].running() else { return };
        let id = running.waiters.id();
        let weight = route.weight();
        let asked = route.ask(id, room, &running.limits);
        self.judge_room(member, weight, &asked);
        if let (CallOrigin::Client(client, number), Ok(Question::Propose(command))) =
            (origin, &asked)
        {
            self.judge_caller(client, number, command);
        }
        let Some(running) = self.hosts[member].running() else { return };
        let question = match asked {
            Ok(question) => question,
            Err(refusal) => return self.tell(member, origin, Err(refusal.into())),
        };
        if let Err(why) = running.waiters.wait(id, weight, PendingCall::Admitted(origin, route)) {
            return self.tell(member, origin, Err(why.into()));
        }
        let reads = matches!(question, Question::Read);
        let is_of_lease = matches!(question, Question::KeepAlive(_) | Question::TimeToLive(_));
        running.inbox.push(Input::Request(id, question));
        if is_of_lease {
            self.lease_questions.asked(id, self.now, self.oracle.committed());
        }
        if reads {
            self.note_read(id);
        }
        if let CallOrigin::Client(_, number)
        | CallOrigin::Compaction(number)
        | CallOrigin::Lock(_, number) = origin
        {
            self.call_outcomes.asked(number, id);
        }
        self.wake(member, Actor::Consensus);
    }

    /// Hands answers of consensus to the calls that wait for them.
    pub(super) fn answer(&mut self, member: usize, mut answers: Vec<(RequestId, Answer)>) {
        if answers.is_empty() {
            return;
        }
        self.judge_lease_answers(member, &answers);
        for (id, _) in answers.iter().filter(|(_, answer)| is_denial(answer)) {
            if self.call_outcomes.deny(*id) {
                self.fail(denied(*id));
            }
        }
        answers.retain(|(id, answer)| !self.answer_keeper(member, *id, answer));
        for (id, _) in answers.iter().filter(|(_, answer)| *answer == Answer::Readable) {
            self.judge_readable(member, *id);
        }
        let Some(running) = self.hosts[member].running() else { return };
        let mut told = Vec::new();
        running.waiters.settle(answers, |id, item, answer| told.push((id, item, answer)));
        for (id, item, answer) in told {
            let (origin, mut route) = match item {
                PendingCall::Admitted(origin, route) => (origin, route),
                PendingCall::New(..) => {
                    assert_eq!(answer, Answer::Ready, "{id} waited for nothing else");
                    self.requeue(member, item);
                    continue;
                }
            };
            if origin == CallOrigin::Publish {
                self.judge_publication(member, &answer);
            }
            if let Err(failure) = route.answered(answer) {
                self.trace.event(self.now, format_args!("{} answers {id} {failure}", Name(member)));
                self.tell(member, origin, Err(failure));
            } else if route.next() == Next::Done {
                let line = format_args!("{} answers {id}", Name(member));
                self.trace.numbers(self.now, &[member as u64, id.boot, id.n], line);
                self.tell(member, origin, Ok(route.finish()));
            } else {
                self.requeue(member, PendingCall::Admitted(origin, route));
            }
        }
    }

    fn requeue(&mut self, member: usize, item: PendingCall) {
        let Some(running) = self.hosts[member].running() else { return };
        running.calls.push_back(item);
        self.wake_after(member, Actor::Router, self.pause_of_reads());
    }
}

/// Whether an answer says that no leader took the call.
fn is_denial(answer: &Answer) -> bool {
    matches!(answer, Answer::Failed(Unavailable::NeverProposed))
}

/// What is wrong with a request that was applied.
pub(super) fn denied(id: RequestId) -> Violation {
    let what = format!("{id} is in the log, and its client was told that no leader took it");
    Violation { invariant: Invariant::AnswersHold, what }
}

/// Whether a request reads, and must see all that was committed before it. A log-in does: a password may have changed.
fn is_linearizable_read(request: &Request) -> bool {
    use Request::{Alarms, AuthStatus, LogIn, Members, Role, Roles, User, Users};
    matches!(request, Request::Range(it) | Request::RangeStream(it) if !it.serializable)
        || matches!(request, Request::Txn(txn) if spec::is_linearizable_read(txn))
        || matches!(request, Request::V2Get(get) if !get.serializable)
        || matches!(request, Members { linearizable: true } | Alarms(_))
        || matches!(request, LogIn { .. } | AuthStatus | Users | User(_) | Roles | Role(_))
}

/// Whether a member that is not ready must let a call wait (KV-22).
fn must_wait(call: &Call) -> bool {
    matches!(call.caller, Caller::Client { .. }) && !matches!(call.request, Request::Status)
}
