//! Particular histories, and the remedy for a blocked conversion.

use std::path::Path;
use std::{fs, io};

use flate2::read::GzDecoder;
use quorate_core::api::authpb::Permission;
use quorate_core::api::etcdserverpb::alarm_request::AlarmAction;
use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::api::etcdserverpb::*;

use super::client::{Client, PASSWORDS, alarm, list};
use super::{database, etcd, persist, programs};
use crate::backup::checked_output;
use crate::common::cluster::start_all;
use crate::common::etcd::free_address;
use crate::common::{Server, run_to_exit, wait};
use crate::restore::{path_str, restore, utl, utl_ok};

fn put() -> Op {
    Op::RequestPut(PutRequest { key: "k".into(), value: "v".into(), ..Default::default() })
}

fn txn<const N: usize>(operations: [Op; N]) -> TxnRequest {
    TxnRequest { success: list(operations), ..Default::default() }
}

/// Fails on the member that receives it. Before etcd 3.7, a replay applies its put.
fn ambiguous() -> TxnRequest {
    let future = RangeRequest { key: "k".into(), revision: 99, ..Default::default() };
    txn([put(), Op::RequestRange(future)])
}

fn raise(client: &Client, kind: AlarmType) {
    client.run("Maintenance/Alarm", alarm(AlarmAction::Activate, kind.into(), 1));
}

/// Kills etcd after `requests`, which are then only in its WAL.
fn crash_after(etcd: &mut Server, requests: impl FnOnce(&Client)) {
    let mut client = Client::new(etcd);
    let earlier = client.database();
    requests(&client);
    etcd.kill();
    fs::write(database(etcd), earlier).unwrap();
}

fn ctl(member: &Server, line: &str) -> String {
    checked_output(&["etcdctl"], &member.client_url, line)
}

#[test]
fn members_that_moved_to_a_second_peer_url_find_each_other() {
    for program in programs("members_that_moved_to_a_second_peer_url_find_each_other") {
        let mut members: Vec<_> =
            Server::cluster(3).into_iter().map(|it| it.into_program(&program)).collect();
        start_all(&mut members);
        let update = |member: Server| {
            let (client, new) = (Client::new(&member), format!("http://{}", free_address()));
            let status: StatusResponse = client.call("Maintenance/Status", ()).unwrap();
            let (id, peer_ur_ls) =
                (status.header.unwrap().member_id, vec![member.peer_url.clone(), new.clone()]);
            // Raft drops a membership change while the leader has not applied the previous one.
            let request = MemberUpdateRequest { id, peer_ur_ls };
            wait("the update", || client.call::<()>("Cluster/MemberUpdate", request.clone()).ok());
            member.with_instead(&format!("--listen-peer-urls={new}"))
        };
        let mut members: Vec<_> = members.into_iter().map(update).collect();
        members.iter().for_each(|member| drop(ctl(member, "put k v")));
        let before = ctl(&members[0], "member list");
        for member in &mut members {
            member.kill();
            member.become_quorate(&["--migrate-from-etcd"]);
        }
        start_all(&mut members);
        assert_eq!(ctl(&members[0], "get k"), "k\nv\n");
        assert_eq!(ctl(&members[0], "member list"), before);
    }
}

#[test]
fn a_nested_put_under_nospace_carries_over() {
    for program in programs("a_nested_put_under_nospace_carries_over") {
        let mut member = etcd(&program);
        member.run();
        crash_after(&mut member, |client| {
            raise(client, AlarmType::Nospace);
            // The latest patch releases reject it, which their files do not show.
            if let Err(error) = client.call::<()>("KV/Txn", txn([Op::RequestTxn(txn([put()]))])) {
                assert!(error.message().contains("space exceeded"), "{error}");
            }
        });
        member.become_quorate(&["--migrate-from-etcd"]);
        member.run();
        assert_eq!(ctl(&member, "get k"), "k\nv\n");
        assert!(ctl(&member, "alarm list").contains("NOSPACE"));
    }
}

/// etcd checkpoints a lease only after five minutes, so this uses files that etcd 3.5.16 wrote, less
/// their trailing zeros. It granted leases 7 and 8 for 312 s, checkpointed both, and renewed 7.
#[test]
fn lease_checkpoints_and_their_resets_carry_over() {
    let recorded = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/members/replay/recorded");
    for database in ["granted.db.gz", "checkpointed.db.gz"] {
        let data = tempfile::tempdir().unwrap();
        let wal = format!("member/wal/{0:016x}-{0:016x}.wal", 0);
        for (from, to) in [(database, "member/snap/db"), ("wal.gz", &wal)] {
            let (from, to) = (fs::File::open(recorded.join(from)).unwrap(), data.path().join(to));
            fs::create_dir_all(to.parent().unwrap()).unwrap();
            io::copy(&mut GzDecoder::new(from), &mut fs::File::create(to).unwrap()).unwrap();
        }
        let store = quorate_server::internal::etcd::read(data.path(), None).unwrap().store;
        let left: Vec<_> = store.leases().map(|(id, span)| (id.0, span.left().0)).collect();
        assert_eq!(left, [(7, 312), (8, 12)], "{database}");
    }
}

#[test]
fn a_permission_with_an_empty_key_grants_nothing() {
    for program in programs("a_permission_with_an_empty_key_grants_nothing") {
        let mut member = etcd(&program).with("--snapshot-count=1");
        member.run();
        let client = Client::new(&member);
        client.add_user("ann");
        let perm = Some(Permission { perm_type: 2, key: "".into(), range_end: "\0".into() });
        let grant = AuthRoleGrantPermissionRequest { name: "ann".into(), perm };
        client.call::<()>("Auth/RoleGrantPermission", grant).ok(); // Later releases reject it.
        client.add_user("root");
        client.run("Auth/AuthEnable", ());
        drop(client);
        let assert_denied = |member: &Server| {
            let mut client = Client::new(member);
            assert!(client.authenticate("ann", PASSWORDS[0]));
            let error = client.call::<()>("KV/Txn", txn([put()])).unwrap_err();
            assert_eq!(error.code(), tonic::Code::PermissionDenied, "{error}");
        };
        assert_denied(&member);
        member.stop("TERM");
        member.become_quorate(&["--migrate-from-etcd"]);
        member.run();
        assert_denied(&member);
    }
}

/// Returns whether etcd drops the ranges of a transaction that it replays.
fn drops_ranges(etcd: &Server) -> bool {
    let status: StatusResponse = Client::new(etcd).call("Maintenance/Status", ()).unwrap();
    status.version.as_str() < "3.7"
}

#[test]
fn the_suggested_fix_works_with_authentication_and_alarms() {
    for program in programs("the_suggested_fix_works_with_authentication_and_alarms") {
        let mut member = etcd(&program);
        member.run();
        if !drops_ranges(&member) {
            continue;
        }
        Client::new(&member).add_user("root");
        Client::new(&member).run("Auth/AuthEnable", ());
        crash_after(&mut member, |client| {
            client.call::<()>("KV/Txn", ambiguous()).unwrap_err();
            raise(client, AlarmType::Nospace);
            raise(client, AlarmType::Corrupt);
        });
        let mut migration = member.quorate_command();
        migration.arg("--migrate-from-etcd");
        let (code, error) = run_to_exit(migration);
        assert!(code == Some(1) && error.contains("a read in this transaction fails"), "{error}");
        persist(&mut member, &error, &["--snapshot-count=1"]);
        member.become_quorate(&["--migrate-from-etcd"]);
        member.run();
        assert_eq!(ctl(&member, "--user=root:p alarm disarm").lines().count(), 2);
        assert_eq!(ctl(&member, "--user=root:p get k"), "k\nv\n");
    }
}

#[test]
fn the_suggested_fix_for_a_backup_works_without_a_quorum() {
    for program in programs("the_suggested_fix_for_a_backup_works_without_a_quorum") {
        let mut member = etcd(&program).with("--strict-reconfig-check=false");
        member.run();
        if !drops_ranges(&member) {
            continue;
        }
        crash_after(&mut member, |client| {
            client.call::<()>("KV/Txn", ambiguous()).unwrap_err();
            let peer_ur_ls = vec![format!("http://{}", free_address())];
            client.run("Cluster/MemberAdd", MemberAddRequest { peer_ur_ls, is_learner: false });
        });
        let (data, file) = (member.data.clone(), member.data.with_file_name("backup"));
        let save = ["snapshot", "save", "--data-dir", path_str(&data), path_str(&file)];
        let (code, error) = utl(save);
        assert!(code == Some(1) && !file.exists(), "{error}");
        persist(&mut member, &error, &["--snapshot-count=1", "--force-new-cluster"]);
        utl_ok(save);
        let mut restored = Server::single();
        restore(&restored, &file, &[]);
        restored.run();
        assert_eq!(ctl(&restored, "get k"), "k\nv\n");
    }
}
