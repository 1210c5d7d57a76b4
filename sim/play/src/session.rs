//! A simulation that advances incrementally.
//!
//! To check the client history mid-run, the plan is replayed up to the current time and closed
//! there. That is cheaper than duplicating the state of every checker.

use std::fmt;

use quorate_sim::base::bug::Bug;
use quorate_sim::base::time::Micros;
use quorate_sim::plan::Plan;
use quorate_sim::report::page::verdict;
use quorate_sim::report::recorder::Recorder;
use quorate_sim::run::Outcome;
use quorate_sim::run::engine::raw::Steps;
use quorate_sim::run::world::{ElectionTimer, Look, RaftState, World};
use quorate_timeline::Story;
use serde::Serialize;
use serde_json::{Value, json};

use crate::lessons::Task;
use crate::milestones::Milestones;

/// A run in progress.
pub(crate) struct Session {
    plan: Plan,
    bug: Option<Bug>,
    /// None once the run is over.
    steps: Option<Steps>,
    outcome: Option<Outcome>,
    now: Micros,
    recorder: Recorder,
    story: Story,
    views: Changes<Look>,
    states: Changes<RaftState>,
    timers: Changes<Option<ElectionTimer>>,
    milestones: Milestones,
    task: Option<Task>,
    /// When the lesson's goal was reached, and since when it is out of reach.
    goal_reached_at: Option<Micros>,
    spoiled_at: Option<Micros>,
}

/// One value per member, and the changes that the page has not received yet.
struct Changes<T> {
    current: Vec<T>,
    /// The time, the member and its new value.
    unsent: Vec<Value>,
}

impl<T: Clone + Default + PartialEq + Serialize> Changes<T> {
    fn new(plan: &Plan) -> Self {
        Self { current: vec![T::default(); plan.settings.machines()], unsent: Vec::new() }
    }

    fn update(&mut self, now: Micros, value_of: impl Fn(usize) -> T) {
        for (member, current) in self.current.iter_mut().enumerate() {
            let value = value_of(member);
            if value != *current {
                self.unsent.push(json!([now, member, value]));
                *current = value;
            }
        }
    }

    fn take(&mut self) -> Value {
        std::mem::take(&mut self.unsent).into()
    }
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a run of seed {} at {} us", self.plan.settings.seed, self.now)
    }
}

impl Session {
    /// Creates a run that has not processed any event yet.
    pub(crate) fn new(plan: Plan, bug: Option<Bug>, task: Option<Task>) -> Self {
        let recorder = Recorder::default();
        let world = World::new(plan.clone(), bug, Some(recorder.reader()));
        Self {
            steps: Some(Steps::new(world)),
            outcome: None,
            now: 0,
            recorder,
            story: Story::new(plan.settings.machines()),
            views: Changes::new(&plan),
            states: Changes::new(&plan),
            timers: Changes::new(&plan),
            milestones: Milestones::new(&plan),
            task,
            goal_reached_at: None,
            spoiled_at: None,
            plan,
            bug,
        }
    }

    /// Runs until time `to`, and returns the changes since the last call.
    pub(crate) fn run(&mut self, to: Micros) -> Value {
        while let Some(steps) = &mut self.steps {
            match steps.due() {
                Some(due) if due <= to => {
                    steps.step();
                    self.now = steps.world().now();
                    self.observe();
                }
                Some(_) => {
                    self.now = self.now.max(to);
                    break;
                }
                None => self.end(),
            }
        }
        let mut update = self.story.take_events(self.now);
        update["now"] = self.now.into();
        update["looks"] = self.views.take();
        update["states"] = self.states.take();
        update["timers"] = self.timers.take();
        update["done"] = self.goal_reached_at.into();
        update["spoiled"] = self.spoiled_at.into();
        if let Some(outcome) = &self.outcome {
            update["end"] = verdict(&self.plan, outcome);
            update["end"]["hash"] = format!("{:016x}", outcome.hash).into();
        }
        update
    }

    /// Records what the last step changed. Only timers change without an event in the trace.
    fn observe(&mut self) {
        let Some(steps) = &self.steps else { return };
        let world = steps.world();
        self.timers.update(self.now, |member| world.election_timer(member));
        let events = self.recorder.take().events;
        if events.is_empty() {
            return;
        }
        for event in &events {
            self.story.add(event);
            self.milestones.read(event);
        }
        self.views.update(self.now, |member| world.look(member));
        self.states.update(self.now, |member| world.raft_state(member));
        self.milestones.note(&self.views.current, &self.states.current, world.counters());
        self.check_goal();
    }

    fn check_goal(&mut self) {
        let Some(task) = self.task else { return };
        if (task.goal)(&self.milestones) {
            self.goal_reached_at.get_or_insert(self.now);
        }
        // A paused member receives its messages later.
        if (task.is_spoiled)(&self.milestones) && !self.milestones.has_paused_member() {
            self.spoiled_at.get_or_insert(self.now);
        }
    }

    fn end(&mut self) {
        let Some(steps) = self.steps.take() else { return };
        let outcome = steps.close();
        self.recorder.take().events.iter().for_each(|event| self.story.add(event));
        self.milestones.end(&outcome);
        self.check_goal();
        self.outcome = Some(outcome);
    }

    /// Checks the client history so far, and returns the verdict.
    pub(crate) fn check_history(&self) -> Value {
        if let Some(outcome) = &self.outcome {
            return verdict(&self.plan, outcome);
        }
        verdict(&self.plan, &replay(&self.plan, self.bug, self.now).close_early())
    }
}

/// Runs a plan until time `to`, without events.
pub(crate) fn replay(plan: &Plan, bug: Option<Bug>, to: Micros) -> Steps {
    let mut steps = Steps::new(World::new(plan.clone(), bug, None));
    while steps.due().is_some_and(|due| due <= to) {
        steps.step();
    }
    steps
}
