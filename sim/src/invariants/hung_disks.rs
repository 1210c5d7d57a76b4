//! A member reports a hung disk only for work that its disk really had, in every seed.
//!
//! The checker samples the actors on each tick. A wait that a member reports cannot have begun
//! before the actor was last seen idle.

use std::collections::BTreeMap;

use quorate_core::api::diagnosispb::Observation;
use quorate_core::diagnosis::Observer;
use quorate_core::member::{DiskOutput, Hang};
use quorate_core::types::Index;

use crate::base::time::{MILLI, Micros, SECOND, Span};
use crate::base::violation::{Invariant, Violation};
use crate::cluster::checker::{Check, Checker};
use crate::cluster::member_time::MemberTime;
use crate::cluster::{Cluster, Name};

/// The wait after which a member hides its leader from clients.
const HANG_TIMEOUT: Micros = 10 * SECOND;

#[derive(Debug, Default)]
pub(crate) struct HungDisks(BTreeMap<usize, Process>);

#[derive(Debug)]
struct Process {
    wal: Activity,
    snapshots: Activity,
    apply: Activity,
    applied: Index,
    next_check: Micros,
}

#[derive(Clone, Copy, Debug)]
struct Activity {
    /// Consensus has learned of everything that the actor finished until then.
    idle_at: MemberTime,
    /// The same for the latest sample, of which consensus may learn only in this turn.
    latest: MemberTime,
}

impl Activity {
    fn sample(&mut self, is_idle: bool, now: MemberTime) {
        self.idle_at = self.latest;
        if is_idle {
            self.latest = now;
        }
    }
}

impl Checker for HungDisks {
    /// A write can begin before the first tick, if the member's clock is stopped.
    fn on_running(&mut self, cluster: &Cluster, member: usize) -> Check {
        let now = cluster.time_of(member);
        let (idle, applied) = (Activity { idle_at: now, latest: now }, Index(0));
        let process = Process { wal: idle, snapshots: idle, apply: idle, applied, next_check: 0 };
        self.0.insert(member, process);
        Ok(())
    }

    fn on_disks(&mut self, cluster: &Cluster, member: usize, output: &DiskOutput) -> Check {
        let (host, now) = (&cluster.hosts[member], cluster.time_of(member));
        // The playground's download does without the diagnosis.
        let running = host.as_running().filter(|_| !cfg!(target_family = "wasm"));
        let Some((running, process)) = running.zip(host.process.as_ref()) else { return Ok(()) };
        let Some(own) = self.0.get_mut(&member) else { return Ok(()) };
        let applied = running.store.applied().index;
        let has_applied = std::mem::replace(&mut own.applied, applied) != applied;
        own.wal.sample(
            process.ops.is_empty() && running.writes.is_empty() && running.unsynced.is_none(),
            now,
        );
        own.snapshots.sample(running.snapshots.is_idle(), now);
        let has_no_work = running.entries.is_empty() && running.snapshots.install.is_none();
        own.apply.sample(has_no_work || has_applied, now);

        let election = cluster.plan.settings.election_timeout;
        if cluster.now < own.next_check && output.hang.is_none() {
            return Ok(());
        }
        own.next_check = cluster.now + election / 2;
        let Observation { write_wait_ms, apply_wait_ms, .. } =
            Observer::default().observe(&running.consensus, None);
        let busy = |activity: Activity| now.clock_since(activity.idle_at);
        let hangs = |hang| if output.hang == Some(hang) { HANG_TIMEOUT } else { 0 };
        for (work, reported, real) in [
            (
                "a write",
                hangs(Hang::Write).max(write_wait_ms * MILLI),
                busy(own.wal).max(busy(own.snapshots)),
            ),
            ("apply", hangs(Hang::Apply).max(apply_wait_ms * MILLI), busy(own.apply)),
        ] {
            if reported > real.max(election) {
                let what = format!(
                    "{} reports that {work} has hung for {}, but it has been busy for at most {}",
                    Name(member),
                    Span(reported),
                    Span(real)
                );
                return Violation::of(Invariant::Diagnosis, what);
            }
        }
        Ok(())
    }
}
