//! Digests of all keys at a revision, which prove that an archive is the cluster's history.
//!
//! HashKV cannot do that: it depends on the compact revision, has 32 bits, and requires root.

use aws_lc_rs::digest::{Context, Digest, SHA256};
use prost::Message;
use quorate_client::client::Client;
use quorate_client::failure::Failure;
use quorate_core::api::etcdserverpb::RangeRequest;
use quorate_core::api::mvccpb::KeyValue;

use super::history::{Cursor, is_compacted};
use crate::ctl::kv;

/// The cluster's keys, values, leases and their revisions, as of `revision`.
pub(crate) struct Checkpoint {
    pub revision: i64,
    pub is_empty: bool,
    digest: Digest,
}

impl Checkpoint {
    pub(crate) async fn read(client: &Client, revision: i64) -> Result<Self, Failure> {
        let (mut cursor, mut from) = (Cursor::new(client, b"", revision), kv::prefix(b"").0);
        let mut digest = Context::new(&SHA256);
        let is_empty = cursor.seek(&from).await?.is_none();
        while let Some(key) = cursor.seek(&from).await? {
            cursor.take(&key).await?.iter().for_each(|kv| add(&mut digest, kv));
            from = [&key, kv::ZERO].concat().into();
        }
        Ok(Self { revision, is_empty, digest: digest.finish() })
    }

    pub(crate) fn matches(&self, all: impl Iterator<Item = KeyValue>) -> bool {
        let mut digest = Context::new(&SHA256);
        all.for_each(|kv| add(&mut digest, &kv));
        digest.finish().as_ref() == self.digest.as_ref()
    }
}

fn add(digest: &mut Context, kv: &KeyValue) {
    digest.update(&kv.encode_length_delimited_to_vec());
}

/// Returns the first revision from `low` to `high` that is not compacted, by bisection.
pub(crate) async fn oldest_readable(
    client: &Client,
    mut low: i64,
    mut high: i64,
) -> Result<i64, Failure> {
    while low < high {
        let (key, revision) = (kv::prefix(b"").0, low.midpoint(high));
        match kv::range(client, RangeRequest { key, revision, ..RangeRequest::default() }).await {
            Ok(_) => high = revision,
            Err(failure) if is_compacted(&failure) => low = revision + 1,
            Err(failure) => return Err(failure),
        }
    }
    Ok(low)
}
