//! Tests of lease timers, and of rounds on a leader whose store lags.

use alloc::vec::Vec;

use super::promotion::LEASES_PER_STEP;
use super::rounds::{Call, Caller, Rounds};
use super::timers::{Due, Renewal, Timers};
use crate::store::{Fact, Span};
use crate::types::{Index, LeaseId, LeaseLife, Seconds, Term, Ticks};

const FIVE_MINUTES: Ticks = Ticks(30_000);
const SECOND: u64 = 100;

fn granted(id: i64, ttl: i64, remaining: Option<i64>) -> Fact {
    let remaining = remaining.map(Seconds);
    Fact::LeaseGranted(
        LeaseId(id),
        Span { since: Index(id.unsigned_abs()), ttl: Seconds(ttl), remaining },
    )
}

/// Returns the timers of a leader promoted at tick 0 with no grace period.
fn timers(facts: &[Fact]) -> Timers {
    let mut timers = Timers::new(FIVE_MINUTES);
    facts.iter().for_each(|fact| timers.on_applied(fact, Ticks(0)));
    timers.promote(Term(2), Ticks(0), Ticks(0));
    timers
}

/// Runs the checks due in `from..=to` and returns the non-empty results.
fn checks(timers: &mut Timers, from: u64, to: u64) -> Vec<(u64, Due)> {
    let mut found = Vec::new();
    for now in from..=to {
        timers.continue_promotion(LEASES_PER_STEP);
        if timers.is_check_due(Ticks(now)) {
            found.push((now, timers.check(Ticks(now))));
        }
    }
    found.retain(|(_, due)| *due != Due::default());
    found
}

#[test]
fn expiry_is_detected_within_half_a_second_and_never_early() {
    for ttl in 1..20 {
        let mut timers = timers(&[granted(7, ttl, None)]);
        let found = checks(&mut timers, 0, 30 * SECOND);
        let deadline = ttl.unsigned_abs() * SECOND;
        assert!((deadline + 1..=deadline + 50).contains(&found[0].0), "{ttl}: {found:?}");
        assert_eq!(found[0].1.expired, [LeaseId(7)]);
        assert_eq!(found.len(), 1, "an expiry is reported once: {found:?}");
    }
}

/// Two rounds can contain one ID if it is reused and expires again while the first is pending.
#[test]
fn revocation_is_proposed_once_and_only_after_expiry() {
    let mut timers = timers(&[granted(7, 2, None)]);
    assert_eq!(checks(&mut timers, 0, 3 * SECOND).len(), 1);
    timers.on_applied(&Fact::LeaseRevoked(LeaseId(7)), Ticks(3 * SECOND));
    timers.on_applied(&granted(7, 2, None), Ticks(3 * SECOND));
    assert_eq!(timers.take_revocation(LeaseId(7)), None);
    assert_eq!(checks(&mut timers, 3 * SECOND, 6 * SECOND).len(), 1);
    assert!(timers.take_revocation(LeaseId(7)).is_some());
    assert_eq!(timers.take_revocation(LeaseId(7)), None);
}

#[test]
fn renewal_extends_the_deadline_unless_it_has_passed() {
    let mut timers = timers(&[granted(7, 2, None)]);
    let whole = LeaseLife { granted: Seconds(2), left: Seconds(2) };
    assert_eq!(timers.renew(LeaseId(7), Ticks(200)), Renewal::Renewed(whole));
    assert_eq!(checks(&mut timers, 200, 400), []);
    assert_eq!(timers.life(LeaseId(7), Ticks(250)).unwrap().left, Seconds(1));
    assert_eq!(timers.renew(LeaseId(7), Ticks(401)), Renewal::Expired);
    assert_eq!(timers.renew(LeaseId(8), Ticks(401)), Renewal::NotFound);
    timers.on_applied(&Fact::LeaseRevoked(LeaseId(7)), Ticks(402));
    assert_eq!(timers.renew(LeaseId(7), Ticks(402)), Renewal::NotFound);
}

#[test]
fn new_leader_uses_the_remaining_ttl_plus_an_election_timeout() {
    let mut timers = Timers::new(FIVE_MINUTES);
    timers.on_applied(&granted(7, 600, Some(20)), Ticks(0));
    timers.on_applied(&granted(8, 30, None), Ticks(0));
    timers.promote(Term(2), Ticks(1000), Ticks(100));
    let found = checks(&mut timers, 1000, 1000 + 33 * SECOND);
    let expired =
        |id: i64| found.iter().find(|(_, due)| due.expired.contains(&LeaseId(id))).unwrap().0;
    assert_eq!((expired(7), expired(8)), (1050 + 21 * SECOND, 1050 + 31 * SECOND));
}

#[test]
fn renewal_undoes_spreading_but_keeps_the_grace_period() {
    let mut timers = Timers::new(FIVE_MINUTES);
    (1..=8000).for_each(|id| timers.on_applied(&granted(id, 2, None), Ticks(0)));
    timers.promote(Term(2), Ticks(0), Ticks(SECOND));
    timers.continue_promotion(8000);
    assert!(matches!(timers.renew(LeaseId(8000), Ticks(1)), Renewal::Renewed(_)));
    let found = checks(&mut timers, 0, 20 * SECOND);
    let expired =
        |id: i64| found.iter().find(|(_, due)| due.expired.contains(&LeaseId(id))).unwrap().0;
    assert_eq!((expired(8000), expired(7999)), (3 * SECOND + 50, 13 * SECOND));
}

/// A checkpointed lease is renewed only after the reset is applied.
#[test]
fn renewal_waits_for_checkpoints_and_resets_in_flight() {
    let mut timers = timers(&[granted(7, 1000, None)]);
    let due = checks(&mut timers, 0, FIVE_MINUTES.0);
    assert_eq!(due[0].1.checkpoints[0].remaining, Some(700));
    let Renewal::Checkpointed(Some(reset)) = timers.renew(LeaseId(7), Ticks(30_001)) else {
        panic!("a checkpoint is in flight")
    };
    assert_eq!((reset.id, reset.since, reset.remaining), (7, 7, None));
    let now = Ticks(30_002);
    assert_eq!(
        timers.renew(LeaseId(7), now),
        Renewal::Checkpointed(None),
        "the reset is already in flight"
    );
    timers.on_applied(&Fact::LeaseRemaining(LeaseId(7), Some(Seconds(700))), now);
    assert_eq!(timers.renew(LeaseId(7), now), Renewal::Checkpointed(None), "the reset is pending");
    timers.on_applied(&Fact::LeaseRemaining(LeaseId(7), None), now);
    assert!(matches!(timers.renew(LeaseId(7), now), Renewal::Renewed(_)));
}

/// Checkpoints resume even if the renewal that caused the reset was abandoned.
#[test]
fn checkpoints_resume_one_interval_after_a_reset() {
    let mut timers = timers(&[granted(7, 2000, Some(1900))]);
    assert!(matches!(timers.renew(LeaseId(7), Ticks(29_999)), Renewal::Checkpointed(Some(_))));
    assert_eq!(checks(&mut timers, 29_999, 70_000), []);
    timers.on_applied(&Fact::LeaseRemaining(LeaseId(7), None), Ticks(70_000));
    let due = checks(&mut timers, 70_001, 100_049);
    assert_eq!(due.len(), 1);
    assert!(due[0].0 >= 100_000, "{due:?}");
}

#[test]
fn checkpoints_repeat_with_the_remaining_ttl_rounded_up() {
    let mut timers = timers(&[granted(7, 1000, None), granted(8, 300, None)]);
    let found = checks(&mut timers, 0, 2000 * SECOND);
    let recorded: Vec<(u64, i64, Option<i64>)> = found
        .iter()
        .flat_map(|(now, due)| {
            due.checkpoints.iter().map(|recorded| (*now, recorded.id, recorded.remaining))
        })
        .collect();
    let expected = [(30_000, 7, Some(700)), (60_000, 7, Some(400)), (90_000, 7, Some(100))];
    assert_eq!(recorded, expected);
}

/// Spreading never expires a lease early (LE-7).
#[test]
fn simultaneous_expiries_are_spread_out() {
    let facts: Vec<Fact> = (1..=10_000).map(|id| granted(id, 60, None)).collect();
    let mut timers = timers(&facts);
    let found = checks(&mut timers, 0, 100 * SECOND);
    assert!(found[0].0 >= 60 * SECOND, "{}", found[0].0);
    for (now, due) in &found {
        assert!(due.expired.len() <= 500 && *now < 75 * SECOND, "{now}: {}", due.expired.len());
    }
    assert_eq!(found.iter().map(|(_, due)| due.expired.len()).sum::<usize>(), 10_000);
}

#[test]
fn a_promotion_step_starts_a_bounded_number_of_timers_in_order_of_expiry() {
    let facts: Vec<Fact> = (1..=5).map(|id| granted(id, 10 - id, None)).collect();
    let mut timers = timers(&facts);
    for expected in [&[][..], &[5, 4], &[3, 2], &[1], &[]] {
        let expired = timers.check(Ticks(60 * SECOND)).expired;
        assert_eq!(expired.iter().map(|id| id.0).collect::<Vec<_>>(), expected);
        timers.continue_promotion(2);
    }
}

#[test]
fn deadlines_and_checkpoints_do_not_depend_on_the_step_size() {
    let facts: Vec<Fact> = (1..=5000).map(|id| granted(id, 2 + id % 3 * 200, None)).collect();
    let (mut stepwise, mut at_once) = (timers(&facts), timers(&facts));
    at_once.continue_promotion(usize::MAX);
    let found = checks(&mut stepwise, 0, 500 * SECOND);
    assert_eq!(found.iter().map(|(_, due)| due.expired.len()).sum::<usize>(), 5000);
    assert_eq!(found, checks(&mut at_once, 0, 500 * SECOND));
}

#[test]
fn a_lease_can_be_used_before_the_promotion_reaches_it() {
    let mut facts: Vec<Fact> = (1..=4).map(|id| granted(id, 10, None)).collect();
    facts.push(granted(5, 10, Some(5)));
    let (mut timers, now) = (timers(&facts), Ticks(2 * SECOND));
    assert!(matches!(timers.renew(LeaseId(1), now), Renewal::Renewed(_)));
    assert_eq!(timers.life(LeaseId(2), now).unwrap().left, Seconds(8));
    timers.on_applied(&Fact::LeaseRevoked(LeaseId(3)), now);
    timers.on_applied(&Fact::LeaseRevoked(LeaseId(4)), now);
    timers.on_applied(&granted(4, 20, None), now);
    assert!(timers.needs_entry(LeaseId(5), now));
    let expiries: Vec<(u64, i64)> = checks(&mut timers, now.0, 30 * SECOND)
        .iter()
        .flat_map(|(now, due)| due.expired.iter().map(move |id| (now / SECOND, id.0)))
        .collect();
    assert_eq!(expiries, [(5, 5), (10, 2), (12, 1), (22, 4)]);
}

/// Sends one call per tick for a minute to a leader whose store lags by `seconds`. Returns the
/// final queue length, and the tick at which an initially expired lease can be revoked.
fn lagging(seconds: u64) -> (usize, Option<u64>) {
    let (mut rounds, timeout, mut end) = (Rounds::default(), Ticks(7 * SECOND), None);
    rounds.expired([LeaseId(9)].into());
    for tick in 1..=60 * SECOND {
        let now = Ticks(tick);
        rounds.drop_timed_out(now, timeout);
        for batch in rounds.take_ready(Index(tick.saturating_sub(seconds * SECOND))) {
            end = end.or(batch.expired.contains(&LeaseId(9)).then_some(tick));
            rounds.retry(batch.calls, now, timeout);
        }
        rounds.call(Call::new(Caller::Local(tick), LeaseId(7), true, now));
        let round = rounds.start(now).unwrap();
        rounds.confirmed(round, Index(tick));
    }
    (rounds.pending_count(), end)
}

#[test]
fn calls_time_out_and_leases_expire_while_the_store_lags() {
    assert_eq!(lagging(3), (900, Some(301)));
    assert_eq!(lagging(20), (701, Some(2001)));
}

#[test]
fn calls_time_out_while_a_round_is_unconfirmed() {
    let (mut rounds, timeout) = (Rounds::default(), Ticks(7 * SECOND));
    for now in (0..60 * SECOND).map(Ticks) {
        rounds.drop_timed_out(now, timeout);
        rounds.call(Call::new(Caller::Local(now.0), LeaseId(7), true, now));
        rounds.start(now);
        assert!(
            rounds.pending_count() as u64 <= 2 * timeout.0 + 2,
            "{} at {now:?}",
            rounds.pending_count()
        );
    }
}

#[test]
fn the_confirmation_of_an_earlier_round_releases_no_call() {
    let mut rounds = Rounds::default();
    rounds.call(Call::new(Caller::Local(1), LeaseId(7), true, Ticks(0)));
    let round = rounds.start(Ticks(0)).unwrap();
    rounds.confirmed(round - 1, Index(1));
    assert!(!rounds.has_ready(Index(1)));
    rounds.confirmed(round, Index(1));
    assert!(rounds.has_ready(Index(1)));
}

#[test]
fn a_repeated_grant_or_revocation_leaves_no_stale_timer() {
    let revoked = Fact::LeaseRevoked(LeaseId(8));
    let facts = [granted(7, 5, None), granted(7, 9, None), granted(8, 3, None)];
    let mut timers = timers(&[&facts[..], &[revoked, revoked]].concat());
    let found = checks(&mut timers, 0, 30 * SECOND);
    let expiries = found.iter().map(|(now, due)| (now / SECOND, &due.expired[..]));
    assert_eq!(Vec::from_iter(expiries), [(9, &[LeaseId(7)][..])]);
}
