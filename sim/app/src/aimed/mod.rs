//! Faults that are aimed at what the application does, and last as long as its settings require.
//!
//! The services report each request. `schedule.rs` picks some of them, and the other modules
//! execute the faults. These only delay, disconnect, pause and compact. No lease is revoked and no
//! response is altered, so a correct application passes.

pub(crate) mod calls;
pub(crate) mod leases;
mod schedule;
pub(crate) mod watches;

use std::fmt;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use quorate_sim::base::keyed_rng::KeyedRng;
use quorate_timeline::Event;

use self::leases::Holders;
use self::schedule::{Kind, Schedule};
use self::watches::Held;
use crate::Sim;
use crate::cluster::{POLL, lock};
use crate::runtime::sleep;
use crate::seeded::{is_calm, pick};

/// Longer TTLs and deadlines would take too long to simulate.
pub(crate) const MAX_TARGET: Duration = Duration::from_secs(15 * 60);
/// A fault outlasts its target by up to one of these, so that other clients can act.
const MAX_MARGIN_MILLIS: [u64; 3] = [200, 1_000, 3_000];

/// The state of a run's aimed faults.
pub(crate) struct Aim {
    schedule: Mutex<Schedule>,
    /// The time at which faults end.
    end: Mutex<Duration>,
    holders: Mutex<Holders>,
    watcher: Mutex<Option<Held>>,
    has_struck: AtomicBool,
}

impl Aim {
    pub(crate) fn new(seed: u64, now: Duration, end: Duration) -> Self {
        let (holders, watcher, has_struck) = Default::default();
        let schedule = Schedule::new(seed, now).into();
        Self { schedule, end: end.into(), holders, watcher, has_struck }
    }

    /// Whether any of these faults has occurred.
    pub(crate) fn has_struck(&self) -> bool {
        self.has_struck.load(Relaxed)
    }

    /// Ends the faults, each at its next poll.
    pub(crate) fn stop(&self) {
        *lock(&self.end) = Duration::ZERO;
    }

    /// Whether the run waits for a lease to expire, which each election would delay.
    pub(crate) fn awaits_expiry(&self) -> bool {
        let schedule = lock(&self.schedule);
        schedule.is_active(Kind::LeaseExpiry) || schedule.is_active(Kind::Calm)
    }

    /// Returns the time during which any fault was active.
    pub(crate) fn active_time(&self, now: Duration) -> Duration {
        lock(&self.schedule).active_time(now)
    }
}

pub(crate) fn time_left(sim: &Sim) -> Duration {
    let end = sim.0.aim.get().map(|aim| *lock(&aim.end));
    end.unwrap_or_default().saturating_sub(sim.0.cluster.elapsed())
}

/// An aimed fault, which ends when this is dropped.
struct Active {
    sim: Sim,
    kind: Kind,
    rng: KeyedRng,
    /// Its number in the timeline.
    id: Option<u32>,
}

impl Active {
    /// Reports an opportunity for a fault that must last for at least `target`.
    fn offer(sim: &Sim, kind: Kind, target: Duration) -> Option<Self> {
        if target >= time_left(sim) || target > MAX_TARGET || is_calm(sim) {
            return None;
        }
        let rng = lock(&sim.0.aim.get()?.schedule).offer(kind, sim.0.cluster.elapsed())?;
        Some(Self { sim: sim.clone(), kind, rng, id: None }).filter(|_| sim.allows(rng))
    }

    fn aim(&self) -> &Aim {
        self.sim.0.aim.get().expect("it has triggered this fault")
    }

    /// Adds the fault to the report and to the timeline.
    fn record(&mut self, text: fmt::Arguments<'_>) {
        let id = *self.id.insert(self.sim.0.injector.next_id());
        self.aim().has_struck.store(true, Relaxed);
        self.sim.record_fault(Some(self.rng), text);
        self.sim.0.cluster.log(id.into(), || Event::fault_begins(id.into(), text.to_string()));
    }

    fn is_stopped(&self) -> bool {
        time_left(&self.sim).is_zero()
    }

    /// Waits until the condition holds, `limit` has passed, or all faults have ended.
    async fn wait_until(&self, limit: Duration, condition: impl Fn() -> bool) {
        let cluster = &self.sim.0.cluster;
        let end = cluster.elapsed() + limit;
        while cluster.elapsed() < end && !self.is_stopped() && !condition() {
            sleep(POLL.min(end.saturating_sub(cluster.elapsed()))).await;
        }
    }

    async fn wait(&self, span: Duration) {
        self.wait_until(span, || false).await;
    }

    fn margin(&self) -> Duration {
        let max = pick(self.rng.named("scale"), &MAX_MARGIN_MILLIS);
        Duration::from_millis(self.rng.named("margin").below(max))
    }
}

impl Drop for Active {
    fn drop(&mut self) {
        let cluster = &self.sim.0.cluster;
        // The tasks of a finished run are dropped without a clock.
        let Some(now) = cluster.with(|_| cluster.elapsed()) else { return };
        lock(&self.aim().schedule).end(self.kind, now);
        if let Some(id) = self.id {
            cluster.log(id.into(), || Event::fault_ends(id.into()));
        }
    }
}
