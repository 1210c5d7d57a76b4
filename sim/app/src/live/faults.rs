//! The faults that only a real program meets: those of its connections, latency, and long outages.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_sim::base::keyed_rng::KeyedRng;
use quorate_timeline::Event;

use crate::aimed::MAX_TARGET;
use crate::cluster::{MEMBERS, POLL, lock};
use crate::connection::Connection;
use crate::runtime::sleep;
use crate::seeded::{self, is_calm, pick, stay_calm};
use crate::{Fault, Member, Sim};

/// The shares of seeds with each kind of long outage, and with latency, in millionths.
const OUTAGE_PPM: u32 = 500_000;
const LATENCY_PPM: u32 = 500_000;
/// A long outage lasts between these shares of the fault time, in percent.
const OUTAGE_PERCENT: (u32, u32) = (30, 75);
/// It begins within this share of the fault time, but not after the limit.
const ONSET_PERCENT: u32 = 25;
const MAX_ONSET: Duration = Duration::from_secs(30);
/// Faults without an end have the outages of this fault time.
const ENDLESS_SCALE: Duration = Duration::from_secs(60);
/// Latency adds one of these round-trip times, for up to this long.
const ROUND_TRIP_MILLIS: [u64; 4] = [20, 50, 100, 200];
const MAX_LATENCY_MILLIS: u64 = 10_000;

/// The open connections, by their numbers.
pub(crate) type Connections = Arc<Mutex<BTreeMap<usize, Arc<Connection>>>>;

#[derive(Clone, Copy)]
enum Outage {
    Partition,
    Silence,
}

/// Starts all faults. [`Sim::heal`] ends them.
pub(crate) fn start(sim: &Sim, connections: &Connections, fault_time: Duration) {
    sim.start_aimed_faults(fault_time);
    sim.start_seeded_faults();
    tokio::spawn(disturb_connections(sim.clone(), Arc::clone(connections)));
    tokio::spawn(add_latency(sim.clone()));
    let is_endless = fault_time.as_secs() >= u32::MAX.into();
    let scale = if is_endless { ENDLESS_SCALE } else { fault_time.min(2 * MAX_TARGET) };
    for outage in [Outage::Partition, Outage::Silence] {
        tokio::spawn(long_outages(sim.clone(), Arc::clone(connections), outage, scale));
    }
}

/// Disturbs one connection at a time, or all of them.
async fn disturb_connections(sim: Sim, connections: Connections) {
    let kinds = |rng: KeyedRng| {
        let mut open = vec![sim.id()];
        open.extend(lock(&connections).values().map(|connection| connection.client));
        let any = pick(rng.named("connection"), &open);
        let client = pick(rng.named("all"), &[sim.id(), any, any]);
        vec![Fault::CutOff(client), Fault::Disconnect(client)]
    };
    seeded::alternate(&sim, KeyedRng::new(sim.seed(), "connection faults"), kinds).await;
}

async fn add_latency(sim: Sim) {
    let (sequence, cluster) = (KeyedRng::new(sim.seed(), "added latency"), &sim.0.cluster);
    let mut round = 0;
    while sequence.happens(LATENCY_PPM) && stay_calm(&sim, sequence, round).await {
        let rng = sequence.of(round);
        let round_trip = Duration::from_millis(pick(rng.named("latency"), &ROUND_TRIP_MILLIS));
        let lasts = Duration::from_millis(1 + rng.named("lasts").below(MAX_LATENCY_MILLIS));
        let (id, end) = (sim.0.injector.next_id(), cluster.elapsed() + lasts);
        let text = format!("add {round_trip:?} of latency to all connections");
        sim.record_fault(Some(rng), format_args!("{text} for {lasts:?}"));
        cluster.log(0, || Event::fault_begins(id.into(), text));
        sim.set_added_latency(round_trip / 2);
        while cluster.elapsed() < end && sim.has_seeded_faults() {
            sleep(POLL).await;
        }
        sim.set_added_latency(Duration::ZERO);
        cluster.log(0, || Event::fault_ends(id.into()));
        round += 1;
    }
}

/// Isolates a member that the program uses, or silences one of its connections. A correct program
/// can go on with the others.
async fn long_outages(sim: Sim, connections: Connections, outage: Outage, scale: Duration) {
    let sequence = KeyedRng::new(sim.seed(), "long outages").of(outage as u64);
    if !sequence.happens(OUTAGE_PPM) {
        return;
    }
    let below = |rng: KeyedRng, limit: Duration| {
        Duration::from_millis(rng.below(limit.as_millis() as u64 + 1))
    };
    let (shortest, longest) = (scale * OUTAGE_PERCENT.0 / 100, scale * OUTAGE_PERCENT.1 / 100);
    for round in 0.. {
        let rng = sequence.of(round);
        sleep(below(rng.named("onset"), MAX_ONSET.min(scale * ONSET_PERCENT / 100))).await;
        let fault = loop {
            if !sim.has_seeded_faults() {
                return;
            }
            match outage.aim(&connections, rng) {
                Some(fault) if !is_calm(&sim) => break fault,
                Some(_) | None => sleep(POLL).await,
            }
        };
        sim.inject_as(Some(rng), fault, shortest + below(rng.named("lasts"), longest - shortest));
        sleep(scale).await;
    }
}

impl Outage {
    /// Prefers a connection with a stream, because no error tells its client of an outage.
    fn aim(self, connections: &Connections, rng: KeyedRng) -> Option<Fault> {
        let connections = lock(connections);
        let mut candidates: Vec<&Arc<Connection>> = connections.values().collect();
        if candidates.iter().any(|it| it.has_stream.load(Relaxed)) {
            candidates.retain(|it| it.has_stream.load(Relaxed));
        }
        let target = (!candidates.is_empty()).then(|| pick(rng.named("connection"), &candidates));
        match self {
            Self::Silence => Some(Fault::CutOff(target?.client)),
            Self::Partition => {
                let any = rng.named("member").below(MEMBERS as u64) as usize;
                let member = target.map_or(any, |connection| connection.member);
                Some(Fault::Partition(Member::Number(member as u8 + 1)))
            }
        }
    }
}
