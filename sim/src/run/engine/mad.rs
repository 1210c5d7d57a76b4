//! The madsim engine: a task per actor and per client, on virtual time and with a random scheduler.
//!
//! ```text
//!   node n1: a task per actor, each with its queue  <-- killed and restarted with the process
//!   node wire: a task per message in flight             (messages survive their sender)
//!   node clients: a task per client        node outside: faults and checks
//! ```
//! Ready tasks run in an order drawn from the seed, so actors interleave in ways that a plain event
//! queue never produces. A madsim sleep takes at least a millisecond. An event that is due sooner
//! runs immediately, but in its own turn.

use std::cmp::Ordering;
use std::collections::BinaryHeap;
use std::future::{Future, pending, poll_fn};
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use madsim::Config;
use madsim::runtime::{Handle, NodeHandle, Runtime};
use madsim::task::{NodeId, spawn_local};
use madsim::time::{TimeHandle, sleep};

use crate::base::time::{MILLI, Micros};
use crate::plan::Actor;
use crate::run::Outcome;
use crate::run::world::{Location, ProcessChange, Step, World};

/// Events due within this time run without a sleep, which would overshoot.
const SOON: Micros = MILLI / 2;

/// A scheduled event. Events are ordered by time, then by number.
struct Scheduled {
    at: Micros,
    number: u64,
    step: Step,
}

impl Scheduled {
    fn key(&self) -> (Micros, u64) {
        (self.at, self.number)
    }
}

impl PartialEq for Scheduled {
    fn eq(&self, other: &Self) -> bool {
        self.key() == other.key()
    }
}

impl Eq for Scheduled {}

impl PartialOrd for Scheduled {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Scheduled {
    fn cmp(&self, other: &Self) -> Ordering {
        self.key().cmp(&other.key())
    }
}

/// The events of one task, the earliest first.
#[derive(Default)]
struct Queue {
    heap: BinaryHeap<std::cmp::Reverse<Scheduled>>,
    waker: Option<Waker>,
}

type Shared<T> = Arc<Mutex<T>>;

/// The world and the queues, which all tasks share.
struct Runner {
    world: Mutex<Option<World>>,
    actors: Vec<Vec<Shared<Queue>>>,
    clients: Vec<Shared<Queue>>,
    outside: Shared<Queue>,
    nodes: Mutex<Vec<NodeId>>,
    wire: NodeHandle,
    over: Mutex<Option<Waker>>,
    number: Mutex<u64>,
}

/// Runs a world until there is a verdict.
#[must_use]
pub fn run(world: World, seed: u64) -> Outcome {
    let runtime = Runtime::with_seed_and_config(seed, Config::default());
    runtime.block_on(async move {
        let runner = Runner::build(world);
        runner.clone().dispatch();
        poll_fn(|context| runner.poll_over(context)).await;
        let world = lock(&runner.world).take();
        world.expect("the world is closed once").close()
    })
}

impl Runner {
    fn build(world: World) -> Arc<Self> {
        let handle = Handle::current();
        let actors = |_| Actor::ALL.iter().map(|_| Shared::<Queue>::default()).collect();
        let runner = Arc::new(Self {
            actors: (0..world.members()).map(actors).collect(),
            clients: (0..world.client_count()).map(|_| Shared::default()).collect(),
            outside: Shared::default(),
            nodes: Mutex::default(),
            wire: handle.create_node().name("wire").build(),
            over: Mutex::default(),
            number: Mutex::default(),
            world: Mutex::new(Some(world)),
        });
        let members = 0..runner.actors.len();
        *lock(&runner.nodes) = members.map(|at| runner.member_node(&handle, at)).collect();
        let clients = handle.create_node().name("clients").build();
        for queue in &runner.clients {
            clients.spawn(runner.clone().work(queue.clone()));
        }
        let outside = handle.create_node().name("outside").build();
        outside.spawn(runner.clone().work(runner.outside.clone()));
        runner
    }

    /// Creates a member's node. On each start, its first task spawns the actors.
    fn member_node(self: &Arc<Self>, handle: &Handle, at: usize) -> NodeId {
        let runner = self.clone();
        let start = move || {
            let runner = runner.clone();
            async move {
                for queue in &runner.actors[at] {
                    spawn_local(runner.clone().work(queue.clone()));
                }
                pending::<()>().await;
            }
        };
        handle.create_node().name(format!("n{}", at + 1)).init(start).build().id()
    }

    /// Handles the events of one queue as they become due.
    async fn work(self: Arc<Self>, queue: Shared<Queue>) {
        loop {
            let due = next(&queue).await;
            self.clone().turn(due.at, due.step);
        }
    }

    fn turn(self: Arc<Self>, at: Micros, step: Step) {
        if let Some(world) = lock(&self.world).as_mut() {
            world.turn(at.max(now()), step);
        }
        self.dispatch();
    }

    /// Kills and restarts nodes, and hands the new events of the last turn to their tasks.
    fn dispatch(self: Arc<Self>) {
        let mut guard = lock(&self.world);
        let Some(world) = guard.as_mut() else { return };
        let changes: Vec<ProcessChange> = world.take_changes().collect();
        let scheduled: Vec<(Micros, Step)> = world.take_scheduled().collect();
        let over = world.is_over();
        drop(guard);
        changes.into_iter().for_each(|change| self.change(change));
        scheduled.into_iter().for_each(|(at, step)| self.clone().route(at, step));
        if over && let Some(waker) = lock(&self.over).take() {
            waker.wake();
        }
    }

    fn change(&self, change: ProcessChange) {
        let (ProcessChange::Killed(at) | ProcessChange::Started(at)) = change;
        let node = lock(&self.nodes)[at];
        for queue in &self.actors[at] {
            *lock(queue) = Queue::default();
        }
        match change {
            ProcessChange::Killed(_) => Handle::current().kill(node),
            ProcessChange::Started(_) => Handle::current().restart(node),
        }
    }

    fn route(self: Arc<Self>, at: Micros, step: Step) {
        let number = {
            let mut number = lock(&self.number);
            *number += 1;
            *number
        };
        let location = step.event.location();
        let due = Scheduled { at, number, step };
        match location {
            Location::Actor(member, actor) => push(&self.actors[member][actor as usize], due),
            Location::Client(client) => push(&self.clients[client], due),
            Location::Outside => push(&self.outside, due),
            Location::Network => {
                let runner = self.clone();
                self.wire.spawn(async move {
                    wait_until(at).await;
                    runner.turn(at, due.step);
                });
            }
        }
    }

    fn poll_over(&self, context: &Context<'_>) -> Poll<()> {
        if lock(&self.world).as_ref().is_none_or(World::is_over) {
            return Poll::Ready(());
        }
        *lock(&self.over) = Some(context.waker().clone());
        Poll::Pending
    }
}

fn push(queue: &Shared<Queue>, due: Scheduled) {
    let mut queue = lock(queue);
    queue.heap.push(std::cmp::Reverse(due));
    if let Some(waker) = queue.waker.take() {
        waker.wake();
    }
}

/// Waits until the next event of a queue is due, and returns it.
async fn next(queue: &Shared<Queue>) -> Scheduled {
    loop {
        let head = poll_fn(|context| head_of(queue, context, Micros::MAX)).await;
        if head > now() + SOON {
            // An earlier event ends the sleep, too.
            let mut sleep = pin!(sleep(Duration::from_micros(head - now())));
            poll_fn(|context| match head_of(queue, context, head) {
                Poll::Ready(_) => Poll::Ready(()),
                Poll::Pending => sleep.as_mut().poll(context),
            })
            .await;
            continue;
        }
        if let Some(std::cmp::Reverse(due)) = lock(queue).heap.pop() {
            return due;
        }
    }
}

/// Polls for an event that is due before `limit`, and returns its time.
fn head_of(queue: &Shared<Queue>, context: &Context<'_>, limit: Micros) -> Poll<Micros> {
    let mut queue = lock(queue);
    if let Some(due) = queue.heap.peek().filter(|due| due.0.at < limit) {
        return Poll::Ready(due.0.at);
    }
    queue.waker = Some(context.waker().clone());
    Poll::Pending
}

async fn wait_until(at: Micros) {
    if at > now() + SOON {
        sleep(Duration::from_micros(at - now())).await;
    }
}

fn now() -> Micros {
    TimeHandle::current().elapsed().as_micros() as Micros
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
