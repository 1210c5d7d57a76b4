//! The proxy's state for one client stream: its watches and pending requests.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};

use super::Limits;
use super::join::Wish;
use crate::api::etcdserverpb::WatchCreateRequest;
use crate::watch::{Ids, Refused, WatchId};

/// One stream.
#[derive(Debug, Default)]
pub struct Client {
    /// The watches, by client-side ID.
    pub watches: BTreeMap<WatchId, Watch>,
    /// Pending requests, starting with the first that awaits the member.
    pub waiting: VecDeque<Waiting>,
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
pub struct Watch {
    /// The watched range and options.
    pub wish: Wish,
    /// The watcher that feeds it, or `None` while it is suspended.
    pub share: Option<WatchId>,
    /// The first revision that it needs, unless its watcher is already past that.
    pub from: i64,
    /// The revision of the last requested progress notification. The watch resumes from there only
    /// after a compaction, because etcd before 3.5.8 can send it ahead of events.
    pub told: i64,
    /// Whether it gets progress messages.
    pub progress: bool,
    /// Whether its messages are split.
    pub fragment: bool,
}

/// A pending client request.
#[derive(Clone, Debug)]
pub enum Waiting {
    /// A create request, which awaits its upstream watcher.
    Create {
        share: WatchId,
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

impl Waiting {
    /// Converts a create request that the given watcher will serve.
    pub fn create(share: WatchId, request: &WatchCreateRequest) -> Self {
        let name = Some(WatchId(request.watch_id)).filter(|name| name.0 != 0);
        let WatchCreateRequest { progress_notify: progress, fragment, .. } = *request;
        Self::Create { share, name, progress, fragment }
    }
}

impl Client {
    /// Assigns the ID of a new watch, by the same rules as a member.
    pub fn name(&mut self, wanted: Option<WatchId>) -> Result<WatchId, Refused> {
        self.ids.name(wanted, |name| self.watches.contains_key(&name))
    }

    /// Removes a watch that the client canceled.
    pub fn cancel(&mut self, name: WatchId) -> Option<Watch> {
        self.watches.remove(&name).inspect(|watch| _ = self.lagging.remove(&(watch.from, name)))
    }

    /// Suspends a watch at revision `from`. Returns its former watcher.
    pub fn lag(&mut self, name: WatchId, from: i64) -> Option<WatchId> {
        self.lagging.insert((from, name));
        let watch =
            self.watches.get_mut(&name).expect("a watcher knows only watches that are there");
        watch.from = from;
        watch.share.take()
    }

    /// Takes the suspended watch that lags most, if at most `unread` bytes are queued.
    pub fn next_lagging(&mut self, unread: usize) -> Option<WatchId> {
        (self.queued <= unread).then(|| self.lagging.pop_first()).flatten().map(|(_, name)| name)
    }

    /// Removes a watch that the member canceled.
    pub fn end(&mut self, name: WatchId) {
        self.watches.remove(&name);
        self.ids.note_ended(name);
    }

    /// Counts a request. Returns whether the client has too many unread or pending ones.
    pub fn has_too_many_requests(&mut self, limits: Limits) -> bool {
        self.requests = if self.is_full(limits.queue) { self.requests + 1 } else { 0 };
        self.requests > limits.unread_requests || self.waiting.len() >= limits.waiting
    }

    /// Records bytes sent to the client.
    pub fn told(&mut self, bytes: usize) {
        self.queued += bytes;
    }

    /// Records bytes that the client has read.
    pub fn read(&mut self, bytes: usize) {
        let left = self.queued.checked_sub(bytes);
        self.queued = left.expect("a client reads no more than was sent");
    }

    /// Whether the queue is too full for more events.
    pub fn is_full(&self, limit: usize) -> bool {
        self.queued >= limit
    }
}
