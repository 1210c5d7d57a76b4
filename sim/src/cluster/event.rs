//! The events of a run, and where each of them happens.

use quorate_core::limits::Attempt;
use quorate_core::store::KvHash;
use quorate_core::watch::StreamId;

use super::admission::{JoinRequest, JoinResponse};
use super::corruption_check::SentHashRequest;
use crate::env::network::MessageId;
use crate::env::network::connections::End;
use crate::plan::{Actor, Stream};

/// A step of the simulation that is scheduled.
#[derive(Debug)]
pub struct Step {
    /// What happens.
    pub event: Event,
    /// The number of the trace's event that scheduled it, if the trace has a reader.
    pub(crate) cause: Option<u64>,
}

/// A scheduled simulation event.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Event {
    /// A machine starts its process.
    Start {
        /// The member's index, from 0.
        host: usize,
    },
    /// A process has finished its graceful shutdown.
    Stopped {
        /// The member.
        host: usize,
        /// The boot number of its process.
        boot: u64,
    },
    /// An actor runs.
    Turn {
        /// The member.
        host: usize,
        /// The boot number of its process.
        boot: u64,
        /// The actor.
        actor: Actor,
    },
    /// A member's local clock ticks.
    Tick {
        /// The member.
        host: usize,
        /// The boot number of its process.
        boot: u64,
        /// The number of the timer: when a clock is changed, a new timer replaces the old one.
        timer: u64,
    },
    /// A message arrives.
    Deliver(MessageId),
    /// Something other than a message arrives at an end of a connection.
    Signal(End),
    /// A member that has not joined the cluster yet receives a tick.
    JoinTick {
        /// The member.
        host: usize,
        /// The boot number of its process.
        boot: u64,
    },
    /// A join request arrives at a peer.
    JoinRequest(JoinRequest),
    /// A join request completes with a response, or fails.
    JoinResponse(JoinRequest, JoinResponse),
    /// A request for a member's keyspace hash arrives.
    HashRequest(SentHashRequest),
    /// A hash request completes with a response, or fails.
    HashResponse(SentHashRequest, Option<Box<KvHash>>),
    /// A client sends its next request.
    SendRequest {
        /// The client.
        client: usize,
    },
    /// A call arrives at its member.
    CallArrives {
        /// The client.
        client: usize,
        /// The number of the call.
        number: u32,
    },
    /// A response arrives at its client.
    Reply {
        /// The client.
        client: usize,
        /// The number of the call.
        number: u32,
    },
    /// A client's call times out.
    CallTimeout {
        /// The client.
        client: usize,
        /// The number of the call.
        number: u32,
    },
    /// A client opens a watch stream, or tries again.
    OpenStream {
        /// The client.
        client: usize,
        /// Its stream.
        stream: Stream,
    },
    /// A client reads the next message of a watch stream.
    ReadStream {
        /// The client.
        client: usize,
        /// Its stream.
        stream: Stream,
    },
    /// A client reads the next response from its keep-alive stream.
    ReadKeepAlive {
        /// The client.
        client: usize,
    },
    /// A lock client takes its next step.
    LockClient {
        /// The lock client's index.
        client: usize,
    },
    /// A lock client's call times out.
    LockTimeout {
        /// The call.
        call: u64,
    },
    /// The member learns that a lock client has canceled its call.
    LockClientGone {
        /// The call.
        call: u64,
    },
    /// An observer of an election makes its next call.
    ObserveElection {
        /// The observer's index.
        observer: usize,
    },
    /// A client has read a page of a streamed range.
    PageRead {
        /// The member that sends it.
        host: usize,
        /// The boot number of its process.
        boot: u64,
        /// The number of the call.
        number: u32,
    },
    /// A member has checked the password of a client.
    PasswordChecked {
        /// The member.
        host: usize,
        /// The boot number of its process.
        boot: u64,
        /// The authentication attempt.
        attempt: Attempt,
    },
    /// A fault begins.
    FaultBegins {
        /// Its index in the plan.
        index: usize,
    },
    /// A fault ends.
    FaultEnds {
        /// Its index in the plan.
        index: usize,
    },
    /// Ends the fault phase, and from then on checks the cluster's progress.
    Inspect,
    /// A client's load or a slowly read response continues.
    Read {
        /// The member.
        host: usize,
        /// The boot number of its process.
        boot: u64,
        /// What happens.
        event: ReadEvent,
    },
    /// A frame that was written at this end of a stream arrives, or is retransmitted.
    Stream(End),
}

/// An event of the load, response or slow reader with the given number.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReadEvent {
    /// A thread for loads has started.
    ThreadStarts,
    /// The retry timer of a load expires.
    LoadIsLate(u64),
    /// A load reads the backend.
    LoadReads(u64),
    /// A load returns its values.
    LoadReturns(u64),
    /// The request of a slow reader takes its next step.
    RequestResumes(u32),
    /// A client has read a piece of its response.
    ClientReads(u32),
    /// A client disconnects.
    ClientLeaves(u32),
    /// The member looks for clients that have stopped reading.
    ClientsAreChecked,
    /// The time has come to take a value from a slow reader, or to load one again.
    ValuesAreShared,
    /// A response begins to load the values that it omits.
    ResponseBegins(u64),
    /// A watch stream has its memory, or its client has read a message or left.
    StreamContinues(StreamId),
}

/// Where an event happens.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Location {
    /// In an actor of a member.
    Actor(usize, Actor),
    /// In the network.
    Network,
    /// At a client.
    Client(usize),
    /// Outside of the cluster.
    Outside,
}

/// A process was killed or started.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ProcessChange {
    /// This member's process was killed.
    Killed(usize),
    /// This member's process was started.
    Started(usize),
}

impl Event {
    /// Whether only the passing of time causes it, whichever step has scheduled it.
    pub(crate) fn is_timer(&self) -> bool {
        matches!(
            self,
            Self::Tick { .. }
                | Self::JoinTick { .. }
                | Self::Inspect
                | Self::SendRequest { .. }
                | Self::FaultBegins { .. }
        )
    }

    /// Returns where the event happens.
    #[must_use]
    pub fn location(&self) -> Location {
        match *self {
            Self::Turn { host, actor, .. } => Location::Actor(host, actor),
            Self::Tick { host, .. } => Location::Actor(host, Actor::Consensus),
            Self::PageRead { host, .. }
            | Self::PasswordChecked { host, .. }
            | Self::Read { host, .. } => Location::Actor(host, Actor::Router),
            Self::Deliver(_)
            | Self::Signal(_)
            | Self::Stream(_)
            | Self::JoinTick { .. }
            | Self::JoinRequest(_)
            | Self::JoinResponse(..)
            | Self::HashRequest(_)
            | Self::HashResponse(..)
            | Self::CallArrives { .. } => Location::Network,
            Self::SendRequest { client }
            | Self::Reply { client, .. }
            | Self::CallTimeout { client, .. }
            | Self::OpenStream { client, .. }
            | Self::ReadStream { client, .. }
            | Self::ReadKeepAlive { client } => Location::Client(client),
            Self::Start { .. }
            | Self::Stopped { .. }
            | Self::LockClient { .. }
            | Self::LockTimeout { .. }
            | Self::LockClientGone { .. }
            | Self::ObserveElection { .. }
            | Self::FaultBegins { .. }
            | Self::FaultEnds { .. }
            | Self::Inspect => Location::Outside,
        }
    }
}
