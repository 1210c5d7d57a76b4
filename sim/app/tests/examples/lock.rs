//! A lock without fencing.
//!
//! Workers issue invoice numbers under a lock. A worker that is paused or cut off loses its lease,
//! and with it the lock, but still writes. The fix makes the write conditional on the lock's key.

use std::time::Duration;

use etcd_client::{Client, Compare, CompareOp, Error, LockOptions, Txn, TxnOp};

use super::{Version, time};

/// Returns a number that no other call returns. `ttl` is in seconds.
pub(crate) async fn next_invoice(client: &mut Client, ttl: u16, version: Version) -> u64 {
    loop {
        if let Ok(Some(number)) = with_lease(client, ttl, version).await {
            return number;
        }
        time::sleep(Duration::from_millis(200)).await;
    }
}

async fn with_lease(client: &mut Client, ttl: u16, version: Version) -> Result<Option<u64>, Error> {
    let lease = client.lease_grant(ttl.into(), None).await?.id();
    let (mut keeper, _responses) = client.lease_keep_alive(lease).await?;
    let renew = async {
        loop {
            time::sleep(Duration::from_millis(300 * u64::from(ttl))).await;
            keeper.keep_alive().await?;
        }
    };
    let result = tokio::select! {
        biased;
        result = with_lock(client, lease, version) => result,
        error = renew => error,
    };
    // This releases the lock. If it fails, the lease expires.
    let _ = client.lease_revoke(lease).await;
    result
}

async fn with_lock(
    client: &mut Client,
    lease: i64,
    version: Version,
) -> Result<Option<u64>, Error> {
    let lock = client.lock("invoice-lock", Some(LockOptions::new().with_lease(lease))).await?;
    let last = match client.get("invoice", None).await?.kvs() {
        [kv, ..] => kv.value_str()?.parse().expect("the invoice is a number"),
        [] => 0_u64,
    };
    time::sleep(Duration::from_secs(1)).await; // The work that needs the lock.
    let fence = match version {
        Version::Broken => vec![],
        // Each attempt has its own lease, so this key never exists again once it is deleted.
        Version::Fixed => vec![Compare::create_revision(lock.key(), CompareOp::Greater, 0)],
    };
    let write = TxnOp::put("invoice", (last + 1).to_string(), None);
    let response = client.txn(Txn::new().when(fence).and_then([write])).await?;
    Ok(response.succeeded().then_some(last + 1))
}
