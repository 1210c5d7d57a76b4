//! A window on links of different length and speed, with a sender that never pauses.

use bytes::Bytes;

use super::*;
use crate::types::LogId;

const TIMEOUT: u64 = 50;
const CHUNKS: u64 = 500;

/// How it went.
#[derive(Debug, Default)]
struct Transfer {
    ticks: u64,
    sent: u64,
    most_held: usize,
    /// Ticks that a heartbeat would have waited for the link, at most.
    longest_queue: u64,
}

/// The link is busy for `each` ticks with a chunk, whose answer comes `distance` ticks after that. It loses the
/// message with the number `lost`.
fn transfer(distance: u64, each: u64, chunk_bytes: usize, lost: Option<u64>) -> Transfer {
    let mut window = ChunkWindow::new(MAX_CHUNKS, Ticks(TIMEOUT), None);
    let (bytes, total) = (Bytes::from(alloc::vec![0; chunk_bytes]), CHUNKS * chunk_bytes as u64);
    let (mut run, mut answers) = (Transfer::default(), VecDeque::new());
    let (mut offset, mut kept, mut busy) = (0, 0, 0);
    while offset < total || window.bytes() > 0 {
        while offset < total && window.has_room() {
            let (snapshot, bytes) = (LogId::default(), bytes.clone());
            window.push(Chunk { snapshot, offset, bytes, last: false, total });
            offset += chunk_bytes as u64;
        }
        while let Some(chunk) = window.take() {
            run.sent += 1;
            busy = run.ticks.max(busy) + each;
            if lost != Some(run.sent) {
                kept = if chunk.offset == kept { chunk.end() } else { kept };
                answers.push_back((busy + distance, kept));
            }
        }
        run.most_held = run.most_held.max(window.chunks.len());
        run.longest_queue = run.longest_queue.max(busy.saturating_sub(run.ticks));
        run.ticks += 1;
        assert!(run.ticks < 100_000, "no end: {window:?}");
        window.tick();
        while let Some((_, end)) = answers.pop_front_if(|(at, _)| *at <= run.ticks) {
            window.acknowledge(end);
        }
    }
    assert_eq!(kept, total);
    run
}

#[test]
fn a_link_is_kept_busy_and_no_heartbeat_waits_for_an_election_timeout() {
    for (distance, each) in
        [(5, 1), (30, 1), (30, 3), (30, 10), (10, 10), (1, 20), (1, 48), (45, 4)]
    {
        let run = transfer(distance, each, 1, None);
        let what = (distance, each, &run);
        assert!(run.ticks <= CHUNKS * each * 3 / 2, "{what:?}");
        assert!(run.longest_queue < 2 * TIMEOUT, "{what:?}");
        assert_eq!(run.sent, CHUNKS, "{what:?}");
    }
}

#[test]
fn chunks_go_one_by_one_where_they_take_no_time_or_a_timeout() {
    for (distance, each) in [(1, 0), (2, 0), (1, 70)] {
        assert_eq!(transfer(distance, each, 1, None).most_held, 1, "{distance} {each}");
    }
}

#[test]
fn the_window_is_bounded_in_chunks_and_in_bytes() {
    assert_eq!(transfer(30, 0, 1, None).most_held, MAX_CHUNKS);
    assert_eq!(transfer(30, 0, 1 << 20, None).most_held, WINDOW_BYTES >> 20);
}

#[test]
fn a_loss_costs_one_window_and_the_time_to_open_it_again() {
    let (whole, lossy) = (transfer(30, 0, 1, None), transfer(30, 0, 1, Some(200)));
    assert_eq!(lossy.sent, CHUNKS + MAX_CHUNKS as u64);
    assert!(lossy.ticks <= whole.ticks + 2 * TIMEOUT + 7 * 30, "{lossy:?} against {whole:?}");
}
