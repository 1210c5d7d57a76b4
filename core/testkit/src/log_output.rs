//! A log output that blocks and fails at random, compared with a queue of the lines to write.

use std::collections::VecDeque;

use quorate_core::limits::{LineKind, LogBuffer};
use quorate_core::random::Random;

/// In lines, each of which has one byte.
const CAPACITY: usize = 8;

/// Runs one seed.
pub(crate) fn world(seed: u64) {
    let (mut random, mut buffer) = (Random::new(seed), LogBuffer::new(CAPACITY));
    let slowness = 2 + random.below(8);
    let mut queue = VecDeque::new();
    let (mut dropped, mut reported) = (0, 0);
    for line in 0..u8::MAX {
        let count = |kind| queue.iter().filter(|(_, other)| *other == kind).count();
        let admits_requests = count(LineKind::Request) < CAPACITY;
        expect_eq!(buffer.admits_requests(), admits_requests, "whether a request may start");
        let is_request = admits_requests && random.below(3) == 0;
        let kind = if is_request { LineKind::Request } else { LineKind::Ordinary };
        narrate!("line {line} is logged as {kind:?}");
        buffer.push(&[line], kind);
        if count(kind) < CAPACITY {
            queue.push_back((vec![line], kind));
        } else {
            dropped += 1;
        }
        while random.below(slowness) == 0
            && let Some(expected) = queue.pop_front()
        {
            let is_written = random.below(10) > 0;
            narrate!("the output {}", if is_written { "takes a line" } else { "fails" });
            expect_eq!(buffer.pop(), Some(expected), "the next line");
            reported += buffer.finish(is_written).unwrap_or(0);
            dropped += u64::from(!is_written);
        }
        expect_eq!(buffer.dropped(), dropped, "the number of dropped lines");
        expect_eq!(buffer.is_finished(buffer.last()), queue.is_empty(), "whether all are written");
    }

    narrate!("the member logs why it exits, another line follows, and the output recovers");
    buffer.push(b"fatal", LineKind::Fatal);
    buffer.push(b"later", LineKind::Request);
    queue.push_back((b"fatal".to_vec(), LineKind::Fatal));
    for expected in queue {
        assert!(!buffer.is_finished(buffer.last_before_exit()), "the member exits too early");
        expect_eq!(buffer.pop(), Some(expected), "the next line");
        reported += buffer.finish(true).unwrap_or(0);
    }
    assert!(buffer.is_finished(buffer.last_before_exit()), "the member cannot exit");
    expect_eq!(buffer.pop(), None, "the line after the fatal one");
    expect_eq!(reported, dropped, "the dropped lines that were reported");
}
