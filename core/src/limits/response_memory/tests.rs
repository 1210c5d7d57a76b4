use super::ResponseAction::{Cancel, Resume, Unpin};
use super::*;

const SECOND: Ticks = Ticks::from_millis(1000);

fn budget() -> ResponseMemory {
    ResponseMemory::new(ResponseLimits { small: 10, ..ResponseLimits::new(400) })
}

fn request(all: &mut ResponseMemory, connection: u64, bytes: usize) -> (ResponseId, bool) {
    let id = all.open(connection);
    (id, all.reserve(id, bytes))
}

fn hold(all: &mut ResponseMemory, connection: u64, bytes: usize) -> ResponseId {
    let (id, is_admitted) = request(all, connection, bytes);
    assert!(is_admitted, "{bytes} bytes for {connection}");
    id
}

fn wait(all: &mut ResponseMemory, connection: u64, bytes: usize) -> ResponseId {
    let (id, is_admitted) = request(all, connection, bytes);
    assert!(!is_admitted, "{bytes} bytes for {connection}");
    id
}

fn stall(all: &mut ResponseMemory, seconds: usize) -> Vec<(ResponseId, ResponseAction)> {
    (0..seconds).for_each(|_| all.tick(SECOND, false, |_| true));
    all.take_actions()
}

#[test]
fn a_share_applies_only_while_another_connection_waits() {
    let mut all = budget();
    let held = [100; 4].map(|bytes| hold(&mut all, 1, bytes));
    let (own, other) = (wait(&mut all, 1, 100), wait(&mut all, 2, 100));
    all.close(held[0]);
    assert_eq!(all.take_actions(), [(other, Resume)]);
    all.close(other);
    assert_eq!(all.take_actions(), [(own, Resume)]);
}

#[test]
fn a_later_large_response_does_not_pass_an_earlier_one_but_a_small_one_does() {
    let mut all = budget();
    let held = hold(&mut all, 1, 300);
    let (first, second) = (wait(&mut all, 2, 150), wait(&mut all, 3, 50));
    hold(&mut all, 2, 10);
    all.close(held);
    assert_eq!(all.take_actions(), [(first, Resume), (second, Resume)]);
}

#[test]
fn a_response_larger_than_the_capacity_is_admitted_and_may_grow() {
    for capacity in [0, 1, 400] {
        let limits = ResponseLimits { small: 10, ..ResponseLimits::new(capacity) };
        let mut all = ResponseMemory::new(limits);
        let huge = hold(&mut all, 1, 1000);
        assert!(all.reserve(huge, 5000));
        let next = wait(&mut all, 2, 20);
        all.close(huge);
        assert_eq!((all.take_actions(), all.reserved()), ([(next, Resume)].into(), 20));
    }
}

#[test]
fn a_response_that_cannot_grow_waits_without_its_memory() {
    let mut all = budget();
    let (growing, other) = (hold(&mut all, 1, 90), hold(&mut all, 2, 300));
    assert!(all.reserve(growing, 100) && !all.reserve(growing, 101));
    assert_eq!((all.reserved(), all.waiting()), (300, 1));
    all.shrink(other, 200);
    assert_eq!((all.take_actions(), all.reserved()), ([(growing, Resume)].into(), 400));
}

#[test]
fn a_stalled_response_is_canceled_only_when_another_needs_its_memory() {
    let mut all = budget();
    let held = [200, 200].map(|bytes| hold(&mut all, 1, bytes));
    assert_eq!(stall(&mut all, 9), []);
    let other = wait(&mut all, 2, 100);
    assert_eq!(stall(&mut all, 1), [(held[0], Cancel), (other, Resume)]);
    all.close(other);
    assert_eq!(stall(&mut all, 100), []);
    assert!(!all.reserve(held[0], 1), "it stays canceled");
}

#[test]
fn a_slow_client_keeps_its_response() {
    let mut all = budget();
    hold(&mut all, 1, 400);
    wait(&mut all, 2, 100);
    (1..200).for_each(|second| all.tick(SECOND, false, |_| second % 10 != 0));
    assert_eq!(all.take_actions(), []);
}

#[test]
fn unread_small_responses_block_only_their_own_connection() {
    let mut all = budget();
    let held = [10; 10].map(|bytes| hold(&mut all, 1, bytes));
    let (small, large) = (wait(&mut all, 1, 5), wait(&mut all, 1, 50));
    let others = [hold(&mut all, 2, 10), hold(&mut all, 3, 400)];
    assert_eq!(stall(&mut all, 10), [(small, Cancel), (large, Cancel)]);
    let again = wait(&mut all, 1, 5);
    others.into_iter().chain([held[0]]).for_each(|id| all.close(id));
    assert_eq!(all.take_actions(), [(again, Resume)]);
    held[1..].iter().chain(&[small, large, again]).for_each(|id| all.close(*id));
    assert_eq!((all.reserved(), all.waiting(), all.sharing, all.connections.len()), (0, 0, 0, 0));
}

#[test]
fn a_stalled_response_loses_its_pin_only_while_removal_waits() {
    let mut all = budget();
    let id = all.open(1);
    assert_eq!(stall(&mut all, 58), []);
    all.tick(SECOND, true, |_| true);
    assert_eq!(stall(&mut all, 10), []);
    all.tick(SECOND, true, |_| true);
    assert_eq!(all.take_actions(), [(id, Unpin)]);
}

#[test]
fn a_response_that_waits_for_other_clients_keeps_its_place_and_its_pin() {
    let mut all = budget();
    hold(&mut all, 1, 400);
    (0..10).for_each(|_| _ = hold(&mut all, 1, 10));
    let mut small = hold(&mut all, 2, 10);
    wait(&mut all, 2, 100);
    for _ in 0..100 {
        // Connection 2 is at its limit at every tick, but its client reads.
        all.close(small);
        small = hold(&mut all, 2, 10);
        all.tick(SECOND, true, |_| false);
    }
    assert_eq!(all.take_actions(), []);
}

#[test]
fn watch_streams_exceed_a_full_pool_by_a_quarter() {
    let mut all = budget();
    hold(&mut all, 1, 400);
    wait(&mut all, 2, 100);
    let streams = [3, 4, 5].map(|connection| all.open_watch(connection));
    assert_eq!(streams.map(|id| all.reserve(id, 50)), [true, true, false]);
    all.shrink(streams[0], 0);
    assert!(all.reserve(streams[0], 50));
    streams.into_iter().for_each(|id| all.close(id));
    assert_eq!((all.reserved(), all.watched), (400, 0));
}
