//! Lease keep-alive streams.

use quorate_core::router::{KeepAlives, KeptAlive};
use quorate_core::types::LeaseId;
use quorate_testkit::keep_alive::{stream, world};

/// Sends as many renewals as possible, and returns their leases.
fn questions(stream: &mut KeepAlives, revision: i64) -> Vec<i64> {
    std::iter::from_fn(|| stream.question(|| revision, || usize::MAX))
        .map(|lease| lease.0)
        .collect()
}

/// Reads all available responses, as the lease and the revision at which its renewal was sent.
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
    assert_eq!(questions(&mut stream, 100), [7, 8], "at most two are in flight");
    stream.request(LeaseId(8));
    stream.request(LeaseId(8));
    stream.answered(LeaseId(8), None);
    assert!(!stream.has_answer(), "an earlier renewal is pending");
    stream.answered(LeaseId(7), None);
    assert_eq!(answers(&mut stream), [(7, 100), (7, 100), (8, 100)]);
    assert_eq!(questions(&mut stream, 200), [9, 8], "one renewal serves both requests");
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

#[test]
fn random_streams_answer_each_request_by_a_later_question() {
    (0..200).for_each(world);
}
