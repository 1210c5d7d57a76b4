//! Bounds the AppendEntries requests that a leader pipelines to one follower.

use alloc::collections::VecDeque;

use crate::{Index, Limits};

/// A sliding window of unacknowledged requests.
#[derive(Clone, Debug)]
pub(crate) struct Inflights {
    /// The last index and the size of each request, oldest first.
    requests: VecDeque<(Index, usize)>,
    bytes: usize,
    max_requests: usize,
    max_bytes: usize,
}

impl Inflights {
    pub(crate) fn new(limits: &Limits) -> Self {
        Self {
            requests: VecDeque::new(),
            bytes: 0,
            max_requests: limits.max_inflight_appends,
            max_bytes: limits.max_inflight_bytes,
        }
    }

    pub(crate) fn max_bytes(&self) -> usize {
        self.max_bytes
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.requests.is_empty()
    }

    pub(crate) fn is_full(&self) -> bool {
        self.requests.len() >= self.max_requests || self.bytes >= self.max_bytes
    }

    #[inline]
    pub(crate) fn add(&mut self, last: Index, bytes: usize) {
        assert!(self.requests.len() < self.max_requests, "too many requests in flight");
        self.requests.push_back((last, bytes));
        self.bytes += bytes;
    }

    /// Removes the requests that an acknowledgment of `index` covers.
    #[inline]
    pub(crate) fn free_through(&mut self, index: Index) {
        while let Some((_, bytes)) = self.requests.pop_front_if(|(last, _)| *last <= index) {
            self.bytes -= bytes;
        }
        assert!(!self.is_empty() || self.bytes == 0, "an empty window has {} bytes", self.bytes);
    }

    pub(crate) fn clear(&mut self) {
        self.requests.clear();
        self.bytes = 0;
    }
}
