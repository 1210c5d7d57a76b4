//! The faults, triggers and requests that many scenarios share, and how they are added to a plan.

use super::draws::Draws;
use crate::base::time::{MILLI, Micros};
use crate::plan::{
    Direction, FaultKind, InFlight, Keys, MemberOp, Moment, Op, Plan, Put, PutLease, Range,
    Request, RevisionRef, Settings, Stream, Target, Trigger, Watch, Who,
};

impl Plan {
    pub(super) fn with_settings(settings: Settings) -> Self {
        Self { settings, ..Self::default() }
    }

    pub(super) fn add_fault_at(&mut self, at: Micros, lasts: Micros, what: FaultKind) {
        self.add_fault(Trigger::At(at), lasts, what);
    }

    pub(super) fn add_membership_change(&mut self, at: Micros, target: Target, op: MemberOp) {
        self.add_fault_at(at, MILLI, FaultKind::Members(target, op));
    }

    /// Adds a client, and returns its number.
    pub(super) fn add_client(&mut self) -> u8 {
        self.settings.clients += 1;
        self.settings.clients as u8 - 1
    }

    /// Appends an operation, and returns its number.
    pub(super) fn add_op(&mut self, client: u8, think: Micros, request: Request) -> u32 {
        let number = self.ops.len() as u32 + 1;
        self.ops.push(Op { number, client, think, request });
        number
    }

    /// Adds a client that sends requests throughout the run, and pauses for up to `max_pause`
    /// between them. `request` gets the count of the client's earlier requests.
    pub(super) fn add_steady_client(
        &mut self,
        draws: &mut Draws,
        max_pause: Micros,
        request: fn(&mut Draws, u32) -> Request,
    ) {
        let client = self.add_client();
        let mut elapsed = 0;
        for index in 0.. {
            let think = draws.span(MILLI, max_pause);
            elapsed += think;
            if elapsed > self.settings.duration {
                break;
            }
            self.add_op(client, think, request(draws, index));
        }
    }
}

/// Returns a trigger for the first time after `after` that `who` reaches `moment`.
pub(super) const fn first(who: Who, moment: Moment, after: Micros) -> Trigger {
    Trigger::Nth { who, moment, nth: 1, after }
}

/// Partitions one member in this direction, and drops its messages in flight.
pub(super) const fn partition(target: Target, direction: Direction) -> FaultKind {
    FaultKind::Isolate { target, with: 0, direction, in_flight: InFlight::Drops }
}

/// Partitions a member in any direction, sometimes together with a peer.
pub(super) fn any_partition(draws: &mut Draws, target: Target, members: u64) -> FaultKind {
    let with = if members == 5 { draws.pick(&[0, 0, 1]) } else { 0 };
    let direction = draws.pick(&[Direction::Both, Direction::Both, Direction::Out, Direction::In]);
    FaultKind::Isolate { target, with, direction, in_flight: draws.pick(InFlight::ALL) }
}

pub(super) const fn put(key: u8, size: u32) -> Put {
    Put { key, size: Some(size), lease: PutLease::None, prev: false }
}

pub(super) const fn range(keys: Keys) -> Range {
    Range { keys, limit: 0, at: None, serializable: false, only: None }
}

pub(super) const fn watch(keys: Keys, from: Option<RevisionRef>) -> Watch {
    Watch {
        stream: Stream(0),
        keys,
        from,
        id: None,
        without: None,
        prev: false,
        fragment: false,
        progress: false,
    }
}
