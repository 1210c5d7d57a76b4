//! How long a peer that refuses snapshots waits for the next one, and where one is probed that may need none.

use alloc::vec::Vec;

use super::{Feed, LONGEST_PAUSE, Progress, Window};
use crate::raft::Bounds;
use crate::raft::outgoing::OutgoingSnapshot;
use crate::snap::OutgoingId;
use crate::types::{Index, Ticks};

const ELECTION: Ticks = Ticks(10);

/// A snapshot begins and is refused. Returns how many ticks pass until another may begin.
fn refuse(peer: &mut Progress, n: u64) -> u64 {
    peer.begin_snapshot(OutgoingSnapshot::new(
        OutgoingId(n),
        Index(100),
        Ticks(10),
        Bounds::REAL,
        None,
    ));
    peer.snapshot_refused(ELECTION);
    let mut ticks = 0;
    while peer.is_paused() {
        peer.tick(Ticks(5), Ticks(5), false);
        ticks += 1;
    }
    ticks
}

const WINDOW: Window = Window { bytes: 8 << 20, appends: 256 };

#[test]
fn the_pause_doubles_up_to_its_longest() {
    let mut peer = Progress::new(Index(1), WINDOW);
    let pauses: Vec<u64> = (0..80).map(|n| refuse(&mut peer, n)).collect();
    assert_eq!(pauses[..6], [10, 20, 40, 80, 160, 320]);
    assert!(pauses[6..].iter().all(|pause| *pause == LONGEST_PAUSE * ELECTION.0), "{pauses:?}");
}

#[test]
fn a_peer_that_accepted_something_begins_with_the_shortest_pause() {
    let mut peer = Progress::new(Index(1), WINDOW);
    assert_eq!([refuse(&mut peer, 1), refuse(&mut peer, 2)], [10, 20]);
    peer.accepted(Index(100), Index(100));
    assert_eq!(refuse(&mut peer, 3), 10);
}

/// A peer that holds entry 2, and has not answered for the entries up to 6.
fn silent() -> Progress {
    let mut peer = Progress::new(Index(1), WINDOW);
    peer.accepted(Index(2), Index(0));
    peer.sent(Index(4), 100);
    peer.fall_silent();
    peer.sent(Index(6), 100);
    peer
}

#[test]
fn a_peer_is_probed_at_the_base_until_that_has_passed_what_it_was_offered() {
    let mut peer = silent();
    let next_at = |base| {
        peer.skip_to(Index(base));
        let next = peer.next.0;
        peer.sent(Index(base + 10), 100);
        next
    };
    assert_eq!([3, 6, 7].map(next_at), [4, 7, 7]);
}

#[test]
fn a_late_acceptance_does_not_end_the_probes_at_the_base() {
    let mut peer = silent();
    peer.skip_to(Index(6));
    peer.accepted(Index(4), Index(6));
    assert_eq!((peer.feed(), peer.next), (&Feed::Probe { waiting: false }, Index(7)));
}
