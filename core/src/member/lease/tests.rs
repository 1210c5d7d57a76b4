//! The deadlines by themselves: which lease is due when. And the rounds of a leader whose store lags.

use alloc::vec::Vec;

use super::clocks::{Clocks, Due, Renewal};
use super::rounds::{Call, Caller, Rounds};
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

/// Clocks of a leader that began at tick 0, without grace.
fn clocks(facts: &[Fact]) -> Clocks {
    let mut clocks = Clocks::new(FIVE_MINUTES);
    facts.iter().for_each(|fact| clocks.learn(fact, Ticks(0)));
    clocks.promote(Term(2), Ticks(0), Ticks(0));
    clocks
}

/// Everything that checks every 500 ms find up to a tick.
fn checks(clocks: &mut Clocks, from: u64, to: u64) -> Vec<(u64, Due)> {
    let mut found = Vec::new();
    for now in from..=to {
        if clocks.is_check_due(Ticks(now)) {
            found.push((now, clocks.check(Ticks(now))));
        }
    }
    found.retain(|(_, due)| *due != Due::default());
    found
}

#[test]
fn a_lease_is_found_to_be_over_within_half_a_second_and_never_before() {
    for ttl in 1..20 {
        let mut clocks = clocks(&[granted(7, ttl, None)]);
        let found = checks(&mut clocks, 0, 30 * SECOND);
        let deadline = ttl.unsigned_abs() * SECOND;
        assert!((deadline + 1..=deadline + 50).contains(&found[0].0), "{ttl}: {found:?}");
        assert_eq!(found[0].1.over, [LeaseId(7)]);
        assert_eq!(found.len(), 1, "once, however long its end takes: {found:?}");
    }
}

/// Two rounds may name one id: it was granted again, and is over again, while the first one waited.
#[test]
fn the_end_of_a_lease_is_proposed_once_and_only_when_it_was_found_to_be_over() {
    let mut clocks = clocks(&[granted(7, 2, None)]);
    assert_eq!(checks(&mut clocks, 0, 3 * SECOND).len(), 1);
    clocks.learn(&Fact::LeaseRevoked(LeaseId(7)), Ticks(3 * SECOND));
    clocks.learn(&granted(7, 2, None), Ticks(3 * SECOND));
    assert_eq!(clocks.end_of(LeaseId(7)), None);
    assert_eq!(checks(&mut clocks, 3 * SECOND, 6 * SECOND).len(), 1);
    assert!(clocks.end_of(LeaseId(7)).is_some());
    assert_eq!(clocks.end_of(LeaseId(7)), None);
}

#[test]
fn a_renewal_moves_the_deadline_and_what_is_over_stays_over() {
    let mut clocks = clocks(&[granted(7, 2, None)]);
    let whole = LeaseLife { granted: Seconds(2), left: Seconds(2) };
    assert_eq!(clocks.renew(LeaseId(7), Ticks(200)), Renewal::Renewed(whole));
    assert_eq!(checks(&mut clocks, 200, 400), []);
    assert_eq!(clocks.life(LeaseId(7), Ticks(250)).unwrap().left, Seconds(1));
    assert_eq!(clocks.renew(LeaseId(7), Ticks(401)), Renewal::Over);
    assert_eq!(clocks.renew(LeaseId(8), Ticks(401)), Renewal::Gone);
    clocks.learn(&Fact::LeaseRevoked(LeaseId(7)), Ticks(402));
    assert_eq!(clocks.renew(LeaseId(7), Ticks(402)), Renewal::Gone);
}

#[test]
fn a_new_leader_counts_from_what_is_left_and_adds_an_election_timeout() {
    let mut clocks = Clocks::new(FIVE_MINUTES);
    clocks.learn(&granted(7, 600, Some(20)), Ticks(0));
    clocks.learn(&granted(8, 30, None), Ticks(0));
    clocks.promote(Term(2), Ticks(1000), Ticks(100));
    let found = checks(&mut clocks, 1000, 1000 + 33 * SECOND);
    let over = |id: i64| found.iter().find(|(_, due)| due.over.contains(&LeaseId(id))).unwrap().0;
    assert_eq!((over(7), over(8)), (1050 + 21 * SECOND, 1050 + 31 * SECOND));
}

#[test]
fn a_renewal_takes_back_what_spreading_has_added_and_leaves_the_grace() {
    let mut clocks = Clocks::new(FIVE_MINUTES);
    (1..=8000).for_each(|id| clocks.learn(&granted(id, 2, None), Ticks(0)));
    clocks.promote(Term(2), Ticks(0), Ticks(SECOND));
    assert!(matches!(clocks.renew(LeaseId(8000), Ticks(1)), Renewal::Renewed(_)));
    let found = checks(&mut clocks, 0, 20 * SECOND);
    let over = |id: i64| found.iter().find(|(_, due)| due.over.contains(&LeaseId(id))).unwrap().0;
    assert_eq!((over(8000), over(7999)), (3 * SECOND + 50, 13 * SECOND));
}

/// A lease with a checkpoint is renewed only when an entry has made that void.
#[test]
fn a_renewal_waits_for_every_entry_about_what_is_left() {
    let mut clocks = clocks(&[granted(7, 1000, None)]);
    let due = checks(&mut clocks, 0, FIVE_MINUTES.0);
    assert_eq!(due[0].1.checkpoints[0].remaining, Some(700));
    let Renewal::Unsettled(Some(void)) = clocks.renew(LeaseId(7), Ticks(30_001)) else {
        panic!("a checkpoint is under way")
    };
    assert_eq!((void.id, void.since, void.remaining), (7, 7, None));
    let now = Ticks(30_002);
    assert_eq!(clocks.renew(LeaseId(7), now), Renewal::Unsettled(None), "it is under way already");
    clocks.learn(&Fact::LeaseRemaining(LeaseId(7), Some(Seconds(700))), now);
    assert_eq!(clocks.renew(LeaseId(7), now), Renewal::Unsettled(None), "the other one is");
    clocks.learn(&Fact::LeaseRemaining(LeaseId(7), None), now);
    assert!(matches!(clocks.renew(LeaseId(7), now), Renewal::Renewed(_)));
}

/// C4, for a renewal that nobody completes.
#[test]
fn the_next_checkpoint_comes_an_interval_after_the_last_one_is_void() {
    let mut clocks = clocks(&[granted(7, 2000, Some(1900))]);
    assert!(matches!(clocks.renew(LeaseId(7), Ticks(29_999)), Renewal::Unsettled(Some(_))));
    assert_eq!(checks(&mut clocks, 29_999, 70_000), []);
    clocks.learn(&Fact::LeaseRemaining(LeaseId(7), None), Ticks(70_000));
    let due = checks(&mut clocks, 70_001, 100_049);
    assert_eq!(due.len(), 1);
    assert!(due[0].0 >= 100_000, "{due:?}");
}

#[test]
fn checkpoints_come_again_and_tell_what_is_left_rounded_up() {
    let mut clocks = clocks(&[granted(7, 1000, None), granted(8, 300, None)]);
    let found = checks(&mut clocks, 0, 2000 * SECOND);
    let told: Vec<(u64, i64, Option<i64>)> = found
        .iter()
        .flat_map(|(now, due)| due.checkpoints.iter().map(|told| (*now, told.id, told.remaining)))
        .collect();
    let expected = [(30_000, 7, Some(700)), (60_000, 7, Some(400)), (90_000, 7, Some(100))];
    assert_eq!(told, expected);
}

/// Many leases that would end in one second are spread out, and none ends early (LE-7).
#[test]
fn many_leases_that_would_end_at_once_are_spread_out() {
    let facts: Vec<Fact> = (1..=10_000).map(|id| granted(id, 60, None)).collect();
    let mut clocks = clocks(&facts);
    let found = checks(&mut clocks, 0, 100 * SECOND);
    assert!(found[0].0 >= 60 * SECOND, "{}", found[0].0);
    for (now, due) in &found {
        assert!(due.over.len() <= 500 && *now < 75 * SECOND, "{now}: {}", due.over.len());
    }
    assert_eq!(found.iter().map(|(_, due)| due.over.len()).sum::<usize>(), 10_000);
}

/// A question comes with each tick for a minute, and the store lags by so many seconds. Returns how many questions
/// wait in the end, and the tick at which a lease that was over at the beginning can end.
fn lagging(seconds: u64) -> (usize, Option<u64>) {
    let (mut rounds, timeout, mut end) = (Rounds::default(), Ticks(7 * SECOND), None);
    rounds.over([LeaseId(9)].into());
    for tick in 1..=60 * SECOND {
        let now = Ticks(tick);
        rounds.give_up(now, timeout);
        for batch in rounds.take_ready(Index(tick.saturating_sub(seconds * SECOND))) {
            end = end.or(batch.over.contains(&LeaseId(9)).then_some(tick));
            rounds.call_again(batch.calls, now, timeout);
        }
        rounds.call(Call::new(Caller::Own(tick), LeaseId(7), true, now));
        let round = rounds.ask(now).unwrap();
        rounds.confirmed(round, Index(tick));
    }
    (rounds.open(), end)
}

#[test]
fn while_the_store_lags_old_questions_go_and_leases_still_end() {
    assert_eq!(lagging(3), (900, Some(301)));
    assert_eq!(lagging(20), (701, Some(2001)));
}

#[test]
fn old_questions_go_while_a_round_is_not_confirmed() {
    let (mut rounds, timeout) = (Rounds::default(), Ticks(7 * SECOND));
    for now in (0..60 * SECOND).map(Ticks) {
        rounds.give_up(now, timeout);
        rounds.call(Call::new(Caller::Own(now.0), LeaseId(7), true, now));
        rounds.ask(now);
        assert!(rounds.open() as u64 <= 2 * timeout.0 + 2, "{} at {now:?}", rounds.open());
    }
}
