//! Randomized test of the scheduling and rate limiting of password checks.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::limits::{Attempt, AuthQueue, Guess, Source};
use quorate_core::random::Random;
use quorate_core::types::Ticks;

use crate::footprint::assert_no_leaks;

pub const A: Source = Source(1);

/// The right password of every user.
const RIGHT: u8 = 0;
/// The number of wrong passwords that clients try, and that the queue remembers for each.
const WRONG_PASSWORDS: u64 = 8;

/// Returns a password that no other attempt has.
pub fn unique_guess(attempt: u64) -> Guess {
    Guess(u128::from(attempt).to_le_bytes())
}

/// Queues attempts whose passwords all differ.
pub fn arrive(log_ins: &mut AuthQueue, attempts: &[(u64, Source, &str)]) {
    for (attempt, source, user) in attempts {
        log_ins.arrive(Attempt(*attempt), *source, user, unique_guess(*attempt)).unwrap();
    }
}

/// The model of a queued attempt.
struct Waiting {
    source: u64,
    user: u64,
    password: u8,
    /// How many checks each other source has started since this attempt became eligible.
    overtaken_by: BTreeMap<u64, u64>,
}

/// Checks that an eligible attempt starts before any other source starts two, that attempts wait
/// exactly when they must, that only known wrong passwords are rejected without a check, and that
/// no state is leaked.
pub fn world(seed: u64) {
    let mut random = Random::new(seed);
    let (sources, parallel) = (1 + random.below(5), 1 + random.below(3));
    let mut log_ins = AuthQueue::new(parallel as usize);
    narrate!("{sources} sources, at most {parallel} password checks at a time");
    let (mut now, mut last) = (0, 0);
    let mut waiting: BTreeMap<u64, Waiting> = BTreeMap::new();
    let mut running: BTreeMap<u64, (u64, u64, u8)> = BTreeMap::new();
    let mut known_wrong = BTreeSet::new();
    // Per source and user: the number of consecutive failures, and when the next check may start.
    let mut failures: BTreeMap<(u64, u64), (u32, u64)> = BTreeMap::new();
    for _ in 0..300 {
        match random.below(4) {
            0 | 1 => {
                last += 1;
                let (source, user) = (random.below(sources), random.below(3));
                let is_right = random.below(2) == 0;
                let password =
                    if is_right { RIGHT } else { 1 + random.below(WRONG_PASSWORDS) as u8 };
                narrate!(
                    "attempt {last} arrives from source {source} for user {user}, with password {password}"
                );
                if log_ins
                    .arrive(Attempt(last), Source(source), &user.to_string(), Guess([password; 16]))
                    .is_ok()
                {
                    waiting.insert(
                        last,
                        Waiting { source, user, password, overtaken_by: BTreeMap::new() },
                    );
                }
            }
            2 => {
                let ticks = random.below(30);
                narrate!("time advances to tick {}", now + ticks);
                log_ins.tick(Ticks(ticks));
                now += ticks;
            }
            _ => {
                let Some((attempt, (source, user, password))) = running.pop_first() else {
                    continue;
                };
                let key = (source, user);
                let is_correct = password == RIGHT;
                narrate!(
                    "attempt {attempt} {}",
                    if is_correct { "succeeds" } else { "has a wrong password" }
                );
                log_ins.finish(Attempt(attempt), is_correct);
                let count = failures.remove(&key).map_or(0, |(count, _)| count) + 1;
                if !is_correct {
                    known_wrong.insert((source, user, password));
                    failures.insert(key, (count, now + (10 << (count - 1).min(10)).min(100)));
                }
            }
        }
        check_repeats(&mut log_ins, &mut waiting, &known_wrong);
        let backoffs = waiting.values().filter_map(|it| failures.get(&(it.source, it.user)));
        let next = backoffs.filter(|(_, until)| *until > now).map(|(_, until)| until - now).min();
        expect_eq!(log_ins.next_wakeup(), next.map(Ticks), "the time until a backoff ends");
        loop {
            let is_busy = |source| running.values().any(|(busy, ..)| *busy == source);
            let is_due = |it: &Waiting| {
                let until = failures.get(&(it.source, it.user)).map_or(0, |(_, until)| *until);
                !is_busy(it.source) && until <= now
            };
            let due: Vec<u64> = waiting.iter().filter(|it| is_due(it.1)).map(|it| *it.0).collect();
            let begun = log_ins.begin();
            let is_free = running.len() < parallel as usize;
            expect_eq!(
                begun.is_some(),
                is_free && !due.is_empty(),
                "seed {seed}: whether a password check begins, with {due:?} due"
            );
            let Some(Attempt(attempt)) = begun else { break };
            narrate!("  the password check of attempt {attempt} starts");
            assert!(due.contains(&attempt), "seed {seed}: {attempt} had to wait");
            let Waiting { source, user, password, .. } = waiting.remove(&attempt).unwrap();
            running.insert(attempt, (source, user, password));
            for (other, it) in &mut waiting {
                if it.source != source && due.contains(other) {
                    let passed = it.overtaken_by.entry(source).or_default();
                    *passed += 1;
                    assert!(*passed < 2, "seed {seed}: two turns for {source}, none for {other}");
                }
            }
            let own = waiting.values_mut().filter(|it| it.source == source);
            own.for_each(|it| it.overtaken_by.clear());
        }
    }
    narrate!("all attempts are canceled, and each user that failed authenticates");
    waiting.into_keys().for_each(|attempt| log_ins.leave(Attempt(attempt)));
    running.into_keys().for_each(|attempt| log_ins.skip(Attempt(attempt)));
    check_end(log_ins, failures.into_keys());
}

/// Checks that the queue rejects exactly the attempts whose password has already failed for their
/// source and user. So it never rejects the right one.
fn check_repeats(
    log_ins: &mut AuthQueue,
    waiting: &mut BTreeMap<u64, Waiting>,
    known_wrong: &BTreeSet<(u64, u64, u8)>,
) {
    let is_repeat = |it: &Waiting| known_wrong.contains(&(it.source, it.user, it.password));
    let expected: Vec<u64> = waiting.iter().filter(|it| is_repeat(it.1)).map(|it| *it.0).collect();
    let mut rejected = Vec::new();
    for (Attempt(attempt), Ticks(delay)) in log_ins.take_repeats() {
        narrate!("  attempt {attempt} is rejected as a repeat, after {delay} ticks");
        assert!((10..=100).contains(&delay), "the delay of {attempt} is not a backoff");
        waiting.remove(&attempt);
        rejected.push(attempt);
    }
    expect_eq!(rejected, expected, "the attempts that are rejected without a check");
}

/// Lets every failed user authenticate and cancels one more attempt, then checks that no state is
/// leaked.
fn check_end(mut log_ins: AuthQueue, failures: impl Iterator<Item = (u64, u64)>) {
    let log_in = |log_ins: &mut AuthQueue, source, user: u64| {
        arrive(log_ins, &[(0, Source(source), &user.to_string())]);
        expect_eq!(log_ins.begin(), Some(Attempt(0)), "the first password check");
        log_ins.finish(Attempt(0), true);
    };
    log_ins.tick(Ticks(100));
    failures.chain([(0, 0)]).for_each(|(source, user)| log_in(&mut log_ins, source, user));
    arrive(&mut log_ins, &[(0, A, "ann")]);
    log_ins.leave(Attempt(0));
    log_ins.tick(Ticks::from_millis(600_000)); // Wrong passwords are remembered for that long.
    let mut new = AuthQueue::new(1);
    log_in(&mut new, 0, 0);
    assert_no_leaks(&log_ins, &new);
}
