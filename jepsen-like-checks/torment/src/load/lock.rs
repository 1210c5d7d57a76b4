//! A counter guarded by a lock that is built from a transaction and a lease, as in etcd's clients.
//!
//! A client grants a lease, and puts the lock key with it if the key does not exist. If that
//! succeeds, it increments the counter, sometimes renews the lease, and releases the lock.
//! Otherwise it retries later.
//!
//! Each increment is conditional on the lock key, so a former holder changes nothing. Nothing is
//! asserted here: two simultaneous holders appear in the history as a transaction that should have
//! failed, or as an early lease expiry.

use quorate_checks::history::{
    ByteString, Compare, Comparison, Lease, LeaseGrantRequest, LeaseKeepAliveRequest,
    LeaseRevokeRequest, PutRequest, Request, Response, Revision, Target, TxnOperation, TxnRequest,
};
use tokio::time::sleep;

use super::{LoadContext, delete, get, keep_alive_interval, put, think};
use crate::client::{Client, Reply};
use crate::random::Random;

const LOCK: &str = "lock";
const COUNTER: &str = "lock/counter";
/// The TTL of the lock's lease, in seconds.
const TTL: i64 = 2;
/// The longest wait before the next attempt, in milliseconds.
const PAUSE: u64 = 60;

/// Runs the workload until the round stops.
pub(crate) async fn run(context: LoadContext, mut random: Random) {
    let mut client = context.client(random.fork());
    while !context.is_stopping() {
        let request = Request::LeaseGrant(LeaseGrantRequest { ttl: TTL, lease: None });
        if let Reply::Ok(Response::LeaseGrant(granted)) = client.call(request).await {
            hold(&mut client, &mut random, granted.lease).await;
        }
        think(&mut random, PAUSE).await;
    }
}

/// Acquires and uses the lock, and then releases it by a delete, a revocation or expiry.
async fn hold(client: &mut Client, random: &mut Random, lease: Lease) {
    let mine = ByteString::from(format!("{}", lease.id()));
    let free = compare(LOCK, Target::CreateRevision(Revision(0)));
    let take = PutRequest { lease: Some(lease), ..put(LOCK, mine.clone()) };
    let taken = run_if(client, free, vec![TxnOperation::Put(take)]).await;
    if taken == Some(true) {
        let held = compare(LOCK, Target::Value(mine));
        increment(client, held.clone()).await;
        if random.chance(20) {
            sleep(keep_alive_interval(TTL)).await;
            client.call(Request::LeaseKeepAlive(LeaseKeepAliveRequest { lease })).await;
            increment(client, held.clone()).await;
        }
        if random.chance(60) {
            run_if(client, held, vec![TxnOperation::DeleteRange(delete(LOCK))]).await;
        }
    }
    // One time in ten, let the lease expire instead.
    if random.chance(90) {
        client.call(Request::LeaseRevoke(LeaseRevokeRequest { lease })).await;
    }
}

async fn increment(client: &mut Client, held: Compare) {
    let Reply::Ok(Response::Range(seen)) = client.call(get(COUNTER)).await else { return };
    let text = seen.kvs.first().map(|kv| String::from_utf8_lossy(&kv.value).into_owned());
    let value: u64 = text.and_then(|text| text.parse().ok()).unwrap_or(0);
    let next = put(COUNTER, ByteString::from((value + 1).to_string()));
    run_if(client, held, vec![TxnOperation::Put(next)]).await;
}

/// Runs a conditional transaction. Returns whether the condition held, or `None` on an error.
async fn run_if(
    client: &mut Client,
    condition: Compare,
    operations: Vec<TxnOperation>,
) -> Option<bool> {
    let txn = TxnRequest { compare: vec![condition], success: operations, failure: Vec::new() };
    match client.call(Request::Txn(txn)).await {
        Reply::Ok(Response::Txn(response)) => Some(response.succeeded),
        Reply::Ok(_) | Reply::Rejected | Reply::Unknown => None,
    }
}

fn compare(key: &str, target: Target) -> Compare {
    let (key, range_end) = (key.into(), ByteString::default());
    Compare { key, range_end, result: Comparison::Equal, target }
}
