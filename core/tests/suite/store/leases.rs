//! Leases and their keys.

use std::collections::BTreeSet;

use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::api::etcdserverpb::{LeaseGrantRequest, PutRequest, RequestOp, TxnRequest};
use quorate_core::api::wire::command::Action;
use quorate_core::api::{RequestError, Response};
use quorate_core::store::{Fact, Span};
use quorate_core::types::{Index, LeaseId, LeaseLife, Seconds};
use quorate_testkit::store::harness::{Disk, Node, delete, load, put};
use quorate_testkit::store::leases::{checkpoint, end, grant, put_with, revoke, world};

#[test]
fn leases_match_the_model_across_restarts() {
    (0..120).for_each(world);
}

/// The deletes share one main revision, with sub revisions in key order (LE-6).
#[test]
fn a_revoke_deletes_its_keys_in_one_revision_in_key_order() {
    let mut node = Node::new();
    node.run(grant(-5, 10));
    for key in ["c", "a", "b"] {
        node.run(put_with(key, -5));
    }
    let applied = node.run(revoke(-5));
    let actual: Vec<(String, &[u8])> = applied
        .events
        .iter()
        .map(|written| (written.at.to_string(), written.record.key()))
        .collect();
    let expected: [(String, &[u8]); 3] =
        [("5.0".into(), b"a"), ("5.1".into(), b"b"), ("5.2".into(), b"c")];
    assert_eq!(actual, expected);
    assert_eq!(applied.facts, [Fact::LeaseRevoked(LeaseId(-5))]);
    assert!(applied.events.iter().all(|written| written.previous.is_some()));
}

/// Operations in a transaction attach and detach keys like standalone ones (TX-11).
#[test]
fn a_transaction_moves_keys_between_leases() {
    let operation = |request| RequestOp { request: Some(request) };
    let put_in = |key, lease| operation(Op::RequestPut(PutRequest { lease, ..put(key, "") }));
    let txn = |success| Action::Txn(TxnRequest { success, ..Default::default() });
    let held = |node: &Node, id| {
        let keys = node.store.keys_of(LeaseId(id)).map(|key| String::from_utf8(key.to_vec()));
        keys.map(Result::unwrap).collect::<Vec<_>>().join(" ")
    };
    let mut node = Node::new();
    node.run(grant(1, 10));
    node.run(grant(-2, 10));
    node.run(txn(vec![put_in("b", 1), put_in("a", 1), put_in("c", -2)]));
    assert_eq!((held(&node, 1), held(&node, -2)), ("a b".into(), "c".into()));
    let free = operation(Op::RequestDeleteRange(delete("c", "")));
    node.run(txn(vec![put_in("a", -2), put_in("b", 0), free]));
    assert_eq!((held(&node, 1), held(&node, -2)), (String::new(), "a".into()));
    let rejected = node.execute(txn(vec![put_in("b", 1), put_in("d", 9)]));
    assert_eq!(rejected, Err(RequestError::LeaseNotFound));
    assert_eq!((held(&node, 1), held(&node, -2)), (String::new(), "a".into()), "nothing is done");
    node.flush();
    assert_eq!(held(&Node { store: load(&node.disk).unwrap(), ..node }, -2), "a");
}

#[test]
fn revoking_a_lease_without_keys_creates_no_revision() {
    let mut node = Node::new();
    let granted = node.run(grant(5, 10));
    let span = Span { since: Index(1), ttl: Seconds(10), remaining: None };
    assert_eq!(granted.facts, [Fact::LeaseGranted(LeaseId(5), span)]);
    let Ok(Response::LeaseRevoke(done)) = node.execute(revoke(5)) else { panic!("no revoke") };
    assert_eq!((done.header.unwrap().revision, node.store.revision()), (1, 1));
}

/// An expiry or checkpoint for an earlier grant of the same ID has no effect.
#[test]
fn a_stale_entry_does_not_affect_a_regranted_lease() {
    let mut node = Node::new();
    node.run(grant(5, 10));
    node.run(revoke(5));
    node.run(grant(5, 20));
    node.run(put_with("a", 5));
    for late in [end(5, 1), checkpoint(5, 1, Some(2))] {
        let applied = node.run(late);
        assert_eq!((applied.facts, applied.rows), (vec![], vec![]));
    }
    assert_eq!(node.store.keys_of(LeaseId(5)).count(), 1);
    assert_eq!(node.run(end(5, 3)).facts, [Fact::LeaseExpired(LeaseId(5))]);
    assert_eq!(node.store.keys(), 0);
}

#[test]
fn time_to_live_reports_only_existing_leases() {
    let mut node = Node::new();
    node.run(grant(5, 10));
    node.run(put_with("a", 5));
    let life = Some(LeaseLife { granted: Seconds(10), left: Seconds(4) });
    let actual = node.store.time_to_live(LeaseId(5), life, true);
    assert_eq!((actual.id, actual.ttl, actual.granted_ttl, actual.keys.len()), (5, 4, 10, 1));
    assert!(node.store.time_to_live(LeaseId(5), life, false).keys.is_empty());
    // The leader no longer has the lease, or it was revoked locally after the leader responded.
    for (id, life) in [(5, None), (6, life)] {
        let actual = node.store.time_to_live(LeaseId(id), life, true);
        assert_eq!((actual.id, actual.ttl, actual.granted_ttl, actual.keys.len()), (id, -1, 0, 0));
    }
}

fn lease_key(id: i64) -> Vec<u8> {
    [b"l", &id.to_be_bytes()[..]].concat()
}

/// Returns a backend with one lease, one attached key, and a checkpoint.
fn table() -> Disk {
    let mut node = Node::new();
    node.run(grant(5, 10));
    node.run(put_with("a", 5));
    node.run(checkpoint(5, 1, Some(7)));
    node.flush();
    load(&node.disk).unwrap();
    node.disk
}

#[test]
fn a_key_attached_to_a_missing_lease_is_corruption() {
    let mut table = table();
    table.remove(&lease_key(5));
    let found = load(&table).unwrap_err().to_string();
    let expected = "key \"a\" is attached to lease 0000000000000005, which does not exist";
    assert!(found.contains(expected), "{found}");
}

#[test]
fn an_invalid_lease_row_is_corruption() {
    let words = |words: &[i64]| words.iter().flat_map(|word| word.to_be_bytes()).collect();
    let cases: [(i64, Vec<u8>, &str); 8] = [
        (5, words(&[1]), "is not a lease of 16 or 24 bytes"),
        (5, words(&[1, 10, 7, 7]), "is not a lease of 16 or 24 bytes"),
        (5, words(&[1, 0]), "is not a valid lease"),
        (5, words(&[1, 9_000_000_001]), "is not a valid lease"),
        (5, words(&[1, 10, 11]), "is not a valid lease"),
        (5, words(&[1, 10, 0]), "is not a valid lease"),
        (5, words(&[4, 10]), "is newer than the position"),
        (0, words(&[1, 10]), "has a malformed lease id"),
    ];
    for (id, value, message) in cases {
        let mut table = table();
        table.insert(lease_key(id), value);
        let found = load(&table).unwrap_err().to_string();
        assert!(found.contains(message), "{found}: {message}");
    }
}

#[test]
fn every_flipped_bit_of_a_lease_is_found() {
    let table = table();
    let row = table[&lease_key(5)].clone();
    for bit in 0..8 * row.len() {
        let mut corrupted = table.clone();
        corrupted.get_mut(&lease_key(5)).unwrap()[bit / 8] ^= 1 << (bit % 8);
        load(&corrupted).expect_err("a flipped bit");
    }
}

/// At startup, the store reports to consensus the same state that replaying its log would.
#[test]
fn a_loaded_store_reports_all_its_leases() {
    let mut node = Node::new();
    node.run(grant(5, 10));
    node.run(grant(-6, 20));
    node.run(grant(7, 30));
    node.run(checkpoint(5, 1, Some(7)));
    node.run(revoke(7));
    node.flush();
    let span = |since, ttl, remaining: Option<i64>| Span {
        since: Index(since),
        ttl: Seconds(ttl),
        remaining: remaining.map(Seconds),
    };
    let expected = [
        Fact::Restored,
        Fact::LeaseGranted(LeaseId(-6), span(2, 20, None)),
        Fact::LeaseGranted(LeaseId(5), span(1, 10, Some(7))),
    ];
    assert_eq!(load(&node.disk).unwrap().facts(), expected);
}

#[test]
fn ids_that_the_server_chooses_are_positive_and_differ() {
    use quorate_core::request::{MAX_TTL, Request};
    use quorate_core::types::{NodeId, RequestId};
    use quorate_testkit::single_member::propose;
    let chosen = |member, boot, n| {
        let id = RequestId { member: NodeId(member), boot, n };
        let grant = LeaseGrantRequest { id: 0, ttl: 0 };
        let request = propose(id, Action::LeaseGrant(grant)).unwrap();
        let Request::Propose(command) = request else { panic!("a grant is proposed") };
        use prost::Message as _;
        let command = quorate_core::api::wire::Command::decode(command).unwrap();
        let Some(Action::LeaseGrant(grant)) = command.action else { panic!("a grant") };
        assert_eq!(grant.ttl, 2, "raised to the floor (LE-2)");
        grant.id
    };
    let mut ids = BTreeSet::new();
    for member in 1..5 {
        for boot in 1..5 {
            ids.extend((1..500).map(|n| chosen(member, boot, n)));
        }
    }
    assert_eq!(ids.len(), 4 * 4 * 499);
    assert!(ids.iter().all(|id| *id > 0));
    let id = RequestId { member: NodeId(1), boot: 1, n: 1 };
    let longest = |ttl| {
        let grant = LeaseGrantRequest { id: 1, ttl };
        propose(id, Action::LeaseGrant(grant)).err()
    };
    assert_eq!(longest(MAX_TTL.0), None);
    assert_eq!(longest(MAX_TTL.0 + 1), Some(RequestError::LeaseTtlTooLarge));
}
