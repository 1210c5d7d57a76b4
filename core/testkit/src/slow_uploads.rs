//! One host sends more than the budget for large requests, over a link of 20 Mbit/s.
//!
//! Its connections share the link, and each sends its streams either evenly, or newest first. Every
//! upload must complete within the memory limit, and delay no other client.

use quorate_core::limits::LargeRequestAdmission::{Enter, Refuse, Wait};
use quorate_core::limits::{LargeRequests, RECEIVING_BYTES, Ticket, UploadTimer, Uploader};
use quorate_core::random::Random;

pub const MB: usize = 1_000_000;
/// A waiting request polls every 20 ms.
pub const POLLS_PER_SECOND: u64 = 50;
const BYTES_PER_POLL: usize = 50_000;
const UPLOADS: usize = 64;
/// The shared pool and its three reserves.
const MEMORY_LIMIT: usize = 56 << 20;

struct Upload {
    ticket: Ticket,
    connection: usize,
    size: usize,
    unsent: usize,
    /// Set once it is admitted.
    timer: Option<UploadTimer>,
}

pub fn from(host: u8, connection: u64) -> Option<Uploader> {
    Some(Uploader { connection, host: Some([10, 0, 0, host].into()) })
}

/// Runs one seed.
pub fn world(seed: u64) {
    let (mut random, mut budget) = (Random::new(seed), LargeRequests::new(RECEIVING_BYTES));
    let connections = [1, 3, UPLOADS][random.below(3) as usize];
    let sends_evenly = random.below(2) == 0;
    narrate!("{UPLOADS} uploads arrive on {connections} connections");
    let upload = |n| {
        let (connection, size) = (n % connections, MB / 2 + random.below(MB as u64) as usize);
        let ticket = budget.arrive(from(1, connection as u64), size).unwrap();
        Upload { ticket, connection, size, unsent: size, timer: None }
    };
    let mut uploads: Vec<_> = (0..UPLOADS).map(upload).collect();
    let mut received = vec![0; connections];
    for step in 0..60 * POLLS_PER_SECOND {
        for upload in &mut uploads {
            upload.poll(&mut budget, received[upload.connection], step);
        }
        let admitted: Vec<_> = (0..uploads.len()).filter(|n| uploads[*n].timer.is_some()).collect();
        let memory: usize = admitted.iter().map(|n| uploads[*n].size).sum();
        assert!(memory <= MEMORY_LIMIT, "the admitted uploads have {memory} bytes");
        let Some(&any) = admitted.get(step as usize % admitted.len().max(1)) else { break };
        let connection = uploads[any].connection;
        let newest = admitted.iter().rfind(|n| uploads[**n].connection == connection).unwrap();
        let sending = if sends_evenly { any } else { *newest };
        received[connection] += BYTES_PER_POLL as u64;
        uploads[sending].unsent = uploads[sending].unsent.saturating_sub(BYTES_PER_POLL);
        if uploads[sending].unsent == 0 {
            narrate!("poll {step}: {:?} completes", uploads[sending].ticket);
            budget.leave(uploads.remove(sending).ticket);
        }
        // These are rare, so that the uploads must rely on their own progress.
        if step % (7 * POLLS_PER_SECOND) == 0 {
            admit_at_once(&mut budget, 2, MB);
            admit_at_once(&mut budget, 1, if connections == 1 { MB } else { 20_000 });
        }
    }
    expect_eq!(uploads.len(), 0, "the uploads that have not completed");
}

impl Upload {
    fn poll(&mut self, budget: &mut LargeRequests, received: u64, step: u64) {
        match (budget.poll(&mut self.ticket), &mut self.timer) {
            (Enter, None) => self.timer = Some(UploadTimer::new(received)),
            (Enter, Some(timer)) if step.is_multiple_of(POLLS_PER_SECOND) => {
                assert!(!budget.is_stalled(timer, received), "{:?} times out", self.ticket);
            }
            (Enter | Wait(_), _) => {}
            (Refuse(_), _) => panic!("{:?} is rejected, although others progress", self.ticket),
        }
    }
}

fn admit_at_once(budget: &mut LargeRequests, host: u8, size: usize) {
    narrate!("host {host} sends {size} bytes on a new connection");
    let mut ticket = budget.arrive(from(host, 1000), size).unwrap();
    expect_eq!(budget.poll(&mut ticket), Enter, "the admission of another client");
    budget.leave(ticket);
}
