//! Checks the timing of leases, which linearizability does not cover.
//!
//! ```text
//! grant, TTL 5 s   keep-alive
//! [----]           [--]
//!                  |<------- 5 s ------->|<--- bound --->|
//!                      must not expire      may expire     must have expired
//! ```
//!
//! The rules, with their labels in reports:
//!
//! - A lease never expires early, and is never renewed after its removal (K3).
//! - In a healthy cluster, a lease that is not renewed expires in bounded time (K4).
//! - Removing a lease deletes exactly its keys, in one revision (K5).
//!
//! The earliest expiry is measured from the *invocation* of the last acknowledged grant or renewal,
//! because the store may have started its timer at any later point. [`Bounds`] sets the allowed
//! clock drift.
//!
//! Each of these proves that a lease was removed:
//!
//! - a successful revocation, or a [`LeaseEnd`](crate::history::LeaseEnd) record;
//! - a keep-alive that returns a TTL of 0, or a TTL query that returns -1;
//! - a put or revocation that fails with "lease not found";
//! - a second grant of the same ID;
//! - a read that misses a key which nothing else can have deleted.

use std::fmt;

use crate::history::{History, Lease, Micros};
use crate::linearizable::Witness;

mod evidence;
mod removal;
mod vanished;

use evidence::{ByInvocation, Evidence, LatestBefore, Restart, Restarts, Statement};

/// Tolerances for clock drift and expiry latency.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Bounds {
    /// How fast a member's clock may run, in thousandths: 100 lets a lease of 11 s expire after 10
    /// s.
    pub fast: u64,
    /// How slow a member's clock may be, in thousandths.
    pub slow: u64,
    /// The clock granularity, allowed as an error in both directions.
    pub step: Micros,
    /// How long the store may take to remove an overdue lease. This covers detecting, committing
    /// and applying the expiry, and a new leader restarting the TTL once the cluster is healthy.
    pub end: Micros,
}

impl Default for Bounds {
    fn default() -> Self {
        // Expiry is checked every 0.5 s, etcd retries after 3 s, and an election takes 1 s. The
        // rest is margin.
        Self { fast: 0, slow: 0, step: Micros(20_000), end: Micros(10_000_000) }
    }
}

impl Bounds {
    /// Returns the earliest time at which a lease that was requested at `from` may expire.
    fn earliest(self, from: Micros, ttl: i64) -> Micros {
        let real = ttl_micros(ttl).saturating_mul(1000) / (1000 + u128::from(self.fast));
        let at = u128::from(from.0) + real;
        saturating_micros(at.saturating_sub(u128::from(self.step.0)))
    }

    /// Returns the time by which a lease must have expired if it was last renewed at `from`.
    fn latest(self, from: Micros, ttl: i64) -> Micros {
        let real = ttl_micros(ttl).saturating_mul(1000 + u128::from(self.slow)) / 1000;
        saturating_micros(
            u128::from(from.0) + real + u128::from(self.step.0) + u128::from(self.end.0),
        )
    }
}

fn ttl_micros(ttl: i64) -> u128 {
    u128::from(u64::try_from(ttl).unwrap_or(0)) * 1_000_000
}

fn saturating_micros(at: u128) -> Micros {
    Micros(u64::try_from(at).unwrap_or(u64::MAX))
}

/// The kinds of lease violation.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Rule {
    /// The lease expired before its TTL had elapsed.
    EndedEarly,
    /// The lease was renewed after it had expired or been revoked.
    RenewedDead,
    /// The lease still existed after its expiry deadline.
    Overdue,
    /// An attached key outlived the lease.
    KeyLeft,
    /// Removing the lease deleted a key that was not attached to it.
    KeyTaken,
}

impl Rule {
    /// All rules.
    pub const ALL: [Self; 5] =
        [Self::EndedEarly, Self::RenewedDead, Self::Overdue, Self::KeyLeft, Self::KeyTaken];

    /// Returns the rule's name in reports.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::EndedEarly => "K3: a lease does not end before its time",
            Self::RenewedDead => "K3: a dead lease is not renewed",
            Self::Overdue => "K4: a lease that nobody renews ends in bounded time",
            Self::KeyLeft => "K5: the keys of a dead lease are gone",
            Self::KeyTaken => "K5: the end of a lease takes no other keys",
        }
    }
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// A lease violation: two facts that cannot both be true.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Fault {
    /// The violated rule.
    pub rule: Rule,
    /// The lease.
    pub lease: Lease,
    /// The earlier fact.
    pub earlier: Witness,
    /// The later fact, which contradicts the earlier one.
    pub later: Witness,
    /// A description of the contradiction.
    pub what: String,
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { rule, lease, earlier, later, what } = self;
        write!(f, "{rule}: lease {lease}: {what}: {earlier}, then {later}")
    }
}

impl std::error::Error for Fault {}

/// Statistics that show how much was checked.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Counters {
    /// Leases.
    pub leases: usize,
    /// Removals that were checked against the TTL.
    pub deaths: usize,
    /// Renewals that were checked against earlier removals.
    pub renewals: usize,
    /// Observations of a live lease that were checked against its expiry deadline.
    pub lives: usize,
    /// Leases that were due to expire while the cluster was healthy.
    pub overdue: usize,
    /// Observations of attached keys that were checked against earlier removals.
    pub reads: usize,
    /// Removals whose deleted keys were checked against the server's log.
    pub removals: usize,
}

impl fmt::Display for Counters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} leases: checked {} removals against the TTL, {} renewals against removals, {} \
             observations against the expiry deadline ({} leases were due to expire in a healthy \
             cluster), {} reads after removal, {} sets of deleted keys",
            self.leases,
            self.deaths,
            self.renewals,
            self.lives,
            self.overdue,
            self.reads,
            self.removals,
        )
    }
}

/// Checks all leases of a history.
///
/// # Errors
/// Returns the first violation, in order of lease ID.
pub fn check(history: &History, bounds: Bounds) -> Result<Counters, Box<Fault>> {
    let mut counters = Counters::default();
    for (lease, evidence) in evidence::of_leases(history) {
        counters.leases += 1;
        let check = LeaseCheck {
            lease,
            evidence: &evidence,
            grants: ByInvocation::of(&evidence.grants),
            bounds,
        };
        check.check_not_early(&mut counters)?;
        check.check_not_renewed(&mut counters)?;
        check.check_not_overdue(history, &mut counters)?;
        check.check_no_key_left(&mut counters)?;
    }
    removal::check(history, &mut counters)?;
    Ok(counters)
}

/// Checks the evidence about one lease.
struct LeaseCheck<'e, 'h> {
    lease: Lease,
    evidence: &'e Evidence<'h>,
    grants: ByInvocation<'e, 'h>,
    bounds: Bounds,
}

impl LeaseCheck<'_, '_> {
    fn fault(
        &self,
        rule: Rule,
        earlier: &Statement<'_>,
        later: &Statement<'_>,
        what: String,
    ) -> Box<Fault> {
        let (earlier, later) = (earlier.witness(), later.witness());
        Box::new(Fault { rule, lease: self.lease, earlier, later, what })
    }

    /// Checks that the lease does not disappear before its TTL has elapsed, unless it was revoked.
    fn check_not_early(&self, counters: &mut Counters) -> Result<(), Box<Fault>> {
        let acknowledged = LatestBefore::of(&self.evidence.acknowledged);
        let revokes = ByInvocation::of(&self.evidence.revokes);
        let check_time = |refresh, removal| self.check_time(refresh, removal, &revokes);
        let renewals =
            ByInvocation::of(self.evidence.acknowledged.iter().filter(|refresh| refresh.renewal));
        for removal in self.evidence.removals.iter().filter(|removal| !removal.revoke) {
            if let Some(refresh) = acknowledged.before(removal) {
                counters.deaths += usize::from(check_time(refresh, removal)?);
            }
            // A concurrent renewal succeeded, so it must have taken effect before the removal.
            if let Some(renewal) = renewals.before_end_of(removal).next()
                && !renewal.ended_before(removal)
                && !self.grants.any_between(removal, renewal)
            {
                check_time(renewal, removal)?;
            }
        }
        // A grant proves that the previous lease with this ID was removed.
        for grant in self.evidence.acknowledged.iter().filter(|refresh| !refresh.renewal) {
            if let Some(refresh) = acknowledged.before(grant) {
                check_time(refresh, grant)?;
            }
        }
        Ok(())
    }

    /// Checks that the TTL of a grant or renewal had elapsed when a removal was observed. Returns
    /// false if a revocation could explain the removal.
    fn check_time(
        &self,
        refresh: &Statement<'_>,
        removal: &Statement<'_>,
        revokes: &ByInvocation<'_, '_>,
    ) -> Result<bool, Box<Fault>> {
        if revokes.any_between(refresh, removal) {
            return Ok(false);
        }
        let earliest = self.bounds.earliest(refresh.invoked, refresh.ttl);
        if removal.returned.is_some_and(|returned| returned < earliest) {
            let what = format!(
                "its TTL was {} s, so it must not expire before {} us",
                refresh.ttl, earliest.0
            );
            return Err(self.fault(Rule::EndedEarly, refresh, removal, what));
        }
        Ok(true)
    }

    /// Checks that a removed lease is not renewed, unless it was granted again.
    fn check_not_renewed(&self, counters: &mut Counters) -> Result<(), Box<Fault>> {
        let removals = LatestBefore::of(&self.evidence.removals);
        for renewal in self.evidence.acknowledged.iter().filter(|refresh| refresh.renewal) {
            let Some(removal) = removals.before(renewal) else { continue };
            if self.grants.any_between(removal, renewal) {
                continue;
            }
            counters.renewals += 1;
            let what = "it was renewed after it had expired or been revoked".to_owned();
            return Err(self.fault(Rule::RenewedDead, removal, renewal, what));
        }
        counters.renewals +=
            self.evidence.acknowledged.iter().filter(|refresh| refresh.renewal).count();
        Ok(())
    }

    /// Checks that the lease is not observed after its expiry deadline.
    fn check_not_overdue(
        &self,
        history: &History,
        counters: &mut Counters,
    ) -> Result<(), Box<Fault>> {
        let restarts = Restarts::of(&self.evidence.attempts);
        let final_restart = restarts.before(Micros(u64::MAX));
        counters.overdue += final_restart.map_or(0, |last| self.deadlines(history, last).count());
        for observation in &self.evidence.alive {
            // A later renewal cannot revive an expired lease, but a grant can.
            let Some(restart) = restarts.before(observation.invoked) else { continue };
            let Some(deadline) = self.deadlines(history, restart).min() else { continue };
            counters.lives += 1;
            let is_concurrent = |grant: &Statement<'_>| {
                grant.invoked >= observation.invoked && !observation.ended_before(grant)
            };
            if observation.invoked > deadline && !self.evidence.grants.iter().any(is_concurrent) {
                let what = format!(
                    "its TTL was {} s, it was not renewed, and the cluster was healthy, so it \
                     must expire by {} us",
                    restart.ttl, deadline.0,
                );
                return Err(self.fault(Rule::Overdue, restart.last, observation, what));
            }
        }
        Ok(())
    }

    /// Returns the expiry deadline for each healthy interval that is long enough, assuming no
    /// further renewal. There is none after an indeterminate attempt, which may restart the TTL at
    /// any time.
    fn deadlines(
        &self,
        history: &History,
        restart: Restart<'_, '_>,
    ) -> impl Iterator<Item = Micros> {
        history.healthy().iter().filter_map(move |span| {
            let deadline = self.bounds.latest(restart.last.returned?.max(span.from), restart.ttl);
            (deadline <= span.until).then_some(deadline)
        })
    }

    /// Checks that after the lease's removal, no read returns an attached key and no put attaches
    /// one.
    fn check_no_key_left(&self, counters: &mut Counters) -> Result<(), Box<Fault>> {
        let removals = LatestBefore::of(&self.evidence.removals);
        for read in &self.evidence.reads {
            let Some(removal) = removals.before(read) else { continue };
            if self.grants.any_between(removal, read) {
                continue;
            }
            let what = "an attached key still existed after the lease had expired or been revoked"
                .to_owned();
            return Err(self.fault(Rule::KeyLeft, removal, read, what));
        }
        counters.reads += self.evidence.reads.len();
        Ok(())
    }
}
