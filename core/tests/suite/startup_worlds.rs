//! The startup of one member against its reference models, and what those runs reach.

use std::collections::BTreeSet;

use quorate_testkit::startup::{admission, planner, waiting};

#[test]
fn the_planner_reaches_every_decision_and_error() {
    let reached: BTreeSet<&str> = (0..500).flat_map(planner::world).collect();
    let expected = "AlreadyAlone BackendCorrupt Bootstrapping FetchingBackend ForceLeftOver \
                    ForceWithoutData Forcing Io Joining Mismatch NoQuota RebuildingBackend \
                    Rejected RepairingWal ResumingSnapshot SearchById SearchByUrl \
                    SearchForBackend StateLost StrayFile TornTail Version";
    assert_eq!(reached, expected.split(' ').collect());
}

#[test]
fn handshakes_reach_every_deferral_and_error() {
    let reached: BTreeSet<String> = (0..500).flat_map(admission::world).collect();
    let expected =
        "ConnectedElsewhere Disputed Duplicate NotJoined PeerStale Probing Stale WrongRecipient";
    assert_eq!(reached, expected.split(' ').map(String::from).collect());
}

#[test]
fn a_member_that_is_not_ready_matches_its_model() {
    (0..200).for_each(waiting::world);
}
