//! Alarms and the quota: which commands an alarm blocks, and that alarms survive restarts.

use quorate_core::api::etcdserverpb::alarm_request::AlarmAction;
use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::api::etcdserverpb::{
    AlarmMember, AlarmRequest, AlarmType, CompactionRequest, LeaseGrantRequest, LeaseRevokeRequest,
    RequestOp, TxnRequest,
};
use quorate_core::api::wire::LeaseEnd;
use quorate_core::api::wire::command::Action;
use quorate_core::api::{RequestError, Response};
use quorate_core::router::{DEFAULT_QUOTA, QuotaHistory, WriteCapacity, quota};
use quorate_core::types::NodeId;
use quorate_testkit::store::harness::{Node, delete, load, outcome, put};

const NOSPACE: i32 = AlarmType::Nospace as i32;
const CORRUPT: i32 = AlarmType::Corrupt as i32;

/// Activates or deactivates an alarm, and returns the alarms in the response.
fn change(node: &mut Node, action: AlarmAction, member_id: u64, alarm: i32) -> Vec<AlarmMember> {
    let action = action.into();
    match node.execute(Action::Alarm(AlarmRequest { action, member_id, alarm })).unwrap() {
        Response::Alarm(response) => response.alarms,
        other => panic!("an alarm answered {other:?}"),
    }
}

fn txn(operation: Op) -> Action {
    let nested = TxnRequest {
        failure: vec![RequestOp { request: Some(operation) }],
        ..TxnRequest::default()
    };
    let nested = RequestOp { request: Some(Op::RequestTxn(nested)) };
    Action::Txn(TxnRequest { success: vec![nested], ..TxnRequest::default() })
}

#[test]
fn an_alarm_blocks_only_its_commands_until_disarmed() {
    let lease = |id| Action::LeaseGrant(LeaseGrantRequest { id, ttl: 9 });
    // Each command, and whether it is allowed under NOSPACE and under CORRUPT.
    let commands = [
        (Action::Put(put("a", "b")), false, false),
        (txn(Op::RequestPut(put("a", "b"))), false, false),
        (lease(8), false, false),
        (txn(Op::RequestDeleteRange(delete("a", ""))), true, false),
        (Action::DeleteRange(delete("a", "")), true, false),
        (Action::LeaseRevoke(LeaseRevokeRequest { id: 1 }), true, false),
        (Action::Compact(CompactionRequest { revision: 2, physical: false }), true, false),
        (Action::LeaseEnd(LeaseEnd { id: 2, since: 3 }), true, true),
    ];
    for (kind, error) in [(NOSPACE, RequestError::NoSpace), (CORRUPT, RequestError::Corrupt)] {
        for (command, under_nospace, under_corrupt) in &commands {
            let mut node = Node::new();
            node.put("a", "1");
            node.execute(lease(1)).unwrap();
            node.execute(lease(2)).unwrap();
            node.put("b", "2");
            node.run(Action::RaisedAlarm(AlarmMember { member_id: 7, alarm: kind }));
            let is_allowed = if kind == NOSPACE { *under_nospace } else { *under_corrupt };
            let expected = if is_allowed { None } else { Some(error) };
            assert_eq!(outcome(&node.run(command.clone())).err(), expected, "{command:?}");
            assert_eq!(change(&mut node, AlarmAction::Deactivate, 7, kind).len(), 1);
            if !is_allowed {
                assert_eq!(outcome(&node.run(command.clone())).err(), None, "{command:?}");
            }
        }
    }
}

#[test]
fn alarms_are_reported_and_survive_restarts() {
    let mut node = Node::new();
    let alarm = |member_id, alarm| AlarmMember { member_id, alarm };
    // As in etcd, an already active alarm is reported again, and unknown types are accepted.
    for (action, member, kind, is_reported) in [
        (AlarmAction::Activate, 5, NOSPACE, true),
        (AlarmAction::Activate, 5, NOSPACE, true),
        (AlarmAction::Activate, 5, 0, false),
        (AlarmAction::Activate, 4, CORRUPT, true),
        (AlarmAction::Activate, u64::MAX, -3, true),
        (AlarmAction::Deactivate, 5, CORRUPT, false),
    ] {
        let expected = if is_reported { vec![alarm(member, kind)] } else { vec![] };
        assert_eq!(change(&mut node, action, member, kind), expected, "{action:?} {kind}");
    }
    let all = [alarm(4, CORRUPT), alarm(5, NOSPACE), alarm(u64::MAX, -3)];
    assert_eq!(node.store.alarms(0), all);
    assert_eq!(node.store.alarms(NOSPACE), [alarm(5, NOSPACE)]);
    node.flush();
    let loaded = load(&node.disk).unwrap();
    assert_eq!(loaded.alarms(0), all);
    assert_eq!(loaded.full_hash(), node.store.full_hash());
    for AlarmMember { member_id, alarm } in all {
        assert_eq!(change(&mut node, AlarmAction::Deactivate, member_id, alarm).len(), 1);
    }
    node.flush();
    let loaded = load(&node.disk).unwrap();
    assert!(loaded.alarms(0).is_empty() && loaded.full_hash() == node.store.full_hash());
}

#[test]
fn a_large_store_that_predates_quotas_stays_exempt() {
    let first = |in_use, has_alarm| QuotaHistory::Unknown { in_use, has_alarm };
    let large = first(DEFAULT_QUOTA + 1, false);
    for (given, past, expected) in [
        (None, first(DEFAULT_QUOTA, false), Some(DEFAULT_QUOTA)),
        (None, large, None),
        (None, first(DEFAULT_QUOTA + 1, true), Some(DEFAULT_QUOTA)),
        (None, QuotaHistory::Exempt, None),
        (None, QuotaHistory::Bound, Some(DEFAULT_QUOTA)),
        (Some(0), large, Some(DEFAULT_QUOTA)),
        (Some(-1), QuotaHistory::Bound, None),
        (Some(77), QuotaHistory::Exempt, Some(77)),
    ] {
        assert_eq!(quota(given, past), expected, "{given:?} {past:?}");
    }
    let mut node = Node::new();
    node.run(Action::RaisedAlarm(AlarmMember { member_id: 1, alarm: NOSPACE }));
    assert_ne!(
        WriteCapacity::new(None, &node.store, NodeId(1)),
        WriteCapacity::new(None, &node.store, NodeId(2))
    );
}
