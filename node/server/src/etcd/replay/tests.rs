//! The rules that differ between releases. Tests on a real etcd are in `node/tests/members/replay`.

use bytes::Bytes;
use prost::Message;
use quorate_core::api::authpb::Permission;
use quorate_core::api::etcdserverpb::*;

use super::*;
use crate::etcd::requests::{Checkpoint, SetClusterVersion};

/// The auth revision after [`with_auth`].
const CURRENT: u64 = 7;

fn by(user: &str, auth_revision: u64, kind: Kind) -> Bytes {
    let header = Some(Header { user: user.into(), auth_revision });
    Request { header, kind: Some(kind) }.encode_to_vec().into()
}

fn anonymous(kind: Kind) -> Bytes {
    by("", 0, kind)
}

fn put(key: &'static str, lease: i64) -> PutRequest {
    PutRequest { key: key.into(), lease, ..Default::default() }
}

fn txn<const N: usize>(operations: [Op; N]) -> TxnRequest {
    let success = operations.map(|it| RequestOp { request: Some(it) }).into();
    TxnRequest { success, ..Default::default() }
}

fn nested_put(key: &'static str, lease: i64) -> Kind {
    Kind::Txn(txn([Op::RequestTxn(txn([Op::RequestPut(put(key, lease))]))]))
}

fn grant(id: i64, ttl: i64) -> Kind {
    Kind::LeaseGrant(LeaseGrantRequest { id, ttl })
}

fn alarm(action: AlarmAction, alarm: AlarmType) -> Kind {
    Kind::Alarm(AlarmRequest { action: action.into(), member_id: 1, alarm: alarm.into() })
}

fn permit(perm_type: i32, key: &'static str, end: &'static str) -> Kind {
    let perm = Some(Permission { perm_type, key: key.into(), range_end: end.into() });
    Kind::RoleGrantPermission(AuthRoleGrantPermissionRequest { name: "ann".into(), perm })
}

/// `ann` may write key `a`. Lease 7 has key `z`, and lease 8 has none.
fn with_auth() -> Vec<Bytes> {
    let mut all =
        vec![Kind::RoleAdd(AuthRoleAddRequest { name: "ann".into() }), permit(1, "a", "")];
    for name in ["root", "ann"] {
        let (user, role, hashed_password) = (name.into(), name.into(), "aGFzaA==".into());
        let add = AuthUserAddRequest { name: name.into(), hashed_password, ..Default::default() };
        all.extend([
            Kind::UserAdd(add),
            Kind::UserGrantRole(AuthUserGrantRoleRequest { user, role }),
        ]);
    }
    all.extend([grant(7, 60), grant(8, 60), Kind::Put(put("z", 7))]);
    all.into_iter().chain([Kind::AuthEnable(AuthEnableRequest {})]).map(anonymous).collect()
}

/// Encoded requests of several kinds.
pub(crate) fn examples() -> impl Iterator<Item = Bytes> {
    let others = [
        nested_put("a", 0),
        Kind::DeleteRange(DeleteRangeRequest { key: "a".into(), ..Default::default() }),
        Kind::LeaseCheckpoint(Checkpoints { leases: vec![Checkpoint { id: 7, remaining: 5 }] }),
        Kind::LeaseRevoke(LeaseRevokeRequest { id: 7 }),
        Kind::Compaction(CompactionRequest::default()),
        alarm(AlarmAction::Activate, AlarmType::Nospace),
    ];
    with_auth().into_iter().chain(others.map(|kind| by("root", CURRENT, kind)))
}

/// Replays a whole log, by the rules of etcd 3.5 unless it sets the cluster version.
pub(crate) fn replay(log: &Log) -> Result<Store, Blocked> {
    let backend = Backend { cluster_minor: Some(5), ..Backend::default() };
    Replay::new(Store::new(), &backend, log, Seconds(3)).run(log.entries.values())
}

fn run(minor: u32, requests: &[Bytes]) -> Result<Store, Cause> {
    let version = format!("3.{minor}.0").into();
    let all = [&[anonymous(Kind::SetClusterVersion(SetClusterVersion { version }))], requests];
    let entry = |(index, data)| (index, Entry { kind: REQUEST, term: 1, index, data });
    let log = Log { entries: (1..).zip(all.concat()).map(entry).collect(), ..Log::default() };
    replay(&log).map_err(|blocked| blocked.cause)
}

/// Whether `request` changes the store in etcd 3.4, 3.5, 3.6 and 3.7.
fn effect(before: &[Bytes], request: Bytes) -> [Result<bool, Cause>; 4] {
    let all = [before, &[request]].concat();
    [4, 5, 6, 7].map(|minor| Ok(run(minor, &all)?.applied() != run(minor, before)?.applied()))
}

const YES: Result<bool, Cause> = Ok(true);
const NO: Result<bool, Cause> = Ok(false);

#[test]
fn requests_are_authorized_as_in_each_release() {
    let revoke = |id| Kind::LeaseRevoke(LeaseRevokeRequest { id });
    let (ann, outdated) = (|it| by("ann", CURRENT, it), |it| by("root", CURRENT - 1, it));
    let read = Op::RequestRange(RangeRequest { key: "z".into(), ..Default::default() });
    let (unsure, range, change) =
        (Err(Cause::Authorization), Err(Cause::FailedRange), Err(Cause::AuthChange));
    let table = [
        (ann(Kind::Put(put("a", 8))), [YES; 4]),
        (ann(Kind::Put(put("a", 7))), [NO; 4]),
        (ann(Kind::Txn(txn([Op::RequestPut(put("b", 0))]))), [NO; 4]),
        (ann(Kind::Txn(txn([Op::RequestPut(put("a", 7))]))), [unsure, unsure, unsure, NO]),
        (ann(Kind::Txn(txn([Op::RequestPut(put("a", 0)), read]))), [range, range, range, NO]),
        (ann(nested_put("a", 0)), [YES; 4]),
        (ann(nested_put("b", 0)), [unsure, unsure, unsure, NO]),
        (ann(nested_put("b", 9)), [NO; 4]),
        (ann(revoke(7)), [NO; 4]),
        (ann(permit(0, "b", "")), [NO; 4]),
        (anonymous(grant(9, 60)), [YES; 4]),
        (anonymous(revoke(8)), [YES; 4]),
        (outdated(revoke(7)), [unsure, unsure, YES, YES]),
        (outdated(permit(0, "b", "")), [YES; 4]),
        (outdated(permit(0, "b", "a")), [change, change, NO, NO]),
        (outdated(Kind::Put(put("a", 0))), [NO; 4]),
    ];
    for (row, (request, expected)) in table.into_iter().enumerate() {
        assert_eq!(effect(&with_auth(), request), expected, "row {row}");
    }
}

#[test]
fn a_change_that_the_database_may_already_have_does_not_silently_outdate_a_write() {
    let data =
        [by("root", CURRENT - 1, permit(1, "a", "")), by("ann", CURRENT, Kind::Put(put("a", 0)))];
    let entries = data.map(|data| Entry { data, ..Entry::default() });
    let store = run(4, &with_auth()).unwrap();
    let replay = Replay::new(store, &Backend::default(), &Log::default(), Seconds(2));
    assert_eq!(replay.run(entries.iter()).unwrap_err().cause, Cause::Authorization);
}

#[test]
fn an_alarm_replaces_the_other_checks_before_3_6() {
    let mut before = with_auth();
    before.push(anonymous(alarm(AlarmAction::Activate, AlarmType::Corrupt)));
    assert_eq!(effect(&before, anonymous(permit(0, "b", ""))), [YES, YES, NO, NO]);
    assert_eq!(effect(&before, anonymous(grant(9, 60))), [NO; 4]);
    let cycle = [AlarmAction::Activate, AlarmAction::Deactivate];
    before.extend(cycle.map(|action| anonymous(alarm(action, AlarmType::Nospace))));
    assert_eq!(effect(&before, anonymous(grant(9, 60))), [YES, YES, NO, NO]);
}

#[test]
fn a_nested_put_under_nospace_is_kept_unless_a_write_depends_on_the_release() {
    let before = [alarm(AlarmAction::Activate, AlarmType::Nospace), nested_put("a", 0)];
    let (before, unsure) = (before.map(anonymous), Err(Cause::NestedPut));
    assert_eq!(effect(&before, anonymous(nested_put("b", 0))), [YES; 4]);
    assert_eq!(effect(&before, anonymous(Kind::Put(put("b", 0)))), [NO; 4]);
    let delete = Kind::DeleteRange(DeleteRangeRequest { key: "a".into(), ..Default::default() });
    assert_eq!(effect(&before, anonymous(delete)), [YES, unsure, unsure, unsure]);
}

#[test]
fn only_the_first_permission_of_a_key_is_replaced() {
    let types = |grants: &[Kind]| {
        let grants = grants.iter().map(|it| by("root", CURRENT, it.clone()));
        let store = run(5, &with_auth().into_iter().chain(grants).collect::<Vec<_>>())?;
        Ok(store.role("ann").unwrap().perm.iter().map(|it| it.perm_type).collect::<Vec<_>>())
    };
    let grants = [permit(1, "a", "b"), permit(0, "a", "b"), permit(0, "a", "")];
    assert_eq!(types(&grants), Ok(vec![0, 2]));
    let many = ["c", "d", "e", "f", "g"].map(|key| permit(0, key, ""));
    assert_eq!(types(&[&many[..], &grants].concat()), Err(Cause::AuthChange));
}

#[test]
fn grants_are_validated_and_raised_to_the_minimum_ttl() {
    let grants = [(1, 60), (2, 0), (3, -5), (4, MAX_TTL.0 + 1), (0, 60)];
    let store = run(5, &grants.map(|(id, ttl)| anonymous(grant(id, ttl)))).unwrap();
    let leases: Vec<_> = store.leases().map(|(id, span)| (id.0, span.ttl.0)).collect();
    assert_eq!(leases, [(1, 60), (2, 3), (3, 3)]);
}

#[test]
fn unknown_kinds_and_releases_block() {
    let effect = |data| effect(&[], Bytes::from_static(data));
    assert_eq!(effect(b"\x62\x00"), [Err(Cause::UnknownKind); 4]);
    assert_eq!(effect(b"\x22\x7f"), [Err(Cause::Unsupported); 4]);
    assert_eq!(effect(b"\x22\x05\x0a\x01a\x78\x01"), [YES; 4], "a put with an unknown field");
    assert_eq!(effect(b"\x12\x06\x12\x04SYNC"), [NO; 4], "a wrapped v2 request");
    assert_eq!(effect(b"\xb2\x51\x02\x08\x01"), [NO; 4], "a downgrade");
    assert_eq!(run(8, &[anonymous(grant(1, 60))]).err(), Some(Cause::UnknownRelease));
    let entries = [(1, Entry { kind: 2, index: 1, ..Entry::default() })].into();
    let conf_change_v2 = replay(&Log { entries, ..Log::default() });
    assert_eq!(conf_change_v2.err(), Some(Blocked { index: 1, cause: Cause::UnknownKind }));
}
