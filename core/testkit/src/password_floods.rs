//! Clients that guess passwords faster than a member can check them, or from very many addresses.
//!
//! The queue must stay bounded, and keep serving a client that does not take part.

use quorate_core::limits::{Attempt, AuthQueue, Source};
use quorate_core::random::Random;
use quorate_core::types::Ticks;

use crate::authentication::unique_guess;
use crate::faults::one_in;

/// The attempts that one source may always queue, and that all may queue in a burst.
const PER_SOURCE: usize = 64;
const BURST: usize = 1024;
const MAX_SOURCES: usize = 4096;
/// The clients whose failures are remembered, and the wrong passwords of each.
const MAX_CLIENTS: u64 = 8192;
const MAX_PASSWORDS: u64 = 8;
const LONGEST_BACKOFF: Ticks = Ticks::from_millis(1000);

struct Member {
    queue: AuthQueue,
    attempts: u64,
}

/// Runs one seed.
pub(crate) fn world(seed: u64) {
    let mut random = Random::new(seed);
    flood(&mut random);
    guess_many_passwords(&mut random);
    // These take far longer than the rest.
    if one_in(&mut random, 25) {
        flood_from_many_sources();
        fail_from_many_sources();
    }
}

fn flood(random: &mut Random) {
    let mut member = Member::new();
    if one_in(random, 2) {
        narrate!("source 0 has a wrong password, and then retries without a pause");
        member.fail(0, 0);
        let queued = (0..BURST).take_while(|_| member.arrive(0)).count();
        expect_eq!(queued, PER_SOURCE / 2, "the queued attempts of a user that has failed");
    } else {
        narrate!("sources 0 and 1 send attempts without a pause");
        for (source, limit) in [(0, BURST), (1, PER_SOURCE)] {
            let queued = (0..=BURST).take_while(|_| member.arrive(source)).count();
            expect_eq!(queued, limit, "the queued attempts of source {source}");
        }
    }
    assert!(member.arrive(2), "source 2 is rejected; expected it to have its own queue");
}

fn guess_many_passwords(random: &mut Random) {
    let (mut member, count) = (Member::new(), MAX_PASSWORDS + 1 + random.below(4));
    narrate!("source 0 tries {count} wrong passwords");
    (0..count).for_each(|password| member.fail(0, password));
    let known = Vec::from_iter((0..count).filter(|password| member.is_known(0, *password)));
    expect_eq!(known, Vec::from_iter(count - MAX_PASSWORDS..count), "the remembered passwords");
}

fn flood_from_many_sources() {
    narrate!("each of many sources sends an attempt");
    let mut member = Member::new();
    let queued = (0..2 * MAX_SOURCES as u64).take_while(|source| member.arrive(*source)).count();
    expect_eq!(queued, MAX_SOURCES, "the sources that wait");
    assert!(member.arrive(0), "a source that already waits is rejected");
}

fn fail_from_many_sources() {
    narrate!("each of many sources has a wrong password");
    let mut member = Member::new();
    for source in 0..=MAX_CLIENTS {
        let attempt = member.submit(source, 0);
        expect_eq!(member.queue.begin(), attempt, "the password check that begins");
        member.queue.finish(attempt.unwrap(), false);
        member.queue.tick(Ticks(1));
    }
    let known = [0, 1, MAX_CLIENTS].map(|source| member.is_known(source, 0));
    expect_eq!(known, [false, true, true], "whether the first two and the last are remembered");
}

impl Member {
    fn new() -> Self {
        Self { queue: AuthQueue::new(1), attempts: 0 }
    }

    /// Returns the attempt, unless the queue is full.
    fn submit(&mut self, source: u64, password: u64) -> Option<Attempt> {
        self.attempts += 1;
        let attempt = Attempt(self.attempts);
        narrate!("  attempt {} arrives from source {source}", self.attempts);
        self.queue.arrive(attempt, Source(source), "ann", unique_guess(password)).ok()?;
        Some(attempt)
    }

    /// Submits a new password, and returns whether it is queued.
    fn arrive(&mut self, source: u64) -> bool {
        self.submit(source, u64::MAX - self.attempts).is_some()
    }

    fn fail(&mut self, source: u64, password: u64) {
        self.queue.tick(LONGEST_BACKOFF);
        let attempt = self.submit(source, password);
        expect_eq!(self.queue.begin(), attempt, "the password check that begins");
        self.queue.finish(attempt.unwrap(), false);
    }

    /// Whether the password is rejected without a check.
    fn is_known(&mut self, source: u64, password: u64) -> bool {
        let attempt = self.submit(source, password).unwrap();
        self.queue.leave(attempt);
        !self.queue.take_repeats().is_empty()
    }
}
