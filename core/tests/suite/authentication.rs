//! The queue of authentication requests.

use quorate_core::limits::{Attempt, AuthQueue, AuthQueueFull, Guess, Source};
use quorate_core::types::Ticks;
use quorate_testkit::authentication::{A, arrive, unique_guess, world};

const B: Source = Source(2);

#[test]
fn sources_take_turns_and_have_one_check_each() {
    let mut queue = AuthQueue::new(2);
    arrive(&mut queue, &[(1, A, "ann"), (2, A, "bob"), (3, A, "eve"), (4, B, "ann")]);
    assert_eq!(queue.begin(), Some(Attempt(1)));
    assert_eq!(queue.begin(), Some(Attempt(4)), "B, though A came first three times");
    assert_eq!(queue.begin(), None);
    queue.finish(Attempt(4), true);
    assert_eq!(queue.begin(), None, "A has one already");
    queue.finish(Attempt(1), true);
    assert_eq!(queue.begin(), Some(Attempt(2)));
}

#[test]
fn backoff_grows_and_affects_only_the_failing_source_and_user() {
    let mut queue = AuthQueue::new(2);
    for (attempt, pause) in [(1, 10), (2, 20), (3, 40), (4, 80), (5, 100), (6, 100)] {
        arrive(&mut queue, &[(attempt, A, "root")]);
        assert_eq!(queue.begin(), Some(Attempt(attempt)));
        queue.finish(Attempt(attempt), false);
        let others = [(200 + attempt, B, "root"), (100 + attempt, A, "ann")];
        arrive(&mut queue, &[(50 + attempt, A, "root"), others[0], others[1]]);
        for (other, ..) in others {
            assert_eq!(queue.begin(), Some(Attempt(other)), "it does not wait for the guesser");
            queue.finish(Attempt(other), true);
        }
        assert_eq!((queue.begin(), queue.next_wakeup()), (None, Some(Ticks(pause))));
        queue.tick(Ticks(pause));
        assert_eq!(queue.begin(), Some(Attempt(50 + attempt)));
        queue.skip(Attempt(50 + attempt));
    }
    arrive(&mut queue, &[(9, A, "root")]);
    assert_eq!(queue.begin(), Some(Attempt(9)));
    queue.finish(Attempt(9), true);
    arrive(&mut queue, &[(10, A, "root")]);
    assert_eq!(queue.begin(), Some(Attempt(10)), "the right password ends the pauses");
}

#[test]
fn the_queue_is_bounded_and_cancellation_frees_a_slot() {
    let mut queue = AuthQueue::new(1);
    let attempts: Vec<_> = (1..=1024).map(|attempt| (attempt, A, "root")).collect();
    arrive(&mut queue, &attempts);
    assert_eq!(queue.arrive(Attempt(1025), A, "ann", unique_guess(1025)), Err(AuthQueueFull));
    queue.leave(Attempt(1));
    assert_eq!(queue.arrive(Attempt(1026), A, "ann", unique_guess(1026)), Ok(()));
    let accepted = (2000..2100).filter(|attempt| {
        queue.arrive(Attempt(*attempt), B, "ann", unique_guess(*attempt)).is_ok()
    });
    assert_eq!(accepted.count(), 64, "a burst leaves the other sources their slots");
    assert_eq!(queue.begin(), Some(Attempt(2)));
    queue.leave(Attempt(2));
    assert_eq!(queue.begin(), None, "its check is still running");
}

/// For example, a fleet behind one proxy after its password was changed.
#[test]
fn a_failing_user_leaves_slots_for_others() {
    let mut queue = AuthQueue::new(1);
    arrive(&mut queue, &[(0, A, "ann")]);
    assert_eq!(queue.begin(), Some(Attempt(0)));
    queue.finish(Attempt(0), false);
    let accepted = (1..100).filter(|attempt| {
        queue.arrive(Attempt(*attempt), A, "ann", unique_guess(*attempt)).is_ok()
    });
    assert_eq!(accepted.count(), 32);
    arrive(&mut queue, &[(100, A, "root")]);
    assert_eq!(queue.begin(), Some(Attempt(100)));
    queue.finish(Attempt(100), false);
    assert_eq!(queue.arrive(Attempt(101), A, "root", unique_guess(101)), Ok(()), "after a typo");
}

/// Exceeding the limit evicts only the oldest failure.
#[test]
fn the_failure_table_is_bounded() {
    const MAX_FAILURES: u64 = 8192;
    let mut queue = AuthQueue::new(1);
    for attempt in 0..=MAX_FAILURES {
        arrive(&mut queue, &[(attempt, Source(attempt), "root")]);
        assert_eq!(queue.begin(), Some(Attempt(attempt)));
        queue.finish(Attempt(attempt), false);
    }
    arrive(
        &mut queue,
        &[(MAX_FAILURES + 1, Source(0), "root"), (MAX_FAILURES + 2, Source(1), "root")],
    );
    assert_eq!(queue.begin(), Some(Attempt(MAX_FAILURES + 1)), "its failure is forgotten");
    queue.finish(Attempt(MAX_FAILURES + 1), true);
    assert_eq!(queue.begin(), None);
}

#[test]
fn scheduling_is_fair_for_random_arrivals() {
    (0..200).for_each(world);
}

/// Checks every attempt that is due. Only password 0 is right.
fn check_all(queue: &mut AuthQueue, passwords: &[u8]) -> Vec<u64> {
    let check = || {
        let attempt = queue.begin()?;
        queue.finish(attempt, passwords[attempt.0 as usize] == 0);
        Some(attempt.0)
    };
    std::iter::from_fn(check).collect()
}

#[test]
fn a_repeated_wrong_password_is_delayed_but_takes_no_turn() {
    let (mut queue, passwords) = (AuthQueue::new(1), [1, 1, 1, 0, 1, 1, 1, 0]);
    let mut attempts = 0..;
    let mut arrive = |queue: &mut AuthQueue, count| {
        for n in attempts.by_ref().take(count) {
            queue.arrive(Attempt(n), A, "ann", Guess([passwords[n as usize]; 16])).unwrap();
        }
    };
    arrive(&mut queue, 4);
    assert_eq!(check_all(&mut queue, &passwords), [0]);
    assert_eq!(queue.take_repeats(), [(Attempt(1), Ticks(10)), (Attempt(2), Ticks(20))]);
    queue.tick(Ticks(10));
    assert_eq!(check_all(&mut queue, &passwords), [3]);
    // The success has not made the old password unknown.
    arrive(&mut queue, 4);
    let delays: Vec<u64> = queue.take_repeats().iter().map(|(_, delay)| delay.0).collect();
    assert_eq!((delays, check_all(&mut queue, &passwords)), (vec![40, 80, 100], vec![7]));
}

#[test]
fn distinct_guesses_keep_their_backoff_and_only_the_latest_are_remembered() {
    let (mut queue, passwords): (_, Vec<u8>) = (AuthQueue::new(1), (1..=12).collect());
    for (n, password) in (0..).zip(&passwords) {
        queue.arrive(Attempt(n), A, "ann", Guess([*password; 16])).unwrap();
    }
    for (n, pause) in (0..).zip([10, 20, 40, 80].into_iter().chain([100; 8])) {
        assert_eq!(check_all(&mut queue, &passwords), [n]);
        queue.tick(Ticks(pause - 1));
        assert_eq!(queue.begin(), None);
        queue.tick(Ticks(1));
    }
    for (source, user, password, is_repeat) in
        [(A, "ann", 5, true), (A, "ann", 4, false), (B, "ann", 5, false), (A, "bob", 5, false)]
    {
        queue.arrive(Attempt(99), source, user, Guess([password; 16])).unwrap();
        assert_eq!(queue.take_repeats().len(), usize::from(is_repeat), "{user} {password}");
        queue.leave(Attempt(99));
    }
}

#[test]
fn a_wrong_password_is_forgotten_ten_minutes_after_its_last_use() {
    let mut queue = AuthQueue::new(1);
    let mut is_repeat_after = |millis| {
        queue.tick(Ticks::from_millis(millis));
        queue.arrive(Attempt(0), A, "ann", Guess([1; 16])).unwrap();
        check_all(&mut queue, &[1]);
        !queue.take_repeats().is_empty()
    };
    assert_eq!(
        [0, 590_000, 590_000, 600_000].map(&mut is_repeat_after),
        [false, true, true, false]
    );
}

#[test]
fn a_full_history_of_failures_forgets_those_that_have_expired() {
    let mut queue = AuthQueue::new(1);
    let fail = |queue: &mut AuthQueue, attempt, source| {
        arrive(queue, &[(attempt, source, "root")]);
        assert_eq!(queue.begin(), Some(Attempt(attempt)));
        queue.finish(Attempt(attempt), false);
    };
    (1..=8192).for_each(|n| fail(&mut queue, n, Source(n)));
    queue.tick(Ticks::from_millis(700_000));
    fail(&mut queue, 9000, B);
    arrive(&mut queue, &[(9001, B, "root")]);
    assert_eq!(queue.next_wakeup(), Some(Ticks(10)), "the pause after a first failure");
}
