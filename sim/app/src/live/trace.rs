//! The end of a trace, in bounded memory.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_sim::base::trace::Reader;
use quorate_timeline::{Category, Event, Kind, Lane};

use crate::cluster::lock;

/// The number of events that are kept of each class.
const MAX_EVENTS: usize = 50_000;

/// The last events of a trace. Members have many events for each call, and calls and output outnumber
/// faults, so each class has its own limit.
#[derive(Clone, Default)]
pub(crate) struct Tail(Arc<Mutex<Classes>>);

#[derive(Default)]
struct Classes {
    events: [VecDeque<Event>; 4],
    /// The number of events from outside the cluster.
    added: u64,
}

/// Events from outside the cluster are numbered from here, above all that a checked run has.
const FIRST_ADDED: u64 = 1_000_000_000;

impl Tail {
    pub(crate) fn reader(&self) -> Box<dyn Reader> {
        let tail = self.clone();
        Box::new(move |event| lock(&tail.0).push(event))
    }

    /// Adds an event from outside the cluster, at any time.
    pub(crate) fn add(&self, time: Duration, kind: Kind, text: String) {
        let mut classes = lock(&self.0);
        let (number, time) = (FIRST_ADDED + classes.added, time.as_micros() as u64);
        classes.added += 1;
        classes.push(Event { number, time, ..Event::new(Lane::Outside, kind, text) });
    }

    /// Removes the events, and returns them in the order of their times.
    pub(crate) fn take(&self) -> Vec<Event> {
        let classes = std::mem::take(&mut lock(&self.0).events);
        let mut events = Vec::from_iter(classes.into_iter().flatten());
        events.sort_by_key(|event| (event.time, event.number));
        events
    }
}

impl Classes {
    fn push(&mut self, event: Event) {
        let class = match event.lane {
            // The page needs every change of role.
            Lane::Member(_) if !matches!(event.kind, Kind::Role { .. }) => 0,
            Lane::Client(_) => 1,
            Lane::Outside if event.kind == Kind::Other(Category::Output) => 2,
            Lane::Member(_) | Lane::Named(..) | Lane::Outside => 3,
        };
        let events = &mut self.events[class];
        if events.len() == MAX_EVENTS {
            events.pop_front();
        }
        events.push_back(event);
    }
}
