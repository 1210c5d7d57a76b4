//! A stream of keep-alives in the hands of a client that repeats itself.

use std::collections::{BTreeMap, VecDeque};

use quorate_core::actors::{KeepAliveLimits, KeepAlives, KeptAlive};
use quorate_core::random::Random;
use quorate_core::types::{LeaseId, LeaseLife, Seconds};

const LIMITS: KeepAliveLimits = KeepAliveLimits { asked: 2, leases: 4 };

fn stream() -> KeepAlives {
    KeepAlives::new(LIMITS, None)
}

/// Puts what can be put; returns the leases.
fn questions(stream: &mut KeepAlives, revision: i64) -> Vec<i64> {
    std::iter::from_fn(|| stream.question(|| revision, || usize::MAX))
        .map(|lease| lease.0)
        .collect()
}

/// Reads what there is: leases, and the revisions of their questions.
fn answers(stream: &mut KeepAlives) -> Vec<(i64, i64)> {
    let read = std::iter::from_fn(|| stream.answer());
    read.map(|KeptAlive { lease, revision, .. }| (lease.0, revision)).collect()
}

#[test]
fn a_repeat_waits_for_a_question_behind_it_and_every_request_is_answered() {
    let mut stream = stream();
    for lease in [7, 8, 7, 9] {
        stream.request(LeaseId(lease));
    }
    assert_eq!(questions(&mut stream, 100), [7, 8], "so many at a time");
    stream.request(LeaseId(8));
    stream.request(LeaseId(8));
    stream.answered(LeaseId(8), None);
    assert!(!stream.has_answer(), "the answer to an older question is missing");
    stream.answered(LeaseId(7), None);
    assert_eq!(answers(&mut stream), [(7, 100), (7, 100), (8, 100)]);
    assert_eq!(questions(&mut stream, 200), [9, 8], "one question for both of them");
    stream.answered(LeaseId(9), None);
    stream.answered(LeaseId(8), None);
    assert_eq!(answers(&mut stream), [(9, 200), (8, 200), (8, 200)]);
    assert!(stream.is_idle());
}

#[test]
fn a_client_that_never_reads_holds_a_place_for_each_lease_and_no_more() {
    let mut stream = stream();
    for round in 0..10_000 {
        for lease in 0..3 {
            stream.request(LeaseId(lease));
        }
        for lease in questions(&mut stream, round) {
            stream.answered(LeaseId(lease), None);
        }
        assert_eq!(stream.leases(), 3);
    }
    stream.request(LeaseId(3));
    assert!(!stream.has_room());
    let mut read = 0;
    while !stream.is_idle() {
        read += answers(&mut stream).len();
        for lease in questions(&mut stream, 0) {
            stream.answered(LeaseId(lease), None);
        }
    }
    assert_eq!((read, stream.has_room()), (30_001, true));
}

#[test]
fn a_stream_asks_one_question_at_a_time_while_the_member_has_little_room() {
    let mut stream = stream();
    (0..3).for_each(|lease| stream.request(LeaseId(lease)));
    let asked = [1, 255, 256].map(|room| stream.question(|| 0, || room));
    assert_eq!(asked, [Some(LeaseId(0)), None, Some(LeaseId(1))]);
}

/// Whatever comes in whatever order: an answer tells of a renewal behind its request.
pub fn world(seed: u64) {
    let mut random = Random::new(seed);
    let (mut stream, mut now) = (stream(), 0);
    let mut open: BTreeMap<i64, VecDeque<i64>> = BTreeMap::new();
    let mut asked: Vec<i64> = Vec::new();
    for step in 0..400 {
        now += 1;
        match random.below(4) {
            0 if step < 300 && stream.has_room() => {
                let lease = random.below(4) as i64;
                stream.request(LeaseId(lease));
                open.entry(lease).or_default().push_back(now);
            }
            1 => asked.extend(stream.question(|| now, || usize::MAX).map(|lease| lease.0)),
            2 if !asked.is_empty() => {
                let lease = asked.swap_remove(random.below(asked.len() as u64) as usize);
                let life = LeaseLife { granted: Seconds(lease), left: Seconds(1) };
                stream.answered(LeaseId(lease), Some(life));
            }
            _ => {
                let Some(KeptAlive { lease, life, revision }) = stream.answer() else {
                    continue;
                };
                assert_eq!(life.unwrap().granted.0, lease.0, "seed {seed}");
                let request = open.get_mut(&lease.0).unwrap().pop_front().unwrap();
                assert!(request < revision, "seed {seed}: S1 of lease {}", lease.0);
            }
        }
        assert!(stream.leases() <= LIMITS.leases);
    }
}

#[test]
fn random_streams_answer_each_request_by_a_later_question() {
    (0..200).for_each(world);
}
