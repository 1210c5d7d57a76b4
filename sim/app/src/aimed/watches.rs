//! Breaks a watch, and compacts the events that it needs or loses its first events.
//!
//! Only new watches wait for the compaction. Other calls proceed, because they may be the only
//! writes. A test's client is known, so its new streams wait. A real program returns on a new
//! connection, so new watches on the same keys wait.

use std::future::pending;
use std::sync::Mutex;
use std::time::Duration;

use quorate_core::api::etcdserverpb::{WatchCreateRequest, WatchResponse};

use super::{Active, Kind};
use crate::cluster::{POLL, lock};
use crate::network::Call;
use crate::runtime::{sleep, timeout};
use crate::seeded::pick;
use crate::watch_keys::{Keys, StreamWatches};
use crate::{ClientId, Fault};

/// A watcher misses one of these numbers of revisions. The compact revision itself stays readable.
const MISSED_REVISIONS: [i64; 3] = [2, 3, 6];
/// The fault waits for them for at most one of these times.
const MAX_WAIT_SECONDS: [u64; 3] = [3, 8, 60];
/// The time for which connections are refused.
const DISCONNECTED: Duration = Duration::from_millis(10);
/// The time after which the compaction is abandoned.
const COMPACTION_TIMEOUT: Duration = Duration::from_secs(1);

/// The watcher that waits for a compaction.
pub(crate) enum Held {
    Client(ClientId),
    Keys(Vec<Keys>),
}

/// A watch stream at its member.
pub(crate) struct Stream<'a> {
    call: &'a Call,
    watches: Mutex<StreamWatches<Watch>>,
}

struct Watch {
    keys: Keys,
    has_had_events: bool,
}

impl<'a> Stream<'a> {
    /// Delays a new stream of a client that waits for a compaction.
    pub(crate) async fn open(call: &'a Call) -> Self {
        let stream = Self { call, watches: Mutex::default() };
        stream.wait_while(|held| matches!(held, Held::Client(it) if *it == call.client)).await;
        stream
    }

    /// Delays a new watch on keys that wait for a compaction.
    pub(crate) async fn before_create(&self, request: &WatchCreateRequest) {
        let keys = Keys::new(&request.key, &request.range_end);
        self.wait_while(|held| matches!(held, Held::Keys(all) if all.contains(&keys))).await;
        lock(&self.watches).on_create(Watch { keys, has_had_events: false });
    }

    /// Offers a response that is about to be sent. This never returns if the response is lost.
    pub(crate) async fn before_response(&self, response: &WatchResponse) {
        let Call { sim, client, number, .. } = self.call;
        let has_first_events = self.record(response);
        if has_first_events
            && sim.0.injector.is_live
            && let Some(mut fault) = Active::offer(sim, Kind::LostFirstEvents, Duration::ZERO)
        {
            // The response that has created the watch arrives first.
            fault.wait(POLL + sim.added_latency()).await;
            if !fault.is_stopped() {
                fault.record(format_args!(
                    "disconnect {client} between the creation of a watch of #{number} and its first events"
                ));
                sim.0.injector.inject(Fault::Disconnect(*client), DISCONNECTED);
                drop(fault);
                return pending().await;
            }
        }
        if !response.canceled
            && let Some(fault) = Active::offer(sim, Kind::CompactedWatch, Duration::ZERO)
        {
            let held = if sim.0.injector.is_live {
                Held::Keys(lock(&self.watches).iter().map(|watch| watch.keys.clone()).collect())
            } else {
                Held::Client(*client)
            };
            sim.0.injector.background.spawn(disconnect_and_compact(fault, *client, held));
        }
    }

    /// Returns whether the response has the first events of its watch.
    fn record(&self, response: &WatchResponse) -> bool {
        let mut watches = lock(&self.watches);
        watches.on_response(response);
        let Some(watch) = watches.get_mut(response.watch_id) else { return false };
        let is_first = !watch.has_had_events && !response.events.is_empty();
        watch.has_had_events |= is_first;
        is_first
    }

    async fn wait_while(&self, is_held: impl Fn(&Held) -> bool) {
        let Some(aim) = self.call.sim.0.aim.get() else { return };
        while lock(&aim.watcher).as_ref().is_some_and(&is_held) {
            sleep(POLL).await;
        }
    }
}

async fn disconnect_and_compact(mut fault: Active, client: ClientId, held: Held) {
    let sim = fault.sim.clone();
    fault.wait(POLL + sim.added_latency()).await; // The response arrives first.
    if fault.is_stopped() {
        return;
    }
    match &held {
        Held::Keys(all) if !all.is_empty() => fault.record(format_args!(
            "disconnect {client}, and compact before it watches {} again{}",
            all[0],
            if all.len() > 1 { ", or its other keys" } else { "" }
        )),
        Held::Keys(_) | Held::Client(_) => {
            fault.record(format_args!("disconnect {client}, and compact before it watches again"));
        }
    }
    *lock(&fault.aim().watcher) = Some(held);
    sim.0.injector.inject(Fault::Disconnect(client), DISCONNECTED);
    let revision = || sim.0.cluster.with(|session| session.revision()).unwrap_or_default();
    let target = revision() + pick(fault.rng.named("revisions"), &MISSED_REVISIONS);
    let limit = Duration::from_secs(pick(fault.rng.named("wait"), &MAX_WAIT_SECONDS));
    fault.wait_until(limit, || revision() >= target).await;
    if !fault.is_stopped() {
        timeout(COMPACTION_TIMEOUT, sim.try_compact(0)).await;
    }
    *lock(&fault.aim().watcher) = None;
}
