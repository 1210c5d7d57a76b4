//! The faults of a run. `quorate-sim` executes those of members, and this module those of clients.

use std::collections::BTreeMap;
use std::fmt;
use std::mem::discriminant;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_sim::plan::{Direction, FaultKind, InFlight, Target};
use quorate_sim::run::world::session::Session;
use quorate_timeline::{Event, Lane};
use tokio::sync::Notify;

use crate::cluster::{Cluster, MEMBERS, lock};
use crate::runtime::{Node, sleep};

/// The highest rate of a member's clock.
const MAX_CLOCK_RATE: f64 = 100.0;

/// A fault for [`Sim::inject`](crate::Sim::inject), which also takes its duration.
#[derive(Clone, Copy, PartialEq, Debug)]
#[non_exhaustive]
pub enum Fault {
    /// The member is killed, and restarts afterwards.
    Crash(Member),
    /// The member is partitioned from the other members. Clients can still reach it.
    Partition(Member),
    /// The member's clock runs at this multiple of the real rate, from 0 to 100. If it is the
    /// leader, leases expire early or late.
    ClockSkew(Member, f64),
    /// The client's requests take effect, but each response is replaced by a broken connection.
    LoseResponses(ClientId),
    /// The client's packets are silently delayed until the end of the fault, in both directions.
    CutOff(ClientId),
    /// The client's connections are reset, and new ones are refused.
    Disconnect(ClientId),
    /// All tasks of the client are suspended.
    Pause(ClientId),
}

/// The target of a fault, chosen when the fault begins.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Member {
    /// The leader. If there is none, the fault has no effect.
    Leader,
    /// Member 1, 2 or 3.
    Number(u8),
    /// Every member.
    All,
}

/// Identifies the test itself or one of its processes. The timeline shows it as c0, c1, and so on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ClientId(pub(crate) usize);

impl fmt::Display for ClientId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.lane().fmt(f)
    }
}

impl ClientId {
    pub(crate) fn lane(self) -> Lane {
        Lane::Client(self.0)
    }
}

impl Fault {
    pub(crate) fn describe(self) -> impl fmt::Display {
        fmt::from_fn(move |f| match self {
            Self::Crash(member) => write!(f, "crash {}", member.describe()),
            Self::Partition(member) => write!(f, "partition {}", member.describe()),
            Self::ClockSkew(member, rate) => {
                write!(f, "set the clock rate of {} to {rate}", member.describe())
            }
            Self::LoseResponses(client) => write!(f, "lose responses to {client}"),
            Self::CutOff(client) => write!(f, "cut off {client}"),
            Self::Disconnect(client) => write!(f, "disconnect {client}"),
            Self::Pause(client) => write!(f, "pause {client}"),
        })
    }

    fn client(self) -> Option<ClientId> {
        match self {
            Self::Crash(_) | Self::Partition(_) | Self::ClockSkew(..) => None,
            Self::LoseResponses(client)
            | Self::CutOff(client)
            | Self::Disconnect(client)
            | Self::Pause(client) => Some(client),
        }
    }
}

impl Member {
    fn describe(self) -> String {
        match self {
            Self::Leader => "the leader".to_owned(),
            Self::Number(number) => format!("n{number}"),
            Self::All => "all members".to_owned(),
        }
    }

    #[track_caller]
    fn target(self) -> Target {
        match self {
            Self::Leader => Target::Leader,
            Self::Number(number) => Target::Member(index_of(number) as u8 + 1),
            Self::All => Target::All,
        }
    }
}

/// Converts a member's number to its index.
#[track_caller]
pub(crate) fn index_of(number: u8) -> usize {
    let number = usize::from(number);
    assert!(
        (1..=MEMBERS).contains(&number),
        "there is no member {number}; expected 1 to {MEMBERS}"
    );
    number - 1
}

/// Begins and ends faults.
pub(crate) struct Injector {
    cluster: Arc<Cluster>,
    /// Runs the tasks that belong to no client, so no fault stops them.
    pub background: Node,
    /// Whether the clients are the connections of a real program. Client 0 stands for all of them.
    pub is_live: bool,
    state: Mutex<State>,
    changed: Notify,
}

#[derive(Default)]
struct State {
    /// The tasks of each client, until it exits.
    running: BTreeMap<usize, Node>,
    clients: usize,
    /// The active faults of clients, by number.
    active: BTreeMap<u32, Fault>,
    last_fault: u32,
}

impl Injector {
    pub(crate) fn new(cluster: Arc<Cluster>, is_live: bool) -> Self {
        let (state, changed) = Default::default();
        Self { cluster, background: Node::new("simulator"), is_live, state, changed }
    }

    pub(crate) fn add_client(&self, node: Node) -> ClientId {
        let State { running, clients, .. } = &mut *lock(&self.state);
        let client = ClientId(*clients);
        running.insert(client.0, node);
        *clients += 1;
        client
    }

    /// Whether the seed may pause a client, which must be a process other than the test.
    pub(crate) fn may_pause(&self, client: ClientId) -> bool {
        !self.is_live && client != ClientId(0)
    }

    /// Returns the number of clients, including those that have exited.
    pub(crate) fn clients(&self) -> usize {
        lock(&self.state).clients
    }

    pub(crate) fn is_running(&self, client: ClientId) -> bool {
        lock(&self.state).running.contains_key(&client.0)
    }

    pub(crate) fn kill(&self, client: ClientId) {
        lock(&self.state).running.remove(&client.0).inspect(Node::kill);
    }

    #[track_caller]
    pub(crate) fn inject(self: &Arc<Self>, fault: Fault, lasts: Duration) {
        let lasts = lasts.min(Duration::from_micros(Session::MAX_TIME));
        let what = match fault {
            Fault::Crash(member) => FaultKind::Crash(member.target()),
            Fault::Partition(Member::All) => {
                let each = (1..=MEMBERS as u8).map(Member::Number);
                return each.for_each(|member| self.inject(Fault::Partition(member), lasts));
            }
            Fault::Partition(member) => FaultKind::Isolate {
                target: member.target(),
                with: 0,
                direction: Direction::Both,
                in_flight: InFlight::Drops,
            },
            Fault::ClockSkew(member, rate) => {
                let is_valid = (0.0..=MAX_CLOCK_RATE).contains(&rate);
                assert!(is_valid, "invalid clock rate {rate}; expected 0 to {MAX_CLOCK_RATE}");
                FaultKind::Drift(member.target(), ((rate - 1.0) * 1e6).round() as i64)
            }
            Fault::LoseResponses(_) | Fault::CutOff(_) | Fault::Disconnect(_) | Fault::Pause(_) => {
                let (id, injector) = (self.begin(fault), Arc::clone(self));
                return self.background.spawn(async move {
                    sleep(lasts).await;
                    injector.end(id);
                });
            }
        };
        let id = self.next_id();
        self.cluster.with(|session| session.inject(id, what, lasts.as_micros() as u64));
    }

    /// Ends all faults.
    pub(crate) fn heal(&self) {
        let active: Vec<u32> = lock(&self.state).active.keys().copied().collect();
        active.into_iter().for_each(|id| self.end(id));
        self.cluster.with(Session::heal);
    }

    /// Whether a client has this fault now.
    pub(crate) fn is_active(&self, fault: Fault) -> bool {
        let covers = |active: &Fault| {
            let is_for_all = self.is_live && active.client() == Some(ClientId(0));
            *active == fault || (is_for_all && discriminant(active) == discriminant(&fault))
        };
        lock(&self.state).active.values().any(covers)
    }

    /// Waits until [`Self::is_active`] returns `active`.
    pub(crate) async fn until(&self, fault: Fault, active: bool) {
        while self.is_active(fault) != active {
            self.changed.notified().await;
        }
    }

    pub(crate) fn next_id(&self) -> u32 {
        let mut state = lock(&self.state);
        state.last_fault += 1;
        state.last_fault
    }

    /// Begins a fault of a client, and returns its number for [`Self::end`].
    pub(crate) fn begin(&self, fault: Fault) -> u32 {
        let id = self.next_id();
        self.cluster
            .log(id.into(), || Event::fault_begins(id.into(), fault.describe().to_string()));
        lock(&self.state).active.insert(id, fault);
        self.apply(fault);
        id
    }

    pub(crate) fn end(&self, id: u32) {
        let Some(fault) = lock(&self.state).active.remove(&id) else { return };
        self.cluster.log(id.into(), || Event::fault_ends(id.into()));
        self.apply(fault);
    }

    fn apply(&self, fault: Fault) {
        let is_active = self.is_active(fault);
        if let Fault::Pause(client) = fault
            && let Some(node) = lock(&self.state).running.get(&client.0)
        {
            node.set_paused(is_active);
        }
        self.changed.notify_waiters();
    }
}
