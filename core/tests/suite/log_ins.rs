//! The queue of authentication requests.

use quorate_core::limits::{Attempt, Crowded, LogIns, Source};
use quorate_core::types::Ticks;
use quorate_testkit::authentication::{A, arrive, world};

const B: Source = Source(2);

#[test]
fn sources_take_turns_and_have_one_check_each() {
    let mut log_ins = LogIns::new(2);
    arrive(&mut log_ins, &[(1, A, "ann"), (2, A, "bob"), (3, A, "eve"), (4, B, "ann")]);
    assert_eq!(log_ins.begin(), Some(Attempt(1)));
    assert_eq!(log_ins.begin(), Some(Attempt(4)), "B, though A came first three times");
    assert_eq!(log_ins.begin(), None);
    log_ins.finish(Attempt(4), true);
    assert_eq!(log_ins.begin(), None, "A has one already");
    log_ins.finish(Attempt(1), true);
    assert_eq!(log_ins.begin(), Some(Attempt(2)));
}

#[test]
fn only_who_was_wrong_waits_and_ever_longer() {
    let mut log_ins = LogIns::new(2);
    for (attempt, pause) in [(1, 10), (2, 20), (3, 40), (4, 80), (5, 100), (6, 100)] {
        arrive(&mut log_ins, &[(attempt, A, "root")]);
        assert_eq!(log_ins.begin(), Some(Attempt(attempt)));
        log_ins.finish(Attempt(attempt), false);
        let others = [(200 + attempt, B, "root"), (100 + attempt, A, "ann")];
        arrive(&mut log_ins, &[(50 + attempt, A, "root"), others[0], others[1]]);
        for (other, ..) in others {
            assert_eq!(log_ins.begin(), Some(Attempt(other)), "it does not wait for the guesser");
            log_ins.finish(Attempt(other), true);
        }
        assert_eq!((log_ins.begin(), log_ins.rest()), (None, Some(Ticks(pause))));
        log_ins.tick(Ticks(pause));
        assert_eq!(log_ins.begin(), Some(Attempt(50 + attempt)));
        log_ins.skip(Attempt(50 + attempt));
    }
    arrive(&mut log_ins, &[(9, A, "root")]);
    assert_eq!(log_ins.begin(), Some(Attempt(9)));
    log_ins.finish(Attempt(9), true);
    arrive(&mut log_ins, &[(10, A, "root")]);
    assert_eq!(log_ins.begin(), Some(Attempt(10)), "the right password ends the pauses");
}

#[test]
fn what_waits_is_bounded_and_who_leaves_makes_room() {
    let mut log_ins = LogIns::new(1);
    let attempts: Vec<_> = (1..=1024).map(|attempt| (attempt, A, "root")).collect();
    arrive(&mut log_ins, &attempts);
    assert_eq!(log_ins.arrive(Attempt(1025), A, "ann"), Err(Crowded));
    log_ins.leave(Attempt(1));
    assert_eq!(log_ins.arrive(Attempt(1026), A, "ann"), Ok(()));
    let taken = (2000..2100).filter(|attempt| log_ins.arrive(Attempt(*attempt), B, "ann").is_ok());
    assert_eq!(taken.count(), 64, "a burst leaves the other sources their slots");
    assert_eq!(log_ins.begin(), Some(Attempt(2)));
    log_ins.leave(Attempt(2));
    assert_eq!(log_ins.begin(), None, "its check goes on");
}

/// For example, a fleet behind one proxy after its password was changed.
#[test]
fn who_is_wrong_again_and_again_leaves_places_for_others() {
    let mut log_ins = LogIns::new(1);
    arrive(&mut log_ins, &[(0, A, "ann")]);
    assert_eq!(log_ins.begin(), Some(Attempt(0)));
    log_ins.finish(Attempt(0), false);
    let taken = (1..100).filter(|attempt| log_ins.arrive(Attempt(*attempt), A, "ann").is_ok());
    assert_eq!(taken.count(), 32);
    arrive(&mut log_ins, &[(100, A, "root")]);
    assert_eq!(log_ins.begin(), Some(Attempt(100)));
    log_ins.finish(Attempt(100), false);
    assert_eq!(log_ins.arrive(Attempt(101), A, "root"), Ok(()), "after a typo");
}

/// Exceeding the limit evicts only the oldest failure.
#[test]
fn only_so_many_failures_are_remembered() {
    const MOST: u64 = 8192;
    let mut log_ins = LogIns::new(1);
    for attempt in 0..=MOST {
        arrive(&mut log_ins, &[(attempt, Source(attempt), "root")]);
        assert_eq!(log_ins.begin(), Some(Attempt(attempt)));
        log_ins.finish(Attempt(attempt), false);
    }
    arrive(&mut log_ins, &[(MOST + 1, Source(0), "root"), (MOST + 2, Source(1), "root")]);
    assert_eq!(log_ins.begin(), Some(Attempt(MOST + 1)), "its failure is forgotten");
    log_ins.finish(Attempt(MOST + 1), true);
    assert_eq!(log_ins.begin(), None);
}

#[test]
fn turns_are_fair_whoever_comes() {
    (0..200).for_each(world);
}
