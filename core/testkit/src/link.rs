//! Randomized test of the link to a peer: dialing, choosing a connection, and closing the others.

use std::mem::discriminant;

use ConnectionId::{Accepted, Dialled};
use quorate_core::link::TimeoutScale;
use quorate_core::link::{Beat, ConnectionId, Input, Link, MAX_CONNECTIONS, Output};
use quorate_core::random::Random;
use quorate_core::types::Ticks;

pub const SECOND: u64 = 100;

/// A test driver for a `Link`.
pub struct Rig(pub Link);

impl Rig {
    pub fn new() -> Self {
        Self(Link::new(2, TimeoutScale::default()))
    }

    pub fn step(&mut self, input: Input) -> Vec<Output> {
        let mut out = Vec::new();
        self.0.step(input, &mut out);
        out
    }

    /// Advances time, ten ticks at a time.
    pub fn pass(&mut self, ticks: u64) -> Vec<Output> {
        (0..ticks / 10).flat_map(|_| self.step(Input::Tick(Ticks(10)))).collect()
    }

    /// Waits for the link to dial, and completes the connection.
    pub fn dial(&mut self) -> ConnectionId {
        let Some(Output::Dial { attempt, .. }) = self.pass(2 * SECOND).pop() else {
            panic!("it does not dial")
        };
        self.step(Input::Reached(attempt));
        expect_eq!(
            route(&self.step(Input::Dialled(attempt))),
            Some(Dialled(attempt)),
            "the route after dialing"
        );
        Dialled(attempt)
    }

    /// Delivers a heartbeat that lists the connections on which the peer receives, then advances
    /// one second.
    pub fn beat(&mut self, on: ConnectionId, heard: &[ConnectionId]) -> Vec<Output> {
        let named = |id: &ConnectionId| match *id {
            Accepted(number) => number << 1,
            Dialled(attempt) => attempt << 1 | 1,
        };
        let beat = Beat { name: 0, heard: heard.iter().map(named).collect() };
        let mut out = self.step(Input::Beat(on, beat));
        out.extend(self.pass(SECOND));
        out
    }
}

pub fn route(outputs: &[Output]) -> Option<ConnectionId> {
    let mut routes = outputs.iter().filter_map(|output| match output {
        Output::Route(route) => Some(*route),
        _ => None,
    });
    routes.next_back().flatten()
}

pub fn closed(outputs: &[Output]) -> Vec<ConnectionId> {
    let closed = |output: &Output| if let Output::Close(id) = output { Some(*id) } else { None };
    outputs.iter().filter_map(closed).collect()
}

/// Checks that, for any inputs, the link's own assertions hold, it dials only existing addresses,
/// and it closes a working connection only in favor of a newer one.
pub fn world(seed: u64) {
    let mut random = Random::new(seed);
    let mut rig = Rig::new();
    let (mut accepted, mut attempt, mut max_open, mut addresses) = (0, 0, 0, 2);
    let (mut open, mut heard): (Vec<ConnectionId>, Vec<ConnectionId>) = Default::default();
    for _ in 0..400 {
        let any = (!open.is_empty()).then(|| open[random.below(open.len() as u64) as usize]);
        let input = match (random.below(10), any) {
            (0, _) => {
                accepted += 1;
                open.push(Accepted(accepted));
                Input::Accepted(accepted)
            }
            (1, _) if attempt > 0 => {
                open.push(Dialled(attempt));
                Input::Dialled(std::mem::take(&mut attempt))
            }
            (2, _) if attempt > 0 => Input::Failed(std::mem::take(&mut attempt), "refused".into()),
            (3, _) if attempt > 0 => Input::Reached(attempt),
            (4, Some(id)) => Input::Heard(id),
            (5 | 6, Some(id)) => {
                Input::Beat(id, Beat { name: 1, heard: vec![random.below(20), random.below(20)] })
            }
            (7, Some(id)) => {
                open.retain(|each| *each != id);
                Input::Broken(id, "closed".into())
            }
            (8, _) => {
                addresses = random.below(4) as usize;
                Input::Addresses(addresses)
            }
            _ => Input::Tick(Ticks(random.below(300))),
        };
        narrate!("{input:?}");
        let out = rig.step(input.clone());
        for output in &out {
            narrate!("  -> {output:?}");
        }
        heard.retain(|id| open.contains(id));
        check_closed(&input, &closed(&out), &mut heard);
        for output in out {
            match output {
                Output::Dial { attempt: next, address } => {
                    assert!(address < addresses, "it dials address {address} of {addresses}");
                    attempt = next;
                }
                Output::Close(id) => open.retain(|each| *each != id),
                Output::Route(_) | Output::Beat(..) | Output::Tell(_) => {}
            }
        }
        max_open = max_open.max(open.len());
    }
    assert!((2..=MAX_CONNECTIONS).contains(&max_open), "{max_open} were open");
}

/// `heard` lists the open connections that have received data.
fn check_closed(input: &Input, closed: &[ConnectionId], heard: &mut Vec<ConnectionId>) {
    match *input {
        Input::Heard(id) | Input::Beat(id, _) => heard.push(id),
        Input::Dialled(attempt) if !closed.contains(&Dialled(attempt)) => {
            heard.push(Dialled(attempt));
        }
        _ => {}
    }
    for id in closed.iter().filter(|id| heard.contains(id)) {
        let replaces = |other| discriminant(other) == discriminant(id) && other > id;
        assert!(
            heard.iter().any(replaces),
            "{id} is closed without a newer connection among {heard:?}"
        );
    }
}
