//! The proxy's state for one client stream: its watches and pending requests.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};

use super::Limits;
use super::coalesce::WatchSpec;
use crate::api::etcdserverpb::WatchCreateRequest;
use crate::watch::{Ids, WatchId, WatchRejection};

/// One stream.
#[derive(Debug, Default)]
pub(crate) struct Client {
    /// The watches, by client-side ID.
    pub watches: BTreeMap<WatchId, Watch>,
    /// Pending requests, starting with the first that awaits the member.
    pub waiting: VecDeque<PendingRequest>,
    /// Watches suspended until the client reads, ordered by the next revision that they need.
    lagging: BTreeSet<(i64, WatchId)>,
    /// Allocates client-side watch IDs.
    ids: Ids,
    /// Bytes sent to the client that it has not read.
    queued: usize,
    /// The number of requests received since its queue became full.
    requests: usize,
}

/// One watch of a client.
#[derive(Debug)]
pub(crate) struct Watch {
    /// The watched range and options.
    pub spec: WatchSpec,
    /// The watcher that feeds it, or `None` while it is suspended.
    pub watcher: Option<WatchId>,
    /// The first revision that it needs, unless its watcher is already past that.
    pub from: i64,
    /// The revision of the last requested progress notification. The watch resumes from there only
    /// after a compaction, because etcd before 3.5.8 can send it ahead of events.
    pub progress_revision: i64,
    /// Whether it gets progress messages.
    pub progress: bool,
    /// Whether its messages are split.
    pub fragment: bool,
}

/// A pending client request.
#[derive(Clone, Debug)]
pub(crate) enum PendingRequest {
    /// A create request, which awaits its upstream watcher.
    Create {
        watcher: WatchId,
        /// The ID that the client requested, if any.
        name: Option<WatchId>,
        /// See [`Watch`].
        progress: bool,
        /// See [`Watch`].
        fragment: bool,
    },
    Cancel(WatchId),
    Progress,
}

impl PendingRequest {
    /// Converts a create request that the given watcher will serve.
    pub(crate) fn create(watcher: WatchId, request: &WatchCreateRequest) -> Self {
        let watch_id = Some(WatchId(request.watch_id)).filter(|watch_id| watch_id.0 != 0);
        let WatchCreateRequest { progress_notify: progress, fragment, .. } = *request;
        Self::Create { watcher, name: watch_id, progress, fragment }
    }
}

impl Client {
    /// Assigns the ID of a new watch, by the same rules as a member.
    pub(crate) fn assign_id(&mut self, wanted: Option<WatchId>) -> Result<WatchId, WatchRejection> {
        self.ids.allocate(wanted, |watch_id| self.watches.contains_key(&watch_id))
    }

    /// Removes a watch that the client canceled.
    pub(crate) fn cancel(&mut self, watch_id: WatchId) -> Option<Watch> {
        self.watches
            .remove(&watch_id)
            .inspect(|watch| _ = self.lagging.remove(&(watch.from, watch_id)))
    }

    /// Suspends a watch at revision `from`. Returns its former watcher.
    pub(crate) fn suspend(&mut self, watch_id: WatchId, from: i64) -> Option<WatchId> {
        self.lagging.insert((from, watch_id));
        let watch =
            self.watches.get_mut(&watch_id).expect("a watcher knows only watches that are there");
        watch.from = from;
        watch.watcher.take()
    }

    /// Takes the suspended watch that lags most, if at most `max_unread` bytes are queued.
    pub(crate) fn next_lagging(&mut self, max_unread: usize) -> Option<WatchId> {
        (self.queued <= max_unread)
            .then(|| self.lagging.pop_first())
            .flatten()
            .map(|(_, watch_id)| watch_id)
    }

    /// Removes a watch that the member canceled.
    pub(crate) fn end(&mut self, watch_id: WatchId) {
        self.watches.remove(&watch_id);
        self.ids.record_canceled(watch_id);
    }

    /// Counts a request. Returns whether the client has too many unread or pending ones.
    pub(crate) fn has_too_many_requests(&mut self, limits: Limits) -> bool {
        self.requests = if self.is_full(limits.queue) { self.requests + 1 } else { 0 };
        self.requests > limits.unread_requests || self.waiting.len() >= limits.waiting
    }

    /// Records bytes sent to the client.
    pub(crate) fn on_sent(&mut self, bytes: usize) {
        self.queued += bytes;
    }

    /// Records bytes that the client has read.
    pub(crate) fn on_read(&mut self, bytes: usize) {
        let left = self.queued.checked_sub(bytes);
        self.queued = left.expect("a client reads no more than was sent");
    }

    /// Whether the queue is too full for more events.
    pub(crate) fn is_full(&self, limit: usize) -> bool {
        self.queued >= limit
    }
}
