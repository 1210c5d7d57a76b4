//! Runs each member's observer, and carries the observations to its peers.
//!
//! They affect nothing but bandwidth, so only plans that check the diagnosis or slow links have them.

use quorate_core::api::diagnosispb::View;
use quorate_core::diagnosis::{Observations, Observer};
use quorate_core::types::Ticks;

use super::{Cluster, streams};
use crate::base::ids::id;
use crate::plan::Settings;

#[derive(Debug, Default)]
pub(crate) struct Observing {
    pub observer: Observer,
    pub observations: Observations,
}

impl Observing {
    pub(crate) fn new(settings: &Settings) -> Option<Box<Self>> {
        (settings.diagnosis_check || settings.slow_link_check).then(Box::default)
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
    let own = observing.observer.observe(&running.consensus, None);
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
