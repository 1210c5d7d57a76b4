//! What a member does for itself after a start and before an orderly stop.
//!
//! ```text
//!   start --> Publish --> a call of its own --> every member lists its present URLs
//!   stop  --> Resign  --> a call of its own --> the process ends, whatever the answer
//! ```
//! After each start a member has another URL, as if it had been started with other flags. So what
//! an earlier process has published does not count for the new one.
//!
//! Not here: how such a call is served (`calls.rs`).

use quorate_core::actors::{
    Publish, PublishInput, PublishStep, Resign, ResignInput, ResignStep, Resigned,
};
use quorate_core::api::{Failure, Unavailable};
use quorate_core::planted::Bug;
use quorate_core::request::Answer;
use quorate_core::router::{Call, Caller, Request, Response};
use quorate_core::types::Ticks;
use quorate_core::watch::WatchInput;

use super::calls::CallOrigin;
use super::{Event, Name, World, id};
use crate::clock::{MILLI, Micros};
use crate::counters::Counter;
use crate::verdict::{Invariant, Violation};

/// A member that is told to stop does so within so many ticks of its own clock.
const STOP_TICKS: u64 = 300;

/// How long it may take until its process has ended, once it has handed over.
const GOODBYE: Micros = 5 * MILLI;

/// What a process does for itself: publish its URLs, hand leadership over.
#[derive(Debug)]
pub struct Lifecycle {
    publish: Option<Publish>,
    resign: Option<Resign>,
    /// Ticks since it was told to stop.
    stopping: u64,
}

impl Lifecycle {
    /// That of a process that starts.
    pub fn new(publishes: bool, planted: Option<Bug>) -> Self {
        Self { publish: publishes.then(|| Publish::new(planted)), resign: None, stopping: 0 }
    }
}

impl World {
    /// Time has passed for a member, and it may have lost or found a leader.
    pub(super) fn pass_lifecycle_time(
        &mut self,
        member: usize,
        ticks: u64,
    ) -> Result<(), Violation> {
        self.end_if_removed(member);
        let Some(view) = self.hosts[member].view() else { return Ok(()) };
        self.pass_compaction_time(member, ticks);
        self.pass_comparison_time(member, ticks);
        self.back_up(member);
        self.pass_version_time(member);
        self.pass_v2_time(member, ticks);
        self.step_publish(member, PublishInput::Tick(Ticks(ticks)));
        self.step_publish(member, PublishInput::Led(view.leader.is_some()));
        let Some(running) = self.hosts[member].running() else { return Ok(()) };
        running.lifecycle.stopping += ticks;
        let late = running.lifecycle.stopping > STOP_TICKS;
        if self.step_resign(member, ResignInput::Tick(Ticks(ticks))) && late {
            let what = format!("{} is to stop, and goes on", Name(member));
            return Violation::of(Invariant::Liveness, what);
        }
        Ok(())
    }

    /// A member is told to stop.
    pub(super) fn stop(&mut self, member: usize) {
        let (leads, planted) = (self.hosts[member].leads(), self.planted);
        // A process that has only begun to start has nothing to hand over.
        let Some(running) = self.hosts[member].running() else { return self.crash(member, false) };
        running.lifecycle.resign = Some(Resign::new(planted));
        running.lifecycle.stopping = 0;
        self.counters.count(Counter::Stops);
        self.step_resign(member, ResignInput::Told { leads });
    }

    /// A member's own call was answered.
    pub(super) fn tell_member(
        &mut self,
        member: usize,
        origin: CallOrigin,
        told: &Result<Response, Failure>,
    ) {
        if origin == CallOrigin::Publish {
            return self.step_publish(member, PublishInput::Answered(told.is_ok()));
        }
        let answer = match told {
            Ok(_) => Ok(()),
            Err(Failure::Unavailable(why)) => Err(*why),
            Err(Failure::Refused(_)) => Err(Unavailable::Unhealthy),
        };
        self.step_resign(member, ResignInput::Answered(answer));
    }

    /// Consensus answers a member's publication. A store that lags is no reason to refuse it (KV-35).
    pub(super) fn judge_publication(&mut self, member: usize, answer: &Answer) {
        if *answer == Answer::Failed(Unavailable::TooManyRequests) {
            let what = format!("{} is too busy to publish its own name", Name(member));
            self.fail(Violation { invariant: Invariant::Liveness, what });
        }
    }

    fn step_publish(&mut self, member: usize, input: PublishInput) {
        let Some(running) = self.hosts[member].running() else { return };
        let Some(publish) = &mut running.lifecycle.publish else { return };
        match publish.step(input) {
            PublishStep::Wait(_) => {}
            PublishStep::Look => {
                let (name, urls) = self.introduction(member);
                let store = self.hosts[member].store();
                let listed = store.is_none_or(|store| store.lists(id(member), &name, &urls));
                self.step_publish(member, PublishInput::Listed(listed));
            }
            PublishStep::Ask => {
                let (name, urls) = self.introduction(member);
                let call = Call { caller: Caller::System, request: Request::Publish(name, urls) };
                self.put_call(member, CallOrigin::Publish, call);
            }
        }
    }

    /// Returns whether the member still waits before it stops.
    fn step_resign(&mut self, member: usize, input: ResignInput) -> bool {
        let Some(boot) = self.hosts[member].boot() else { return false };
        let Some(running) = self.hosts[member].running() else { return false };
        let Some(resign) = &mut running.lifecycle.resign else { return false };
        match resign.step(input) {
            ResignStep::Ask => {
                let call = Call { caller: Caller::System, request: Request::Resign };
                self.put_call(member, CallOrigin::Resign, call)
            }
            ResignStep::Wait(_) => true,
            ResignStep::Stop(resigned) => {
                running.lifecycle.resign = None;
                self.counters.add(Counter::Resigned, u64::from(resigned == Resigned::HandedOver));
                self.trace.event(self.now, format_args!("{} stops: {resigned:?}", Name(member)));
                // Watchers are told, if there is time for that.
                self.tell_hub(member, WatchInput::Stop);
                let goodbye = self.fate("goodbye").of(member as u64).of(boot).below(GOODBYE);
                self.schedule_after(goodbye, Event::Stopped { host: member, boot });
                false
            }
        }
    }

    /// The members whose present URLs some member does not list.
    pub(super) fn unlisted(&self) -> Vec<String> {
        let in_service = |member: &usize| !self.hosts[*member].retired;
        let listed = |member: usize, by: usize| {
            let (name, urls) = self.introduction(member);
            self.hosts[by].store().is_some_and(|store| store.lists(id(member), &name, &urls))
        };
        let all = || (0..self.hosts.len()).filter(in_service);
        let unlisted = |member: &usize| !all().all(|by| listed(*member, by));
        if self.plan.settings.publishes == 0 {
            return Vec::new();
        }
        all().filter(unlisted).map(|member| Name(member).to_string()).collect()
    }

    /// The name of a member, and the URLs of its present process.
    fn introduction(&self, member: usize) -> (String, Vec<String>) {
        let url = format!("sim://{}/{}", Name(member), self.hosts[member].boots);
        (Name(member).to_string(), vec![url])
    }
}
