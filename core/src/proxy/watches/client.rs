//! One client's stream: its watches, and its requests in order.
//!
//! Not here: what is asked of the member (`mod.rs`).

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};

use super::Limits;
use super::join::Wish;
use crate::api::etcdserverpb::WatchCreateRequest;
use crate::watch::{Ids, Refused, WatchId};

/// One stream.
#[derive(Debug, Default)]
pub struct Client {
    /// The watches, by the ids that the client knows.
    pub watches: BTreeMap<WatchId, Watch>,
    /// Its requests, from the first one on that the member has not answered yet.
    pub waiting: VecDeque<Waiting>,
    /// The watches that wait until it has read, by the first revision that they need.
    lagging: BTreeSet<(i64, WatchId)>,
    /// Which ids may still be chosen.
    ids: Ids,
    /// Bytes that it was told and has not read.
    queued: usize,
    /// Requests since it does not read.
    requests: usize,
}

/// One watch of a client.
#[derive(Debug)]
pub struct Watch {
    /// What it is for.
    pub wish: Wish,
    /// The watcher that it gets its events from; none while its client has to read first.
    pub share: Option<WatchId>,
    /// The first revision that it still needs, if that is not behind what the watcher has delivered.
    pub from: i64,
    /// The revision of the last answer to its client's request for progress. Only a compaction makes it go on from
    /// there: etcd before 3.5.8 gives that answer ahead of events.
    pub told: i64,
    /// Whether it gets progress messages.
    pub progress: bool,
    /// Whether its messages are split.
    pub fragment: bool,
}

/// A request that is not answered yet.
#[derive(Clone, Debug)]
pub enum Waiting {
    /// A new watch, for which the member is asked to make a watcher.
    Create {
        /// The watcher.
        share: WatchId,
        /// The id that the client wants; none: any.
        name: Option<WatchId>,
        /// See [`Watch`].
        progress: bool,
        /// See [`Watch`].
        fragment: bool,
    },
    /// The end of a watch.
    Cancel(WatchId),
    /// A progress message.
    Progress,
}

impl Waiting {
    /// A request to create a watch.
    pub fn create(share: WatchId, request: &WatchCreateRequest) -> Self {
        let name = Some(WatchId(request.watch_id)).filter(|name| name.0 != 0);
        let WatchCreateRequest { progress_notify: progress, fragment, .. } = *request;
        Self::Create { share, name, progress, fragment }
    }
}

impl Client {
    /// The id for a new watch, as a member gives it.
    pub fn name(&mut self, wanted: Option<WatchId>) -> Result<WatchId, Refused> {
        self.ids.name(wanted, |name| self.watches.contains_key(&name))
    }

    /// Removes a watch that it has canceled.
    pub fn cancel(&mut self, name: WatchId) -> Option<Watch> {
        self.watches.remove(&name).inspect(|watch| _ = self.lagging.remove(&(watch.from, name)))
    }

    /// Has a watch wait with the events from a revision on. Returns the watcher that it had.
    pub fn lag(&mut self, name: WatchId, from: i64) -> Option<WatchId> {
        self.lagging.insert((from, name));
        let watch =
            self.watches.get_mut(&name).expect("a watcher knows only watches that are there");
        watch.from = from;
        watch.share.take()
    }

    /// Takes the waiting watch that is furthest behind, if at most so many bytes are not read.
    pub fn next_lagging(&mut self, unread: usize) -> Option<WatchId> {
        (self.queued <= unread).then(|| self.lagging.pop_first()).flatten().map(|(_, name)| name)
    }

    /// Removes a watch that the member has ended.
    pub fn end(&mut self, name: WatchId) {
        self.watches.remove(&name);
        self.ids.note_ended(name);
    }

    /// Notes a request. Returns whether the client sends too many without reading the answers.
    pub fn has_too_many_requests(&mut self, limits: Limits) -> bool {
        self.requests = if self.is_full(limits.queue) { self.requests + 1 } else { 0 };
        self.requests > limits.unread_requests || self.waiting.len() >= limits.waiting
    }

    /// Notes that it was told so many bytes.
    pub fn told(&mut self, bytes: usize) {
        self.queued += bytes;
    }

    /// Notes that it has read so many.
    pub fn read(&mut self, bytes: usize) {
        let left = self.queued.checked_sub(bytes);
        self.queued = left.expect("a client reads no more than it was told");
    }

    /// Whether it gets no more events (P4).
    pub fn is_full(&self, limit: usize) -> bool {
        self.queued >= limit
    }
}
