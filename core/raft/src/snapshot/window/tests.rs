//! The window on links of different latency and bandwidth, with a sender that never pauses.

use bytes::Bytes;

use super::*;
use crate::{Limits, LogId};

const MAX_CHUNKS: usize = Limits::DEFAULT.max_inflight_chunks;
const TIMEOUT: u64 = 50;
const CHUNKS: u64 = 500;

/// Measurements of one transfer.
#[derive(Debug, Default)]
struct Transfer {
    ticks: u64,
    sent: u64,
    max_buffered: usize,
    /// The longest time that a heartbeat would have waited for the link.
    longest_queue: u64,
}

/// A chunk occupies the link for `send_time` and is acknowledged `latency` ticks later. The link
/// drops message number `lost`.
fn transfer(latency: u64, send_time: u64, chunk_bytes: usize, lost: Option<u64>) -> Transfer {
    let mut window = ChunkWindow::new(MAX_CHUNKS, Ticks(TIMEOUT));
    let (bytes, total) = (Bytes::from(alloc::vec![0; chunk_bytes]), CHUNKS * chunk_bytes as u64);
    let (mut run, mut acks) = (Transfer::default(), VecDeque::new());
    let (mut offset, mut written, mut busy) = (0, 0, 0);
    while offset < total || window.bytes() > 0 {
        while offset < total && window.has_capacity() {
            let (snapshot, bytes) = (LogId::default(), bytes.clone());
            window.push(Chunk { snapshot, offset, bytes, last: false, total });
            offset += chunk_bytes as u64;
        }
        while let Some(chunk) = window.next_chunk() {
            run.sent += 1;
            busy = run.ticks.max(busy) + send_time;
            if lost != Some(run.sent) {
                written = if chunk.offset == written { chunk.end() } else { written };
                acks.push_back((busy + latency, written));
            }
        }
        run.max_buffered = run.max_buffered.max(window.chunks.len());
        run.longest_queue = run.longest_queue.max(busy.saturating_sub(run.ticks));
        run.ticks += 1;
        assert!(run.ticks < 100_000, "the transfer is stuck: {window:?}");
        window.tick();
        while let Some((_, end)) = acks.pop_front_if(|(at, _)| *at <= run.ticks) {
            window.acknowledge(end);
        }
    }
    assert_eq!(written, total);
    run
}

#[test]
fn the_link_stays_busy_and_no_heartbeat_waits_for_an_election_timeout() {
    for (latency, send_time) in
        [(5, 1), (30, 1), (30, 3), (30, 10), (10, 10), (1, 20), (1, 48), (45, 4)]
    {
        let run = transfer(latency, send_time, 1, None);
        let case = (latency, send_time, &run);
        assert!(run.ticks <= CHUNKS * send_time * 3 / 2, "{case:?}");
        assert!(run.longest_queue < 2 * TIMEOUT, "{case:?}");
        assert_eq!(run.sent, CHUNKS, "{case:?}");
    }
}

#[test]
fn very_short_and_very_long_round_trips_disable_pipelining() {
    for (latency, send_time) in [(1, 0), (2, 0), (1, 70)] {
        assert_eq!(transfer(latency, send_time, 1, None).max_buffered, 1, "{latency} {send_time}");
    }
}

#[test]
fn the_window_is_bounded_in_chunks_and_in_bytes() {
    assert_eq!(transfer(30, 0, 1, None).max_buffered, MAX_CHUNKS);
    assert_eq!(transfer(30, 0, 1 << 20, None).max_buffered, MAX_WINDOW_BYTES >> 20);
}

#[test]
fn a_loss_costs_one_window_and_the_time_to_open_it_again() {
    let (lossless, lossy) = (transfer(30, 0, 1, None), transfer(30, 0, 1, Some(200)));
    assert_eq!(lossy.sent, CHUNKS + MAX_CHUNKS as u64);
    assert!(lossy.ticks <= lossless.ticks + 2 * TIMEOUT + 7 * 30, "{lossy:?} against {lossless:?}");
}
