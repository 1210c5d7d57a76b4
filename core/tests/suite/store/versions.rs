//! The cluster version in the store: its transitions, its persistence, and compatibility with the
//! first release.

use quorate_core::api::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest, TxnRequest};
use quorate_core::api::wire::command::Action;
use quorate_core::api::wire::{Downgrade, Running};
use quorate_core::api::{RequestError, Response};
use quorate_core::store::{Fact, Store};
use quorate_core::version::{ClusterVersion, Release};
use quorate_testkit::store::harness::{Node, load, outcome};

const fn release(minor: u64) -> Release {
    Release { major: 3, minor }
}

fn version(minor: u64, target: Option<u64>) -> ClusterVersion {
    ClusterVersion { release: release(minor), target: target.map(release) }
}

fn running(earliest: u64, latest: u64) -> Action {
    let (earliest, latest) = (Some(release(earliest).into()), Some(release(latest).into()));
    Action::Running(Running { earliest, latest })
}

fn downgrade(target: Option<u64>) -> Action {
    Action::Downgrade(Downgrade { target: target.map(|minor| release(minor).into()) })
}

/// Whether the store has recorded a cluster version.
pub(super) fn has_version(store: &Store) -> bool {
    store.facts().iter().any(|fact| matches!(fact, Fact::Version(_)))
}

#[test]
fn a_store_without_version_entries_keeps_the_first_release_format() {
    let mut node = Node::new();
    node.put("a", "1");
    assert_eq!(node.store.version(), version(6, None));
    assert!(!has_version(&node.store));
    node.flush();
    assert!(node.disk.keys().all(|key| key[0] != b'v'));
}

#[test]
fn a_downgrade_and_its_end_survive_a_restart() {
    let mut node = Node::new();
    for (action, expected) in [
        (running(7, 7), version(7, None)),
        (downgrade(Some(6)), version(7, Some(6))),
        (running(7, 7), version(6, Some(6))),
        (running(6, 7), version(6, Some(6))),
        (running(6, 6), version(6, None)),
        (downgrade(Some(5)), version(6, Some(5))),
        (running(6, 6), version(5, Some(5))),
        (downgrade(None), version(5, None)),
        (running(6, 7), version(6, None)),
    ] {
        let effects = node.run(action.clone());
        assert!(effects.version);
        assert_eq!(effects.facts, [Fact::Version(expected)], "{action:?}");
        assert_eq!(node.store.version(), expected, "{action:?}");
        node.flush();
        let reloaded = load(&node.disk).unwrap();
        assert_eq!(reloaded.version(), expected, "{action:?}");
        assert_eq!(reloaded.full_hash(), node.store.full_hash());
        assert!(reloaded.facts().contains(&Fact::Version(expected)));
    }
    assert!(has_version(&node.store));
}

#[test]
fn a_downgrade_that_is_not_possible_changes_nothing() {
    let mut node = Node::new();
    assert_eq!(outcome(&node.run(downgrade(Some(4)))), Err(RequestError::InvalidTarget));
    assert!(!has_version(&node.store));
    match node.execute(downgrade(Some(5))).unwrap() {
        Response::Downgrade(response) => assert_eq!(response.version, "3.6"),
        other => panic!("a downgrade answered {other:?}"),
    }
    assert_eq!(outcome(&node.run(downgrade(Some(5)))), Err(RequestError::DowngradeRuns));
    let info = node.store.downgrade_info();
    assert_eq!((info.enabled, info.target_version.as_str()), (true, "3.5.0"));
}

/// Members of different releases compare this hash, so it must be stable.
#[test]
fn the_rolling_hash_of_a_history_never_changes() {
    let mut node = Node::new();
    node.put("a", "1");
    node.delete("a", "");
    node.txn(TxnRequest::default()).unwrap();
    node.compact(2).unwrap();
    assert_eq!(node.compact(1), Err(RequestError::Compacted));
    assert_eq!(node.compact(9), Err(RequestError::FutureRevision));
    for (action, error) in [
        (Action::LeaseGrant(LeaseGrantRequest { id: 7, ttl: 60 }), None),
        (Action::LeaseGrant(LeaseGrantRequest { id: 7, ttl: 60 }), Some(RequestError::LeaseExists)),
        (Action::LeaseRevoke(LeaseRevokeRequest { id: 7 }), None),
        (Action::LeaseRevoke(LeaseRevokeRequest { id: 7 }), Some(RequestError::LeaseNotFound)),
        (downgrade(Some(4)), Some(RequestError::InvalidTarget)),
        (downgrade(Some(5)), None),
        (downgrade(Some(5)), Some(RequestError::DowngradeRuns)),
    ] {
        assert_eq!(outcome(&node.run(action)).err(), error);
    }
    assert_eq!(node.store.state_hash(), 0x58fb_1d05_a438_8a7c);
}

#[test]
fn a_corrupted_version_row_is_rejected() {
    let mut node = Node::new();
    node.run(running(7, 7));
    node.flush();
    for wrong in [&b""[..], b"\x0a", b"\x0a\x02\x08\x03\x12\x00\x18\x01"] {
        node.disk.insert(b"v".to_vec(), wrong.to_vec());
        let error = load(&node.disk).unwrap_err().to_string();
        assert!(error.contains("row \"v\" is not a valid version"), "{error}");
    }
}
