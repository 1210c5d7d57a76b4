//! A retried increment.
//!
//! An error does not mean that a write had no effect: only its response may have been lost. Even a
//! compare-and-swap then counts twice, because the retry reads the new value. The fix records an ID
//! in the same transaction, so that the retry finds it.

use std::time::Duration;

use etcd_client::{Client, Compare, CompareOp, Error, Txn, TxnOp};

use super::{Version, time};

/// Adds one to the counter. `id` is unique to this increment.
pub(crate) async fn increment(client: &mut Client, id: &str, version: Version) {
    while !matches!(try_increment(client, id, version).await, Ok(true)) {
        time::sleep(Duration::from_millis(200)).await;
    }
}

/// Returns whether the increment has taken effect.
async fn try_increment(client: &mut Client, id: &str, version: Version) -> Result<bool, Error> {
    let (value, revision) = read(client).await?;
    let mut writes = vec![TxnOp::put("counter", (value + 1).to_string(), None)];
    if version == Version::Fixed {
        // If an earlier attempt takes effect after this read, the comparison below fails.
        let marker = format!("done/{id}");
        if client.get(marker.as_str(), None).await?.count() > 0 {
            return Ok(true);
        }
        writes.push(TxnOp::put(marker, "", None));
    }
    let unchanged = Compare::mod_revision("counter", CompareOp::Equal, revision);
    Ok(client.txn(Txn::new().when([unchanged]).and_then(writes)).await?.succeeded())
}

/// Returns the counter and its mod revision.
pub(crate) async fn read(client: &mut Client) -> Result<(u64, i64), Error> {
    let response = client.get("counter", None).await?;
    let Some(kv) = response.kvs().first() else { return Ok((0, 0)) };
    Ok((kv.value_str()?.parse().expect("the counter is a number"), kv.mod_revision()))
}
