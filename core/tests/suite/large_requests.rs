//! Admission of large requests.

use quorate_core::limits::LargeRequestAdmission::{Enter, Refuse, Wait};
use quorate_core::limits::{LargeRequests, RECEIVING_BYTES, Ticket, UploadTimer, Uploader};
use quorate_core::random::Random;
use quorate_testkit::large_requests::world;

#[test]
fn large_requests_are_admitted_in_order_as_soon_as_they_fit() {
    (0..200).for_each(world);
}

const MB: usize = 1_000_000;
/// A waiting request polls every 20 ms.
const POLLS_PER_SECOND: u64 = 50;

fn from(host: u8, connection: u64) -> Option<Uploader> {
    Some(Uploader { connection, host: Some([10, 0, 0, host].into()) })
}

struct Upload {
    ticket: Ticket,
    connection: usize,
    size: usize,
    unsent: usize,
    /// Set once it is admitted.
    timer: Option<UploadTimer>,
}

/// One host sends more than the budget over a link of 20 Mbit/s. Its connections share the link,
/// and each sends its streams either evenly, or newest first.
#[test]
fn slow_uploads_complete_within_the_memory_limit_and_delay_no_other_client() {
    for seed in 0..12 {
        let (mut random, mut budget) = (Random::new(seed), LargeRequests::new(RECEIVING_BYTES));
        let connections = [1, 3, 90][seed as usize % 3];
        let upload = |n| {
            let (connection, size) = (n % connections, MB / 2 + random.below(MB as u64) as usize);
            let ticket = budget.arrive(from(1, connection as u64), size).unwrap();
            Upload { ticket, connection, size, unsent: size, timer: None }
        };
        let mut uploads: Vec<_> = (0..90).map(upload).collect();
        let mut received = vec![0; connections];
        for step in 0..60 * POLLS_PER_SECOND {
            for Upload { ticket, timer, connection, .. } in &mut uploads {
                match (budget.poll(ticket), timer.as_mut()) {
                    (Enter, None) => *timer = Some(UploadTimer::new(received[*connection])),
                    (Enter, Some(timer)) if step % POLLS_PER_SECOND == 0 => {
                        assert!(!budget.is_stalled(timer, received[*connection]), "seed {seed}");
                    }
                    (Enter | Wait(_), _) => {}
                    (Refuse(_), _) => panic!("seed {seed}: an upload was rejected"),
                }
            }
            let admitted: Vec<_> =
                (0..uploads.len()).filter(|n| uploads[*n].timer.is_some()).collect();
            assert!(admitted.iter().map(|n| uploads[*n].size).sum::<usize>() <= 56 << 20);
            let Some(&any) = admitted.get(step as usize % admitted.len().max(1)) else { break };
            let connection = uploads[any].connection;
            let newest = admitted.iter().rfind(|n| uploads[**n].connection == connection).unwrap();
            let sending = if seed % 2 == 0 { any } else { *newest };
            received[connection] += 50_000;
            uploads[sending].unsent = uploads[sending].unsent.saturating_sub(50_000);
            if uploads[sending].unsent == 0 {
                budget.leave(uploads.remove(sending).ticket);
            }
            // These are rare, so that the uploads must rely on their own progress.
            if step % (7 * POLLS_PER_SECOND) == 0 {
                for (host, size) in [(2, MB), (1, if connections == 1 { MB } else { 20_000 })] {
                    let mut other = budget.arrive(from(host, 1000), size).unwrap();
                    assert_eq!(budget.poll(&mut other), Enter, "seed {seed}");
                    budget.leave(other);
                }
            }
        }
        assert!(uploads.is_empty(), "seed {seed}");
    }
}

#[test]
fn keep_alives_extend_neither_an_upload_nor_the_wait_for_its_memory() {
    let (mut budget, mut timer) = (LargeRequests::new(MB), UploadTimer::new(0));
    let [_admitted, mut waiting] = [MB; 2].map(|size| budget.arrive(from(1, 1), size).unwrap());
    for second in 1..=30 {
        let rejections =
            (0..POLLS_PER_SECOND).filter(|_| matches!(budget.poll(&mut waiting), Refuse(_)));
        assert_eq!(rejections.count() > 0, second > 5);
        assert_eq!(budget.is_stalled(&mut timer, 100 * second), second == 30);
    }
}

#[test]
fn a_connection_that_fills_the_queue_yields_to_another() {
    let mut budget = LargeRequests::new(2 * MB);
    let mut own: Vec<_> = (0..2000).map_while(|_| budget.arrive(from(1, 1), MB).ok()).collect();
    assert_eq!(own.len(), 2 + 768);
    let mut other = budget.arrive(from(1, 2), MB).unwrap();
    assert!(matches!(budget.poll(&mut other), Wait(_)));
    budget.leave(own.remove(0));
    assert_eq!(budget.poll(&mut other), Enter);
    let more = (3..2000).map_while(|connection| budget.arrive(from(1, connection), MB).ok());
    assert_eq!(more.count(), 192);
}
