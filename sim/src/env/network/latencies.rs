//! The minimum one-way latency of each link.

use crate::base::time::Micros;
use crate::plan::{LinkLatency, Settings};

/// Latencies by sender and receiver, which are indexed from 0.
#[derive(Clone, Debug)]
pub(crate) struct Latencies {
    members: usize,
    by_link: Vec<Micros>,
}

impl Latencies {
    pub(crate) fn new(settings: &Settings, exceptions: &[LinkLatency]) -> Self {
        let members = settings.machines();
        let latency = |index: usize| {
            let link = ((index / members + 1) as u8, (index % members + 1) as u8);
            let exception = exceptions.iter().rfind(|it| it.links.contains(&link));
            exception.map_or(settings.latency, |it| it.latency)
        };
        Self { members, by_link: (0..members * members).map(latency).collect() }
    }

    pub(crate) fn between(&self, from: usize, to: usize) -> Micros {
        self.by_link[from * self.members + to]
    }
}
