//! No request, however unusual, makes the cluster's invariants raise a false alarm.

use bytes::Bytes;
use madsim::rand::random;
use madsim::time::{sleep, timeout};
use quorate_core::api::etcdserverpb::compare::TargetUnion;
use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::api::etcdserverpb::watch_request::RequestUnion;
use quorate_core::api::etcdserverpb::*;
use quorate_core::api::v3electionpb::*;
use quorate_core::api::v3lockpb::{LockRequest, UnlockRequest};
use quorate_sim_app::{Fault, Member, Result, Test};

use crate::SECOND;
use crate::client::Client;

#[test]
fn arbitrary_requests_and_faults_violate_no_invariant() {
    send_arbitrary_requests(4);
}

#[test]
#[ignore = "long: run `make test-long`"]
fn arbitrary_requests_and_faults_violate_no_invariant_at_length() {
    send_arbitrary_requests(15);
}

fn send_arbitrary_requests(seeds: u64) {
    Test::new().seeds(0..seeds).run(async |sim| {
        for _ in 0..4 {
            sim.spawn::<()>("fuzzer", async |channel| {
                let client = Client { needs_leader: random(), ..Client::new(channel) };
                loop {
                    let _ = timeout(pick([SECOND / 200, SECOND, 2 * SECOND]), call(&client)).await;
                }
            });
        }
        for _ in 0..4 {
            sleep(3 * SECOND).await;
            let member = pick([Member::Leader, Member::Number(1), Member::All]);
            let skew = Fault::ClockSkew(member, pick([0.0, 0.01, 10.0, 100.0]));
            let fault = pick([skew, Fault::Crash(member), Fault::Partition(member)]);
            sim.inject(fault, pick([0, 0, 1, 4]) * SECOND);
        }
        if random() {
            sim.heal().await;
            for member in 1..=3 {
                Client::new(sim.channel().with_member(member)).put("healed", "", 0).await?;
            }
        }
        Ok(())
    });
}

async fn call(client: &Client) -> Result {
    macro_rules! send {
        ($path:literal, $request:expr) => {{
            let (_, mut responses) = client.open::<_, ()>($path, $request).await?;
            while responses.message().await?.is_some() {}
        }};
    }
    let (name, id, value) = (key(), lease(), key());
    let leader = Some(LeaderKey { name: key(), key: key(), rev: number(), lease: id });
    let ttl = pick([-1, 1, 3, 60, 9_000_000_000, i64::MAX]);
    match random::<u8>() % 32 {
        0 => send!("/etcdserverpb.KV/RangeStream", range()),
        1 => send!("/etcdserverpb.KV/DeleteRange", delete()),
        2 => send!(
            "/etcdserverpb.KV/Compact",
            CompactionRequest { revision: number(), physical: random() }
        ),
        3 | 4 => send!("/etcdserverpb.Lease/LeaseGrant", LeaseGrantRequest { id, ttl }),
        5 => send!("/etcdserverpb.Lease/LeaseRevoke", LeaseRevokeRequest { id }),
        6 => send!("/etcdserverpb.Lease/LeaseKeepAlive", LeaseKeepAliveRequest { id }),
        7 => {
            let request = LeaseTimeToLiveRequest { id, keys: true };
            send!("/etcdserverpb.Lease/LeaseTimeToLive", request);
        }
        8 => send!("/etcdserverpb.Lease/LeaseLeases", ()),
        9 => send!("/v3lockpb.Lock/Lock", LockRequest { name, lease: id }),
        10 => send!("/v3lockpb.Lock/Unlock", UnlockRequest { key: name }),
        11 => send!("/v3electionpb.Election/Campaign", CampaignRequest { name, lease: id, value }),
        12 => send!("/v3electionpb.Election/Proclaim", ProclaimRequest { leader, value }),
        13 => send!("/v3electionpb.Election/Resign", ResignRequest { leader }),
        14 => send!("/v3electionpb.Election/Observe", LeaderRequest { name }),
        15 => {
            let (requests, _) = client.open::<_, ()>("/etcdserverpb.Watch/Watch", watch()).await?;
            loop {
                requests.send(watch())?;
                requests.send(watch())?;
                sleep(SECOND / 10).await;
            }
        }
        16..20 => send!("/etcdserverpb.KV/Range", range()),
        20..24 => send!("/etcdserverpb.KV/Put", put()),
        _ => send!("/etcdserverpb.KV/Txn", txn()),
    }
    Ok(())
}

fn pick<T, const N: usize>(choices: [T; N]) -> T {
    choices.into_iter().nth(random::<usize>() % N).expect("the index is in range")
}

/// Usually returns the default, so that most requests are valid.
fn rarely<T: Default>(value: T) -> T {
    if random::<u8>() < 40 { value } else { T::default() }
}

fn several<T>(make: fn() -> T) -> Vec<T> {
    (0..pick([0, 1, 1, 2, 3])).map(|_| make()).collect()
}

fn key() -> Bytes {
    pick([
        &b"a"[..],
        b"a",
        b"a/1",
        b"b",
        b"b",
        b"k10",
        b"\0",
        b"\0",
        b"\xff\xff",
        pick([&b"\n"[..], b""]),
    ])
    .into()
}

fn number() -> i64 {
    pick([-2, -1, 0, 1, 2, 3, random::<u8>().into(), i64::MIN, i64::MAX])
}

fn lease() -> i64 {
    pick([0, 1, 1, 77, -1])
}

fn put() -> PutRequest {
    PutRequest {
        key: key(),
        value: pick([key(), Bytes::new()]),
        lease: pick([0, lease()]),
        prev_kv: random(),
        ignore_value: rarely(random()),
        ignore_lease: rarely(random()),
    }
}

fn delete() -> DeleteRangeRequest {
    DeleteRangeRequest { key: key(), range_end: rarely(key()), prev_kv: random() }
}

fn range() -> RangeRequest {
    RangeRequest {
        key: key(),
        range_end: key(),
        limit: number(),
        revision: rarely(number()),
        sort_order: rarely(pick([1, 2, 2, 9])),
        sort_target: rarely(pick([1, 2, 3, 4, 9])),
        serializable: random(),
        keys_only: rarely(true),
        count_only: rarely(true),
        min_mod_revision: rarely(number()),
        max_mod_revision: rarely(number()),
        min_create_revision: rarely(number()),
        max_create_revision: rarely(number()),
    }
}

fn txn() -> TxnRequest {
    let compare = || {
        let (target, operand) = pick([
            (0, TargetUnion::Version(number())),
            (1, TargetUnion::CreateRevision(number())),
            (2, TargetUnion::ModRevision(number())),
            (3, TargetUnion::Value(key())),
            (4, TargetUnion::Lease(lease())),
        ]);
        Compare {
            key: key(),
            range_end: rarely(key()),
            result: pick([0, 1, 2, 3, 9]),
            target: target + rarely(1),
            target_union: Some(operand).filter(|_| !rarely(true)),
        }
    };
    let operation = || RequestOp {
        request: match random::<u8>() {
            0..3 => None,
            3..30 => Some(Op::RequestTxn(txn())),
            30..60 => Some(Op::RequestDeleteRange(delete())),
            60..150 => Some(Op::RequestPut(put())),
            _ => Some(Op::RequestRange(range())),
        },
    };
    TxnRequest {
        compare: several(compare),
        success: several(operation),
        failure: several(operation),
    }
}

fn watch() -> WatchRequest {
    let create = Some(RequestUnion::CreateRequest(WatchCreateRequest {
        key: key(),
        range_end: key(),
        start_revision: pick([0, number()]),
        progress_notify: random(),
        filters: rarely(several(|| pick([0, 1, 9]))),
        prev_kv: random(),
        watch_id: rarely(number()),
        fragment: random(),
    }));
    let cancel = Some(RequestUnion::CancelRequest(WatchCancelRequest { watch_id: number() }));
    let progress = Some(RequestUnion::ProgressRequest(WatchProgressRequest {}));
    WatchRequest { request_union: pick([create.clone(), create, cancel, progress, None]) }
}
