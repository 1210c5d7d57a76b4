//! How the proxy reopens lost streams and maintains its registration.

use quorate_core::proxy::{Registration, Reopening, Step, StreamEnd};
use quorate_core::types::{LeaseId, Ticks};

#[test]
fn a_lost_stream_is_reopened_immediately_and_then_with_backoff() {
    let mut stream = Reopening::new(false);
    let pauses = [0, 5, 10, 20, 40, 80, 100, 100];
    assert_eq!(pauses.map(|_| stream.ended(StreamEnd::Lost, 3)), pauses.map(|it| Some(Ticks(it))));
    stream.worked();
    assert_eq!(stream.ended(StreamEnd::Lost, 3), Some(Ticks(0)));
    assert_eq!(stream.ended(StreamEnd::Refused, 3), None);
}

#[test]
fn a_stream_that_needs_a_leader_fails_after_trying_all_members() {
    let mut stream = Reopening::new(true);
    let ends = std::iter::from_fn(|| stream.ended(StreamEnd::Lost, 3));
    assert_eq!(ends.count(), 4, "the first one may have been on the way already");
}

#[test]
fn a_stream_that_needs_a_leader_waits_for_a_restart_and_one_election() {
    let mut stream = Reopening::new(true);
    let pauses = [0, 5, 10, 20, 40, 80, 100, 100];
    assert_eq!(pauses.map(|_| stream.disconnected().0), pauses);
    // A member that stays down does not prolong the wait.
    let attempts = std::iter::from_fn(|| {
        stream.disconnected();
        stream.ended(StreamEnd::Lost, 2)
    });
    assert_eq!(attempts.take(99).count(), 3 + 3, "three seconds, and then every member");
}

#[test]
fn a_registration_renews_its_lease_and_gets_another_one_when_that_is_gone() {
    let (lease, mut entry) = (LeaseId(7), Registration::new(Ticks(900), Ticks(10)));
    assert_eq!(entry.next(), (Step::Grant, Ticks(10)));
    entry.failed(Ticks(10));
    assert_eq!(entry.next(), (Step::Grant, Ticks(110)));
    entry.granted(lease, Ticks(110));
    assert_eq!(entry.next(), (Step::Put(lease), Ticks(110)));
    entry.worked(Ticks(120));
    assert_eq!(entry.next(), (Step::Renew(lease), Ticks(420)));
    entry.failed(Ticks(430));
    assert_eq!(entry.next(), (Step::Renew(lease), Ticks(530)), "it may still live");
    entry.failed(Ticks(1010));
    assert_eq!(entry.next(), (Step::Grant, Ticks(1110)), "it has ended");
    entry.granted(lease, Ticks(1110));
    entry.worked(Ticks(1110));
    entry.lost(Ticks(1500));
    assert_eq!(entry.next(), (Step::Grant, Ticks(1500)));
}
