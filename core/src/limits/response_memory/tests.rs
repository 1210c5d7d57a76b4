use super::ResponseAction::{Cancel, ReleaseValue, Resume, Unpin};
use super::*;

const SECOND: Ticks = Ticks::from_millis(1000);
/// Whether the removal of compacted history is waiting for a pinned revision.
const COMPACTION_BLOCKED: bool = true;
const COMPACTION_IDLE: bool = false;

fn all_stalled(_: ResponseId) -> bool {
    true
}

/// Creates a pool of 400 bytes for responses larger than 10 bytes.
fn new_memory() -> ResponseMemory {
    ResponseMemory::new(ResponseLimits { small: 10, ..ResponseLimits::new(400) })
}

fn request(memory: &mut ResponseMemory, connection: u64, bytes: usize) -> (ResponseId, bool) {
    let id = memory.open(connection);
    (id, memory.reserve(id, bytes))
}

fn hold(memory: &mut ResponseMemory, connection: u64, bytes: usize) -> ResponseId {
    let (id, is_admitted) = request(memory, connection, bytes);
    assert!(is_admitted, "{bytes} bytes for {connection}");
    id
}

fn wait(memory: &mut ResponseMemory, connection: u64, bytes: usize) -> ResponseId {
    let (id, is_admitted) = request(memory, connection, bytes);
    assert!(!is_admitted, "{bytes} bytes for {connection}");
    id
}

fn stall(memory: &mut ResponseMemory, seconds: usize) -> Vec<(ResponseId, ResponseAction)> {
    (0..seconds).for_each(|_| memory.tick(SECOND, COMPACTION_IDLE, all_stalled));
    memory.take_actions()
}

#[test]
fn the_per_connection_limit_applies_only_while_another_connection_waits() {
    let mut memory = new_memory();
    let held = [100; 4].map(|bytes| hold(&mut memory, 1, bytes));
    let (own, other) = (wait(&mut memory, 1, 100), wait(&mut memory, 2, 100));
    memory.close(held[0]);
    assert_eq!(memory.take_actions(), [(other, Resume)]);
    memory.close(other);
    assert_eq!(memory.take_actions(), [(own, Resume)]);
}

#[test]
fn a_later_large_response_does_not_pass_an_earlier_one_but_a_small_one_does() {
    let mut memory = new_memory();
    let held = hold(&mut memory, 1, 300);
    let (first, second) = (wait(&mut memory, 2, 150), wait(&mut memory, 3, 50));
    hold(&mut memory, 2, 10);
    memory.close(held);
    assert_eq!(memory.take_actions(), [(first, Resume), (second, Resume)]);
}

#[test]
fn a_response_larger_than_the_capacity_is_admitted_and_may_grow() {
    for capacity in [0, 1, 400] {
        let limits = ResponseLimits { small: 10, ..ResponseLimits::new(capacity) };
        let mut memory = ResponseMemory::new(limits);
        let huge = hold(&mut memory, 1, 1000);
        assert!(memory.reserve(huge, 5000));
        let next = wait(&mut memory, 2, 20);
        memory.close(huge);
        assert_eq!((memory.take_actions(), memory.reserved()), ([(next, Resume)].into(), 20));
    }
}

#[test]
fn a_response_that_cannot_grow_waits_without_its_memory() {
    let mut memory = new_memory();
    let (growing, other) = (hold(&mut memory, 1, 90), hold(&mut memory, 2, 300));
    assert!(memory.reserve(growing, 100) && !memory.reserve(growing, 101));
    assert_eq!((memory.reserved(), memory.waiting()), (300, 1));
    memory.shrink(other, 200);
    assert_eq!((memory.take_actions(), memory.reserved()), ([(growing, Resume)].into(), 400));
}

#[test]
fn a_stalled_response_is_canceled_only_when_another_needs_its_memory() {
    let mut memory = new_memory();
    let held = [200, 200].map(|bytes| hold(&mut memory, 1, bytes));
    assert_eq!(stall(&mut memory, 9), []);
    let other = wait(&mut memory, 2, 100);
    assert_eq!(stall(&mut memory, 1), [(held[0], Cancel), (other, Resume)]);
    memory.close(other);
    assert_eq!(stall(&mut memory, 100), []);
    assert!(!memory.reserve(held[0], 1), "it stays canceled");
}

#[test]
fn a_slow_client_keeps_its_response() {
    let mut memory = new_memory();
    hold(&mut memory, 1, 400);
    wait(&mut memory, 2, 100);
    (1..200).for_each(|second| memory.tick(SECOND, COMPACTION_IDLE, |_| second % 10 != 0));
    assert_eq!(memory.take_actions(), []);
}

#[test]
fn a_response_keeps_waiting_while_its_connection_sends_earlier_ones() {
    let mut memory = new_memory();
    let held = [10; 10].map(|bytes| hold(&mut memory, 1, bytes));
    let waiting = wait(&mut memory, 1, 5);
    for _ in 0..10 {
        memory.note_progress(held[0]);
        assert_eq!(stall(&mut memory, 10), []);
    }
    memory.note_progress(waiting);
    assert_eq!(stall(&mut memory, 1), [(waiting, Cancel)]);
}

#[test]
fn unread_small_responses_block_only_their_own_connection() {
    let mut memory = new_memory();
    let held = [10; 10].map(|bytes| hold(&mut memory, 1, bytes));
    let (small, large) = (wait(&mut memory, 1, 5), wait(&mut memory, 1, 50));
    let others = [hold(&mut memory, 2, 10), hold(&mut memory, 3, 400)];
    assert_eq!(stall(&mut memory, 10), [(small, Cancel), (large, Cancel)]);
    let again = wait(&mut memory, 1, 5);
    others.into_iter().chain([held[0]]).for_each(|id| memory.close(id));
    assert_eq!(memory.take_actions(), [(again, Resume)]);
    held[1..].iter().chain(&[small, large, again]).for_each(|id| memory.close(*id));
    assert_eq!(
        (memory.reserved(), memory.waiting(), memory.active_connections, memory.connections.len()),
        (0, 0, 0, 0)
    );
}

#[test]
fn a_stalled_response_unpins_its_revision_only_if_it_blocks_compaction() {
    let mut memory = new_memory();
    let id = memory.open(1);
    // Compaction is first blocked at 59 s, just before the `pin_timeout` of 60 s.
    assert_eq!(stall(&mut memory, 58), []);
    memory.tick(SECOND, COMPACTION_BLOCKED, all_stalled);
    assert_eq!(stall(&mut memory, 10), []);
    memory.tick(SECOND, COMPACTION_BLOCKED, all_stalled);
    assert_eq!(memory.take_actions(), [(id, Unpin)]);
}

#[test]
fn a_response_that_waits_for_other_clients_stays_queued_and_keeps_its_revision_pinned() {
    let mut memory = new_memory();
    hold(&mut memory, 1, 400);
    (0..10).for_each(|_| _ = hold(&mut memory, 1, 10));
    let mut small = hold(&mut memory, 2, 10);
    wait(&mut memory, 2, 100);
    for _ in 0..100 {
        // Connection 2 is at its limit at every tick, but its client reads.
        memory.close(small);
        small = hold(&mut memory, 2, 10);
        memory.tick(SECOND, COMPACTION_BLOCKED, |_| false);
    }
    assert_eq!(memory.take_actions(), []);
}

#[test]
fn watch_streams_exceed_a_full_pool_by_a_quarter() {
    let mut memory = new_memory();
    hold(&mut memory, 1, 400);
    wait(&mut memory, 2, 100);
    let streams = [3, 4, 5].map(|connection| memory.open_watch(connection));
    assert_eq!(streams.map(|id| memory.reserve(id, 50)), [true, true, false]);
    memory.shrink(streams[0], 0);
    assert!(memory.reserve(streams[0], 50));
    streams.into_iter().for_each(|id| memory.close(id));
    assert_eq!((memory.reserved(), memory.watch_bytes), (400, 0));
}

#[test]
fn only_a_wait_for_other_connections_counts_as_a_delay() {
    let mut memory = new_memory();
    let held = hold(&mut memory, 1, 400);
    wait(&mut memory, 1, 100);
    stall(&mut memory, 2);
    assert_eq!(memory.longest_delay(), Ticks(0));
    wait(&mut memory, 2, 100);
    stall(&mut memory, 1);
    assert_eq!(memory.longest_delay(), SECOND);
    memory.close(held);
    stall(&mut memory, 1);
    assert_eq!(memory.longest_delay(), Ticks(0));
}

/// Starts a stream, and asks for the memory of its first value.
fn stream(memory: &mut ResponseMemory, bytes: usize, now: Duration) -> (ResponseId, bool) {
    let id = hold(memory, memory.last, 20);
    memory.start_stream(id, 0);
    memory.next_piece(id, now);
    (id, memory.borrow_values(id, bytes, now))
}

#[test]
fn a_slow_client_releases_its_value_for_a_waiting_one_and_loads_it_again_last() {
    let (mut memory, at) = (new_memory(), Duration::from_millis);
    let (slow, has_value) = stream(&mut memory, 300, at(0));
    assert!(has_value && memory.finish_piece(slow, true, at(0)));
    let (prompt, has_value) = stream(&mut memory, 300, at(10));
    assert!(!has_value);
    assert_eq!(memory.next_deadline(), Some(at(200)));
    memory.advance(at(200));
    assert_eq!(memory.take_actions(), [(slow, ReleaseValue), (prompt, Resume)]);
    assert!(memory.reserved() <= 400);

    memory.next_piece(slow, at(300));
    assert_eq!(memory.load_kind(slow), LoadKind::Repeated);
    assert!(!memory.borrow_values(slow, 300, at(300)));
    let (later, _) = stream(&mut memory, 300, at(310));
    for (finished, next) in [(prompt, later), (later, slow)] {
        memory.finish_piece(finished, false, at(320));
        assert_eq!(memory.take_actions(), [(next, Resume)]);
    }
}

#[test]
fn a_value_is_kept_while_nothing_else_needs_its_memory() {
    let mut memory = new_memory();
    let (slow, _) = stream(&mut memory, 300, Duration::ZERO);
    assert!(memory.finish_piece(slow, true, Duration::ZERO));
    memory.advance(Duration::from_secs(60));
    assert_eq!((memory.take_actions(), memory.next_deadline()), (Vec::new(), None));
}

#[test]
fn a_stream_waits_only_for_the_value_that_has_been_kept_longest() {
    let (mut memory, at) = (new_memory(), Duration::from_millis);
    for millis in [0, 100] {
        let (slow, _) = stream(&mut memory, 150, at(millis));
        assert!(memory.finish_piece(slow, true, at(millis)));
    }
    assert!(!stream(&mut memory, 150, at(110)).1);
    assert_eq!(memory.next_deadline(), Some(at(200)));
}

#[test]
fn a_response_that_is_not_a_stream_keeps_no_value() {
    let mut memory = new_memory();
    let id = hold(&mut memory, 1, 100);
    assert!(!memory.finish_piece(id, true, Duration::ZERO));
}
