//! A run that handles one event at a time.

use quorate_core::limits::Attempt;
use quorate_core::planted::Bug;
use quorate_core::store::KvHash;
use ref_cast::RefCast;

use super::counters::Counters;
use super::mirror::{Mirror, current, released};
use super::plan::{Actor, Plan, Stream};
use super::verdict::Outcome;
use crate::base::time::Micros;
use crate::base::trace::Reader;
use crate::cluster::admission::{JoinRequest, JoinResponse};
use crate::cluster::corruption_check::SentHashRequest;
use crate::env::network::MessageId;
use crate::env::network::connections::End;
use crate::run::world;
pub use crate::run::world::{ElectionTimer, Fields, Look, ProcessChange, RaftState, Reply};

mirror! {
    #[derive(Clone, PartialEq, Eq, Debug)]
    enum Event = world::Event {
        Start { host: usize },
        Stopped { host: usize, boot: u64 },
        Turn { host: usize, boot: u64, actor: Actor },
        Tick { host: usize, boot: u64, timer: u64 },
        Deliver(a: MessageId),
        Signal(a: End),
        JoinTick { host: usize, boot: u64 },
        JoinQuestion(a: JoinRequest) => JoinRequest,
        JoinAnswer(a: JoinRequest, b: JoinResponse) => JoinResponse,
        HashQuestion(a: SentHashRequest) => HashRequest,
        HashAnswer(a: SentHashRequest, b: Option<Box<KvHash>>) => HashResponse,
        Ask { client: usize } => SendRequest,
        CallArrives { client: usize, number: u32 },
        Reply { client: usize, number: u32 },
        GiveUp { client: usize, number: u32 } => CallTimeout,
        OpenStream { client: usize, stream: Stream },
        ReadStream { client: usize, stream: Stream },
        ReadKeepAlive { client: usize },
        LockClient { client: usize },
        LockPatienceOver { call: u64 } => LockTimeout,
        LockClientGone { call: u64 },
        ObserveElection { observer: usize },
        PageTaken { host: usize, boot: u64, number: u32 } => PageRead,
        PasswordChecked { host: usize, boot: u64, attempt: Attempt },
        FaultBegins { index: usize },
        FaultEnds { index: usize },
        Inspect,
    }
}

mirror! {
    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    enum Location = world::Location {
        Actor(a: usize, b: Actor),
        Network,
        Client(a: usize),
        Outside,
    }
}

unchanged!(MessageId, End, JoinRequest, JoinResponse, SentHashRequest, Box<KvHash>, Attempt);

impl Event {
    pub fn location(&self) -> Location {
        released(current(self).location())
    }
}

#[derive(RefCast)]
#[repr(transparent)]
pub struct World(pub(super) world::World);

impl World {
    pub fn new(plan: Plan, planted: Option<Bug>, reader: Option<Reader>) -> Self {
        Self(world::World::new(plan.up(), planted.up(), reader))
    }

    pub fn turn(&mut self, now: Micros, event: Event) {
        self.0.turn(now, event.up());
    }

    pub fn take_scheduled(&mut self) -> impl Iterator<Item = (Micros, Event)> + '_ {
        self.0.take_scheduled().map(released)
    }

    pub fn take_changes(&mut self) -> impl Iterator<Item = ProcessChange> + '_ {
        self.0.take_changes()
    }

    pub fn counters(&self) -> &Counters {
        Counters::ref_cast(self.0.counters())
    }

    pub fn is_over(&self) -> bool {
        self.0.is_over()
    }

    pub fn members(&self) -> usize {
        self.0.members()
    }

    pub fn client_count(&self) -> usize {
        self.0.client_count()
    }

    pub fn now(&self) -> Micros {
        self.0.now()
    }

    pub fn look(&self, member: usize) -> Look {
        self.0.look(member)
    }

    pub fn raft_state(&self, member: usize) -> RaftState {
        self.0.raft_state(member)
    }

    pub fn election_timer(&self, member: usize) -> Option<ElectionTimer> {
        self.0.election_timer(member)
    }

    pub fn close(self) -> Outcome {
        released(self.0.close())
    }

    pub fn close_early(self) -> Outcome {
        released(self.0.close_early())
    }
}
