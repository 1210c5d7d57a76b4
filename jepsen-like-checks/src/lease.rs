//! The time of leases: rules that the order of requests cannot tell.
//!
//! ```text
//! grant, ttl 5       renewed            |<------- 5 s ------->|
//! [----]             [--]               ^ asked for here      ^ not dead before     (K3)
//!                                                             |<-- bound -->| dead  (K4)
//! ```
//!
//! - **K3** A lease never ends before its time, and is not renewed once it is dead.
//! - **K4** A lease that nobody renews ends in bounded time while the cluster is well.
//! - **K5** The keys of a dead lease are gone, in one revision, and no others with them.
//!
//! The time counts from the *invocation* of the last grant or renewal that was acknowledged: the
//! store may have begun to count at any moment after that. How fast and how slow the members'
//! clocks may run is for the caller to say ([`Bounds`]).
//!
//! That a lease is dead is proven by its revoke, by the log
//! ([`LeaseEnd`](crate::history::LeaseEnd)), and by every answer that says so: a keep-alive with 0
//! s, a question for the time left with -1 s, a put or a revoke that is refused because there is no
//! such lease. So do a second grant of its id, and a read that misses a key which nothing else can have removed.
//!
//! Not here: the order of grants, puts and revokes (`linearizable/`), and who holds a lock
//! (`lock.rs`).

use std::fmt;

use crate::history::{History, Lease, Micros};
use crate::linearizable::Witness;

mod evidence;
mod removal;
mod vanished;

use evidence::{Begun, Evidence, Latest, Restart, Restarts, Statement};

/// How wrong the members' clocks may be, and how long a store may take.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Bounds {
    /// How fast a member's clock may be, in thousandths: 100 lets a lease of 11 s end after 10 s.
    pub fast: u64,
    /// How slow a member's clock may be, in thousandths.
    pub slow: u64,
    /// How much later or earlier anything may happen, since clocks tick in steps.
    pub step: Micros,
    /// How long a store may take to end a lease whose time is over: to notice, to commit, to apply,
    /// and for a new leader to restart the time after the cluster has become well.
    pub end: Micros,
}

impl Default for Bounds {
    fn default() -> Self {
        // A store looks every 0.5 s, and etcd repeats after 3 s; an election takes 1 s; the rest is
        // to spare.
        Self { fast: 0, slow: 0, step: Micros(20_000), end: Micros(10_000_000) }
    }
}

impl Bounds {
    /// The first moment at which a lease that was asked for at `from` may end.
    fn earliest(self, from: Micros, ttl: i64) -> Micros {
        let real = seconds(ttl).saturating_mul(1000) / (1000 + u128::from(self.fast));
        let at = u128::from(from.0) + real;
        narrow(at.saturating_sub(u128::from(self.step.0)))
    }

    /// The moment at which a lease must be dead that nobody renewed since `from`.
    fn latest(self, from: Micros, ttl: i64) -> Micros {
        let real = seconds(ttl).saturating_mul(1000 + u128::from(self.slow)) / 1000;
        narrow(u128::from(from.0) + real + u128::from(self.step.0) + u128::from(self.end.0))
    }
}

fn seconds(ttl: i64) -> u128 {
    u128::from(u64::try_from(ttl).unwrap_or(0)) * 1_000_000
}

fn narrow(at: u128) -> Micros {
    Micros(u64::try_from(at).unwrap_or(u64::MAX))
}

/// A rule of time.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Rule {
    /// K3: it ended before its time.
    EndedEarly,
    /// K3: it was renewed when it was dead.
    RenewedDead,
    /// K4: it was alive when it should long have been dead.
    Overdue,
    /// K5: a key of it was there when it was dead.
    KeyLeft,
    /// K5: its end removed a key that was not attached.
    KeyTaken,
}

impl Rule {
    /// All of them.
    pub const ALL: [Self; 5] =
        [Self::EndedEarly, Self::RenewedDead, Self::Overdue, Self::KeyLeft, Self::KeyTaken];

    /// The name in reports.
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

/// A rule that was broken: two facts that cannot both be true.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Fault {
    /// Which.
    pub rule: Rule,
    /// The lease.
    pub lease: Lease,
    /// What came first.
    pub earlier: Witness,
    /// What cannot be true after that.
    pub later: Witness,
    /// The contradiction in words.
    pub what: String,
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { rule, lease, earlier, later, what } = self;
        write!(f, "{rule}: lease {lease}: {what}: {earlier}, then {later}")
    }
}

impl std::error::Error for Fault {}

/// What was really checked.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Counters {
    /// Leases.
    pub leases: usize,
    /// How often proof that a lease was dead was compared with its time.
    pub deaths: usize,
    /// How often a renewal was compared with proof that the lease was dead.
    pub renewals: usize,
    /// How often proof that a lease was alive was compared with the moment at which it must be
    /// dead.
    pub lives: usize,
    /// Leases whose time ran out while the cluster was well.
    pub overdue: usize,
    /// Reads that would have shown a key of a dead lease.
    pub reads: usize,
    /// Ends whose removals the log shows.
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
/// A rule was broken: the first, in the order of lease ids.
pub fn check(history: &History, bounds: Bounds) -> Result<Counters, Box<Fault>> {
    let mut counters = Counters::default();
    for (lease, evidence) in evidence::of_leases(history) {
        counters.leases += 1;
        let check =
            LeaseCheck { lease, evidence: &evidence, grants: Begun::of(&evidence.grants), bounds };
        check.check_not_early(&mut counters)?;
        check.check_not_renewed(&mut counters)?;
        check.check_not_overdue(history, &mut counters)?;
        check.check_no_key_left(&mut counters)?;
    }
    removal::check(history, &mut counters)?;
    Ok(counters)
}

/// One lease with all that the history says of it.
struct LeaseCheck<'e, 'h> {
    lease: Lease,
    evidence: &'e Evidence<'h>,
    grants: Begun<'e, 'h>,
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

    /// K3: nothing shows it dead before its time, unless it was revoked.
    fn check_not_early(&self, counters: &mut Counters) -> Result<(), Box<Fault>> {
        let acknowledged = Latest::of(&self.evidence.acknowledged);
        let revokes = Begun::of(&self.evidence.revokes);
        let check_time = |given, death| self.check_time(given, death, &revokes);
        let renewals = Begun::of(self.evidence.acknowledged.iter().filter(|given| given.renewal));
        for death in self.evidence.deaths.iter().filter(|death| !death.revoke) {
            if let Some(given) = acknowledged.before(death) {
                counters.deaths += usize::from(check_time(given, death)?);
            }
            // One that was under way came before the end, or has renewed what was dead.
            if let Some(renewal) = renewals.before_end_of(death).next()
                && !renewal.ended_before(death)
                && !self.grants.any_between(death, renewal)
            {
                check_time(renewal, death)?;
            }
        }
        // An id is granted only if it is free.
        for grant in self.evidence.acknowledged.iter().filter(|given| !given.renewal) {
            if let Some(given) = acknowledged.before(grant) {
                check_time(given, grant)?;
            }
        }
        Ok(())
    }

    /// The time that was given is over when something shows it dead. Returns false if a revoke may explain that.
    fn check_time(
        &self,
        given: &Statement<'_>,
        death: &Statement<'_>,
        revokes: &Begun<'_, '_>,
    ) -> Result<bool, Box<Fault>> {
        if revokes.any_between(given, death) {
            return Ok(false);
        }
        let earliest = self.bounds.earliest(given.invoked, given.ttl);
        if death.returned.is_some_and(|returned| returned < earliest) {
            let what = format!(
                "its TTL was {} s, so it must not expire before {} us",
                given.ttl, earliest.0
            );
            return Err(self.fault(Rule::EndedEarly, given, death, what));
        }
        Ok(true)
    }

    /// K3: it is not renewed once it is dead, unless it was granted again.
    fn check_not_renewed(&self, counters: &mut Counters) -> Result<(), Box<Fault>> {
        let deaths = Latest::of(&self.evidence.deaths);
        for renewal in self.evidence.acknowledged.iter().filter(|given| given.renewal) {
            let Some(death) = deaths.before(renewal) else { continue };
            if self.grants.any_between(death, renewal) {
                continue;
            }
            counters.renewals += 1;
            let what = "it was renewed after it had expired or been revoked".to_owned();
            return Err(self.fault(Rule::RenewedDead, death, renewal, what));
        }
        counters.renewals +=
            self.evidence.acknowledged.iter().filter(|given| given.renewal).count();
        Ok(())
    }

    /// K4: nothing shows it alive after the moment at which it must be dead.
    fn check_not_overdue(
        &self,
        history: &History,
        counters: &mut Counters,
    ) -> Result<(), Box<Fault>> {
        let restarts = Restarts::of(&self.evidence.attempts);
        let at_last = restarts.before(Micros(u64::MAX));
        counters.overdue += at_last.map_or(0, |last| self.deadlines(history, last).count());
        for sign in &self.evidence.alive {
            // A later renewal does not bring back a lease that is dead; a grant does.
            let Some(restart) = restarts.before(sign.invoked) else { continue };
            let Some(deadline) = self.deadlines(history, restart).min() else { continue };
            counters.lives += 1;
            let is_meanwhile =
                |grant: &Statement<'_>| grant.invoked >= sign.invoked && !sign.ended_before(grant);
            if sign.invoked > deadline && !self.evidence.grants.iter().any(is_meanwhile) {
                let what = format!(
                    "its TTL was {} s, it was not renewed, and the cluster was healthy, so it \
                     must expire by {} us",
                    restart.ttl, deadline.0,
                );
                return Err(self.fault(Rule::Overdue, restart.last, sign, what));
            }
        }
        Ok(())
    }

    /// When it must be dead if nobody renews it again, by each span in which the cluster was well for long enough. An
    /// attempt without an answer may restart its time at any later moment.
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

    /// K5: no read that begins after its end shows a key attached to it, and no put attaches one.
    fn check_no_key_left(&self, counters: &mut Counters) -> Result<(), Box<Fault>> {
        let deaths = Latest::of(&self.evidence.deaths);
        for read in &self.evidence.reads {
            let Some(death) = deaths.before(read) else { continue };
            if self.grants.any_between(death, read) {
                continue;
            }
            let what = "an attached key still existed after the lease had expired or been revoked"
                .to_owned();
            return Err(self.fault(Rule::KeyLeft, death, read, what));
        }
        counters.reads += self.evidence.reads.len();
        Ok(())
    }
}
