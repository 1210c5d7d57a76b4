//! Runs each member's observer, and carries the observations to its peers.
//!
//! They affect nothing but bandwidth, so only plans that check the diagnosis or slow links have them.

use quorate_core::api::diagnosispb::{Observation, View};
use quorate_core::diagnosis::{Observations, Observer};
use quorate_core::types::Ticks;

use super::{Cluster, streams};
use crate::base::ids::id;
use crate::base::time::{MILLI, Micros};

#[derive(Debug, Default)]
pub(crate) struct Observing {
    pub observer: Observer,
    pub observations: Observations,
    /// The random ID of the process.
    process: u64,
    started: Micros,
}

impl Observing {
    pub(crate) fn new(cluster: &Cluster, member: usize) -> Option<Box<Self>> {
        let settings = &cluster.plan.settings;
        if !settings.diagnosis_check && !settings.slow_link_check {
            return None;
        }
        let rng = cluster.keyed_rng("process").of(member as u64).of(cluster.hosts[member].boots);
        let process = 1 + rng.below(u64::MAX);
        Some(Box::new(Self { process, started: cluster.now, ..Self::default() }))
    }
}

/// Runs after each turn of consensus that has a tick.
pub(crate) fn tick(cluster: &mut Cluster, member: usize, ticks: Ticks) {
    let Some(running) = cluster.hosts[member].running() else { return };
    let Some(observing) = &mut running.observing else { return };
    if !observing.observer.tick(ticks, &running.consensus) {
        return;
    }
    observing.observer.learn_timeouts(&observing.observations);
    let own = Observation {
        process: observing.process,
        uptime_ms: (cluster.now - observing.started) / MILLI,
        ..observing.observer.observe(&running.consensus, None)
    };
    for peer in 0..cluster.hosts.len() {
        streams::send_frame(cluster, member, peer, streams::Frame::Observation(own.clone().into()));
    }
    let now = streams::local_time(cluster, member);
    if let Some(observations) = of(cluster, member) {
        observations.set_own(own, now);
    }
}

pub(crate) fn of(cluster: &mut Cluster, member: usize) -> Option<&mut Observations> {
    Some(&mut cluster.hosts[member].running()?.observing.as_mut()?.observations)
}

/// Returns what a running member would serve now.
pub(crate) fn view(cluster: &Cluster, member: usize) -> Option<View> {
    let running = cluster.hosts[member].as_running()?;
    Some(View {
        member_id: id(member).0,
        members: running.store.members().to_vec(),
        observations: running
            .observing
            .as_ref()?
            .observations
            .list(streams::local_time(cluster, member)),
        ..View::default()
    })
}
