//! Ends the calls that wait at a member which is cut off from the quorum.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::stream::{FuturesUnordered, StreamExt};
use quorate_common::clock::TICK;
use quorate_common::grpc::protocol::status;
use quorate_core::api::Unavailable;
use quorate_core::proxy::{CutOffDetector, Probe};
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval, timeout};
use tonic::Status;

use super::upstream::Upstream;

/// How long a member has for a read before the others are asked, and after one of them has served.
const FIRST_READ_TIMEOUT: Duration = Duration::from_secs(1);
const SECOND_READ_TIMEOUT: Duration = Duration::from_secs(2);

/// The members at which locks, campaigns, observers, watches or keep-alives wait.
#[derive(Default)]
pub(crate) struct WaitingCalls(Mutex<BTreeMap<Arc<str>, Member>>);

struct Member {
    /// Each call has a receiver. Dropping the sender ends them.
    calls: watch::Sender<()>,
    detector: CutOffDetector,
}

impl WaitingCalls {
    /// Registers a call. The future returns its error once the member is cut off.
    pub(crate) fn until_cut_off(&self, address: &Arc<str>) -> impl Future<Output = Status> + use<> {
        let new = || Member { calls: watch::Sender::new(()), detector: CutOffDetector::default() };
        let mut call = self.lock().entry(Arc::clone(address)).or_insert_with(new).calls.subscribe();
        async move {
            let _ = call.changed().await;
            // Clients retry a lock after this error (LO-16).
            status(Unavailable::Stopped)
        }
    }

    /// Probes the members while they have calls. Never returns.
    pub(crate) async fn monitor(&self, upstream: &Upstream) {
        let mut clock = interval(TICK * CutOffDetector::INTERVAL.0 as u32);
        clock.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            clock.tick().await;
            self.lock().retain(|_, member| !member.calls.is_closed());
            let addresses = Vec::from_iter(self.lock().keys().cloned());
            let probes = join_all(addresses.iter().map(|address| probe(upstream, address))).await;
            for (address, probe) in addresses.iter().zip(probes) {
                let mut members = self.lock();
                if members.get_mut(address).is_some_and(|it| it.detector.on_probe(probe)) {
                    tracing::warn!(address = &**address, "leaving a member that reaches no quorum");
                    upstream.leave(address);
                    members.remove(address);
                }
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Arc<str>, Member>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

async fn probe(upstream: &Upstream, address: &Arc<str>) -> Probe {
    let mut others = upstream.pool.endpoints();
    others.retain(|other| other.address != *address);
    let serves_within = async |limit| timeout(limit, upstream.serves(address)).await == Ok(true);
    if others.is_empty() || serves_within(FIRST_READ_TIMEOUT).await {
        return Probe::Serves;
    }
    let mut checks =
        FuturesUnordered::from_iter(others.iter().map(|it| upstream.serves(&it.address)));
    while let Some(serves) = checks.next().await {
        if serves {
            // An election may have ended since the first read.
            let has_recovered = serves_within(SECOND_READ_TIMEOUT).await;
            return if has_recovered { Probe::Serves } else { Probe::OnlyOthersServe };
        }
    }
    Probe::NoneServes
}
