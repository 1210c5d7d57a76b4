//! Shows that each planted lease bug has its documented effect. Store bugs are tested directly, and
//! consensus bugs with a trace that diverges.

use crate::script;
use quorate_core::api::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest, PutRequest};
use quorate_core::api::wire::command::Action;
use quorate_core::api::wire::{LeaseCheckpoint, LeaseRemaining};
use quorate_core::store::{Loader, Store};
use quorate_core::switch;
use quorate_core::types::LeaseId;
use quorate_testkit::store::harness::{Disk, Node, load_with, put};

/// Loads a member's store from its backend, optionally with a planted bug.
fn loaded(disk: &Disk) -> Store {
    load_with(Loader::new(), disk).unwrap()
}

fn node(planted: Option<&'static str>, member: u64) -> Node {
    switch::activate(planted);
    let mut store = Store::new();
    store.set_member(member); // `lease.bugs` adds this method.
    Node { store, ..Node::new() }
}

fn grant(node: &mut Node, id: i64) {
    node.run(Action::LeaseGrant(LeaseGrantRequest { id, ttl: 600 }));
}

fn put_with(node: &mut Node, key: &str, lease: i64) {
    node.run(Action::Put(PutRequest { lease, ..put(key, "") }));
}

fn revoke(node: &mut Node, id: i64) {
    node.run(Action::LeaseRevoke(LeaseRevokeRequest { id }));
}

#[test]
fn a_lost_attachment_leaves_a_key_behind() {
    let left = |planted| {
        let mut node = node(planted, 1);
        grant(&mut node, 1);
        grant(&mut node, 2);
        put_with(&mut node, "a", 1);
        put_with(&mut node, "a", 2);
        revoke(&mut node, 2);
        node.store.keys()
    };
    assert_eq!((left(None), left(Some("attachment-lost"))), (0, 1));
}

#[test]
fn forgotten_negative_leases_make_members_differ() {
    let left = |planted| {
        let mut node = node(planted, 1);
        grant(&mut node, -1);
        put_with(&mut node, "a", -1);
        node.flush();
        node.store = loaded(&node.disk);
        revoke(&mut node, -1);
        (node.store.keys(), node.store.state_hash())
    };
    let (correct, buggy) = (left(None), left(Some("negative-leases-forgotten")));
    assert_eq!((correct.0, buggy.0), (0, 1));
    assert_ne!(correct.1, buggy.1);
}

#[test]
fn unsorted_keys_make_members_differ() {
    let hash = |planted, member| {
        let mut node = node(planted, member);
        grant(&mut node, 1);
        put_with(&mut node, "a", 1);
        put_with(&mut node, "b", 1);
        revoke(&mut node, 1);
        node.store.state_hash()
    };
    assert_eq!(hash(None, 1), hash(None, 2));
    assert_ne!(hash(Some("keys-of-lease-unsorted"), 1), hash(Some("keys-of-lease-unsorted"), 2));
}

#[test]
fn a_checkpoint_that_is_not_stored_is_gone_after_a_restart() {
    let remaining = |planted| {
        let mut node = node(planted, 1);
        grant(&mut node, 1);
        let checkpoint = LeaseRemaining { id: 1, since: 1, remaining: Some(300) };
        node.run(Action::LeaseCheckpoint(LeaseCheckpoint { leases: vec![checkpoint] }));
        node.flush();
        let span = |store: &Store| store.leases().find(|(id, _)| *id == LeaseId(1)).unwrap().1;
        let before = span(&node.store).remaining;
        assert!(before.is_some());
        span(&loaded(&node.disk)).remaining == before
    };
    assert!(remaining(None));
    assert!(!remaining(Some("checkpoint-not-stored")));
}

/// Replays a trace up to the command `last`, followed by `tail`, with the bug in every member.
/// Returns the output of the final block.
fn final_output(trace: &str, last: &str, planted: Option<&'static str>, tail: &str) -> String {
    let path = format!("{}/../traces/lease/{trace}.trace", env!("CARGO_MANIFEST_DIR"));
    let text = std::fs::read_to_string(path).unwrap();
    let (before, _) = text.split_once(&format!("\n{last}\n")).unwrap();
    let text = format!("{before}\n{last}\n{tail}\n----\n");
    switch::activate(planted);
    let transcript = script::replay(&text);
    let transcript = transcript.unwrap_or_else(|(line, error)| panic!("{trace}:{line}: {error}"));
    transcript.rsplit("----\n").next().unwrap().to_owned()
}

/// The bug, the trace, its last command to replay, further commands, and the expected output
/// without and with the bug.
type Case<'a> = (&'static str, &'a str, &'a str, &'a str, &'a str, &'a str);

#[test]
fn each_planted_consensus_bug_is_detected() {
    let cases: [Case<'_>; 8] = [
        (
            "end-by-deposed-leader",
            "a_deposed_leader_ends_no_lease",
            "renew n2 7",
            "quietly stabilize\nheal\nquietly tick n2 5\nquietly deliver\nquietly deliver\n\
             quietly doze n1 500\nquietly stabilize\nleases n2",
            "n2: leases 7: 2s since 3, key",
            "n2: leases none",
        ),
        (
            "renew-without-quorum",
            "a_deposed_leader_ends_no_lease",
            "quietly stabilize",
            "quietly grant n1 8 60\nquietly stabilize\nisolate n1\nrenew n1 8",
            "n1: request n1.1.2 keep-alive",
            "n1: answer n1.1.2 ttl 60",
        ),
        (
            "ttl-in-full-at-leader-change",
            "a_checkpoint_survives_a_leader_change",
            "leases n2 n3",
            "quietly doze n3 160\nquietly stabilize\nleases n3",
            "n3: leases none",
            "n3: leases 7: 600s since 3, 300s left\nn3: leases 7: 600s since 3, 300s left",
        ),
        (
            "checkpoint-once",
            "a_checkpoint_survives_a_leader_change",
            "leases n3",
            "quietly grant n1 8 1200\nquietly stabilize\nquietly doze n1 30000\nquietly stabilize\n\
             quietly doze n1 30000\nquietly stabilize\nleases n1",
            "8: 1200s since 5, 600s left",
            "8: 1200s since 5, 900s left",
        ),
        (
            "renew-before-checkpoint-is-void",
            "a_renewal_waits_until_a_checkpoint_is_void",
            "deliver n1 HeartbeatResponse",
            "view n1",
            "n1: persist w5",
            "n1: answer n1.1.2 ttl 600",
        ),
        (
            "end-by-id-alone",
            "an_end_spares_a_lease_that_was_granted_anew",
            "stabilize",
            "leases n1",
            "n1: leases 7: 60s since 5",
            "n1: leases none",
        ),
        (
            "renew-after-end",
            "a_renewal_that_comes_too_late_waits_for_the_end",
            "deliver n1 HeartbeatResponse",
            "view n1",
            "n1: request n1.1.2 keep-alive",
            "n1: answer n1.1.2 ttl 2",
        ),
        (
            "renew-from-own-table",
            "an_unknown_lease_is_asked_for_at_the_leader",
            "renew n3 7",
            "view n3",
            "n3: request n3.1.1 keep-alive",
            "n3: answer n3.1.1 ttl 0",
        ),
    ];
    for (bug, trace, last, tail, correct, buggy) in cases {
        let found = final_output(trace, last, None, tail);
        assert!(found.contains(correct) && !found.contains(buggy), "without {bug}: {found}");
        let found = final_output(trace, last, Some(bug), tail);
        assert!(found.contains(buggy), "{bug}: {found}");
    }
}
