//! Reads the history of a prefix with calls that etcd also has.

use std::collections::{HashSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use quorate_client::client::{self, Client};
use quorate_client::failure::{Exit, Failure};
use quorate_client::watchers::Watchers;
use quorate_core::api::etcdserverpb::{RangeRequest, WatchCreateRequest, WatchResponse};
use quorate_core::api::mvccpb::KeyValue;
use quorate_core::api::mvccpb::event::EventType;
use tokio::time::timeout;

use crate::ctl::{kv, watch};

/// A range request can limit only the number of keys, so pages start small and adapt to this size.
const PAGE_BYTES: usize = 4 << 20;
const FIRST_PAGE_KEYS: usize = 32;
const MAX_PAGE_KEYS: usize = 1000;
/// The silence after which a watcher requests a progress notification.
const PROGRESS_DELAY: Duration = Duration::from_millis(500);

/// A prefix at N, at M and now.
pub(crate) struct History<'a> {
    pub before: Cursor<'a>,
    pub after: Cursor<'a>,
    pub now: Cursor<'a>,
    /// Keys that changed after M. Includes those that were created and deleted again, which look
    /// unchanged in a range.
    pub changed: HashSet<Bytes>,
}

impl<'a> History<'a> {
    pub(crate) async fn of_cluster(
        client: &'a Client,
        prefix: &[u8],
        [target, through, latest]: [i64; 3],
    ) -> Result<Self, Failure> {
        let [before, after, now] =
            [target, through, latest].map(|at| Cursor::new(client, prefix, at));
        let mut deletes = Deletes::after(client, prefix, through);
        deletes.catch_up(latest).await?;
        Ok(Self { before, after, now, changed: deletes.keys })
    }
}

/// The key-values of a prefix at one revision, read forward in pages.
pub(crate) struct Cursor<'a> {
    client: &'a Client,
    request: RangeRequest,
    page: VecDeque<KeyValue>,
    has_more: bool,
}

impl<'a> Cursor<'a> {
    pub(crate) fn new(client: &'a Client, prefix: &[u8], revision: i64) -> Self {
        let (range_end, limit) = (kv::prefix(prefix).1, FIRST_PAGE_KEYS as i64);
        let request = RangeRequest { range_end, revision, limit, ..RangeRequest::default() };
        Self { client, request, page: VecDeque::new(), has_more: true }
    }

    /// Returns a cursor over sorted key-values, which makes no request.
    pub(crate) fn loaded(client: &'a Client, kvs: Vec<KeyValue>) -> Self {
        Self { client, request: RangeRequest::default(), page: kvs.into(), has_more: false }
    }

    /// Advances to the first key at or after `key`, and returns it.
    pub(crate) async fn seek(&mut self, key: &Bytes) -> Result<Option<Bytes>, Failure> {
        while self.page.pop_front_if(|kv| kv.key < key).is_some() {}
        if self.page.is_empty() && self.has_more {
            self.request.key = key.clone();
            let page = kv::range(self.client, self.request.clone()).await?;
            let fitting = page.kvs.len() * PAGE_BYTES / page.encoded_len().max(1);
            self.request.limit = fitting.clamp(1, MAX_PAGE_KEYS) as i64;
            (self.page, self.has_more) = (page.kvs.into(), page.more);
        }
        Ok(self.page.front().map(|kv| kv.key.clone()))
    }

    /// Advances past `key`, and returns its key-value if it exists.
    pub(crate) async fn take(&mut self, key: &Bytes) -> Result<Option<KeyValue>, Failure> {
        self.seek(key).await?;
        Ok(self.page.pop_front_if(|kv| kv.key == key))
    }
}

/// Collects the keys with a prefix that are deleted after a revision.
///
/// Every revision has an event, so a watcher of all keys knows when it has caught up. A user
/// who may read only the prefix, or a proxy's namespace, relies on progress notifications. An old
/// etcd can send those early, so a watcher of all keys waits longer before it requests one.
pub(crate) struct Deletes<'a> {
    pub keys: HashSet<Bytes>,
    client: &'a Client,
    prefix: &'a [u8],
    watcher: Watchers,
    sees_all: bool,
    seen: i64,
}

impl<'a> Deletes<'a> {
    pub(crate) fn after(client: &'a Client, prefix: &'a [u8], revision: i64) -> Self {
        let watcher = watch_after(client, b"", revision);
        Self { keys: HashSet::new(), client, prefix, watcher, sees_all: true, seen: revision }
    }

    /// Collects at least up to revision `last`.
    pub(crate) async fn catch_up(&mut self, last: i64) -> Result<(), Failure> {
        while self.seen < last {
            let next = async {
                // Doubles, because a timeout also interrupts a slow login.
                let mut delay = if self.sees_all { 5 * PROGRESS_DELAY } else { PROGRESS_DELAY };
                loop {
                    match timeout(delay, self.watcher.next()).await {
                        Ok(update) => return update,
                        Err(_) => self.watcher.ask_progress(),
                    }
                    delay = delay.saturating_mul(2);
                }
            };
            let update = self.client.in_time(next).await.map_err(|mut failure| {
                failure.text += " while watching for later deletes; raise --command-timeout, or \
                                 connect to a member instead of a proxy";
                failure
            })?;
            self.record(&update.answer)?;
        }
        Ok(())
    }

    /// Collects until it is canceled or fails.
    pub(crate) async fn follow(&mut self) -> Result<(), Failure> {
        loop {
            let update = self.watcher.next().await;
            self.record(&update.answer)?;
        }
    }

    fn record(&mut self, response: &WatchResponse) -> Result<(), Failure> {
        if response.canceled {
            let reason = watch::reason(response);
            if !(self.sees_all && reason.contains("permission denied")) {
                return Err(Failure::new(Exit::Error, reason));
            }
            self.watcher = watch_after(self.client, self.prefix, self.seen);
            self.sees_all = false;
        } else if response.events.is_empty() {
            self.seen = client::revision(response.header);
        }
        for event in &response.events {
            let Some(kv) = &event.kv else { continue };
            self.seen = kv.mod_revision;
            if event.r#type() == EventType::Delete && kv.key.starts_with(self.prefix) {
                self.keys.insert(Bytes::copy_from_slice(&kv.key));
            }
        }
        Ok(())
    }
}

fn watch_after(client: &Client, prefix: &[u8], revision: i64) -> Watchers {
    let ((key, range_end), start_revision) = (kv::prefix(prefix), revision + 1);
    let request = WatchCreateRequest { key, range_end, start_revision, ..Default::default() };
    Watchers::lasting(client.clone(), request)
}

/// Reads within `prefix`, because the user may have no other permission.
pub(crate) async fn latest_revision(client: &Client, prefix: &[u8]) -> Result<i64, Failure> {
    Ok(client::revision(super::get(client, kv::prefix(prefix).0).await?.header))
}

pub(crate) fn is_compacted(failure: &Failure) -> bool {
    failure.text.contains("has been compacted")
}
