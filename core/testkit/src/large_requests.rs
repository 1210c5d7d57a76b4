//! Admission of large requests that arrive and complete in any order, compared with a FIFO queue.

use quorate_core::limits::{LargeRequestAdmission, LargeRequests, Ticket};
use quorate_core::random::Random;
use quorate_core::types::Ticks;

const LIMIT: usize = 100;

/// Checks that the oldest requests are admitted while they fit the limit together, and that the
/// very oldest always is.
pub fn world(seed: u64) {
    let (mut random, mut receiving) = (Random::new(seed), LargeRequests::new(LIMIT));
    let mut queue: Vec<(Ticket, usize)> = Vec::new();
    for _ in 0..100 {
        let leaving = random.below(8) as usize;
        if leaving < queue.len() {
            narrate!("{:?} completes", queue[leaving].0);
            receiving.leave(queue.remove(leaving).0);
        } else {
            let bytes = [1, 25, 50, 75, LIMIT + 1][random.below(5) as usize];
            narrate!("a request of {bytes} bytes arrives; the limit is {LIMIT}");
            queue.push((receiving.arrive(None, bytes).unwrap(), bytes));
        }
        let mut total = 0;
        for (index, (ticket, bytes)) in queue.iter().enumerate() {
            total += bytes;
            let is_admitted = receiving.admission(ticket, Ticks(0)) == LargeRequestAdmission::Enter;
            expect_eq!(
                is_admitted,
                index == 0 || total <= LIMIT,
                "whether {ticket:?} is admitted from {queue:?}"
            );
        }
    }
}
