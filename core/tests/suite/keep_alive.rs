//! Lease keep-alive streams.

use quorate_core::router::{KeepAlives, KeptAlive};
use quorate_core::types::LeaseId;
use quorate_testkit::keep_alive::{stream, world};

/// Sends as many renewals as possible, and returns their leases.
fn send_renewals(stream: &mut KeepAlives, revision: i64) -> Vec<i64> {
    std::iter::from_fn(|| stream.next_renewal(|| revision, || usize::MAX))
        .map(|lease| lease.0)
        .collect()
}

/// Reads all available responses, as the lease and the revision at which its renewal was sent.
fn read_responses(stream: &mut KeepAlives) -> Vec<(i64, i64)> {
    let read = std::iter::from_fn(|| stream.next_response());
    read.map(|KeptAlive { lease, revision, .. }| (lease.0, revision)).collect()
}

#[test]
fn a_repeated_request_waits_for_a_later_renewal() {
    let mut stream = stream();
    for lease in [7, 8, 7, 9] {
        stream.request(LeaseId(lease));
    }
    assert_eq!(send_renewals(&mut stream, 100), [7, 8], "at most two are in flight");
    stream.request(LeaseId(8));
    stream.request(LeaseId(8));
    stream.on_renewed(LeaseId(8), None);
    assert!(!stream.has_response(), "an earlier renewal is pending");
    stream.on_renewed(LeaseId(7), None);
    assert_eq!(read_responses(&mut stream), [(7, 100), (7, 100), (8, 100)]);
    assert_eq!(send_renewals(&mut stream, 200), [9, 8], "one renewal serves both requests");
    stream.on_renewed(LeaseId(9), None);
    stream.on_renewed(LeaseId(8), None);
    assert_eq!(read_responses(&mut stream), [(9, 200), (8, 200), (8, 200)]);
    assert!(stream.is_idle());
}

#[test]
fn a_client_that_never_reads_uses_one_slot_per_lease() {
    let mut stream = stream();
    for round in 0..10_000 {
        for lease in 0..3 {
            stream.request(LeaseId(lease));
        }
        for lease in send_renewals(&mut stream, round) {
            stream.on_renewed(LeaseId(lease), None);
        }
        assert_eq!(stream.leases(), 3);
    }
    stream.request(LeaseId(3));
    assert!(!stream.has_capacity());
    let mut read = 0;
    while !stream.is_idle() {
        read += read_responses(&mut stream).len();
        for lease in send_renewals(&mut stream, 0) {
            stream.on_renewed(LeaseId(lease), None);
        }
    }
    assert_eq!((read, stream.has_capacity()), (30_001, true));
}

#[test]
fn a_stream_sends_one_renewal_at_a_time_when_the_member_is_busy() {
    let mut stream = stream();
    (0..3).for_each(|lease| stream.request(LeaseId(lease)));
    let sent = [1, 255, 256].map(|capacity| stream.next_renewal(|| 0, || capacity));
    assert_eq!(sent, [Some(LeaseId(0)), None, Some(LeaseId(1))]);
}

#[test]
fn every_request_is_served_by_a_later_renewal() {
    (0..200).for_each(world);
}
