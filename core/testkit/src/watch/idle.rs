//! Randomized test that the watch dispatcher (`Hub`) emits nothing before its `next_timeout()`,
//! while streams open and close and the leader comes and goes.
//!
//! In a simulated cluster, frequent inputs would hide a deadline that the hub fails to report.

use quorate_core::api::Subject;
use quorate_core::api::etcdserverpb::WatchCreateRequest;
use quorate_core::random::Random;
use quorate_core::types::{Term, Ticks};
use quorate_core::watch::{StreamId, WatchInput};

use crate::faults::one_in;
use crate::watch::harness::{Rig, SETTINGS, Stream, watch};

/// Checks that nothing becomes due before the reported deadline. Returns how many streams were
/// closed for lack of a leader.
pub fn world(seed: u64) -> usize {
    let (mut random, mut harness, mut ended) = (Random::new(seed), Rig::new(SETTINGS), 0);
    for number in 0..60 {
        match random.below(12) {
            0 => open(&mut harness, StreamId(number), &mut random),
            1 => harness.input(WatchInput::Leader { term: Term(3), known: one_in(&mut random, 3) }),
            2..6 => harness.input(WatchInput::Tick(Ticks(random.below(50)))),
            _ => sleep(&mut harness),
        }
        for stream in harness.streams.keys().copied().collect::<Vec<_>>() {
            if harness.streams[&stream].ended.is_some() {
                harness.streams.remove(&stream);
                ended += 1;
            } else {
                while harness.read(stream.0).is_some() {}
            }
        }
    }
    ended
}

fn open(harness: &mut Rig, stream: StreamId, random: &mut Random) {
    let (needs_leader, progress_notify) = (one_in(random, 2), one_in(random, 2));
    harness.streams.insert(stream, Stream::default());
    harness.input(WatchInput::Open { stream, needs_leader, subject: Subject::Anonymous });
    if harness.streams[&stream].ended.is_none() {
        harness.create(stream.0, WatchCreateRequest { progress_notify, ..watch("a", "") });
    }
}

fn sleep(harness: &mut Rig) {
    let timeout = harness.watching.hub().next_timeout();
    narrate!("the hub's next deadline: {timeout:?}");
    if let Some(idle) = timeout.map_or(Some(10_000), |Ticks(timeout)| timeout.checked_sub(1)) {
        harness.input(WatchInput::Tick(Ticks(idle)));
        let has_output = |stream: &Stream| stream.ended.is_some() || !stream.waiting.is_empty();
        assert!(
            !harness.streams.values().any(has_output),
            "output before the reported timeout of {timeout:?}"
        );
    }
    harness.input(WatchInput::Tick(Ticks(1)));
}
