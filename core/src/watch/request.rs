//! Decodes watch create requests. Wire sentinels become enums and options, and keys are copied so
//! that the receive buffer can be freed.

use alloc::sync::Arc;
use core::fmt;

use super::WatchId;
use super::intervals::{End, Interval};
use crate::api::KeyRange;
use crate::api::RequestError;
use crate::api::etcdserverpb::WatchCreateRequest;
use crate::api::etcdserverpb::watch_create_request::FilterType;

/// A request to create a watcher.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CreateRequest {
    /// The keys to watch.
    pub keys: Keys,
    /// The start revision, or `None` for the next revision (WA-5).
    pub start: Option<i64>,
    /// The events to deliver.
    pub filter: Filter,
    /// Whether long messages are split into fragments (WA-13).
    pub fragment: bool,
    /// Whether to send periodic progress notifications while idle (WA-15).
    pub progress: bool,
    /// The requested ID, or `None` to allocate one (WA-3).
    pub id: Option<WatchId>,
}

/// Watched keys. Cloning shares them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Keys {
    /// One key.
    One(Arc<[u8]>),
    /// An interval.
    Interval(Interval),
}

/// Selects a watcher's events and their contents. Watchers with equal filters and keys receive
/// identical bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Filter {
    /// Whether to deliver puts (`NOPUT` is not set).
    pub puts: bool,
    /// Whether to deliver deletes (`NODELETE` is not set).
    pub deletes: bool,
    /// Whether events include `prev_kv` (WA-9).
    pub previous: bool,
}

/// Why a create request is rejected.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WatchRejection {
    /// The key range is empty (WA-4).
    EmptyRange,
    /// The start revision is negative (WA-6).
    NegativeStart,
    /// The stream has a watcher with this ID (WA-3).
    DuplicateId,
    /// The client is not authenticated or lacks permission to read the keys, or this member is corrupt.
    Denied(RequestError),
}

impl CreateRequest {
    /// Decodes a create request.
    pub fn read(request: &WatchCreateRequest) -> Result<Self, WatchRejection> {
        if request.start_revision < 0 {
            return Err(WatchRejection::NegativeStart);
        }
        // An empty key stands for the smallest one (WA-4).
        let key = if request.key.is_empty() { &[0] } else { &request.key[..] };
        let keys =
            Keys::of(KeyRange::new(key, &request.range_end)).ok_or(WatchRejection::EmptyRange)?;
        let filters = |filter: FilterType| request.filters.contains(&(filter as i32));
        Ok(Self {
            keys,
            start: Some(request.start_revision).filter(|start| *start > 0),
            filter: Filter {
                puts: !filters(FilterType::Noput),
                deletes: !filters(FilterType::Nodelete),
                previous: request.prev_kv,
            },
            fragment: request.fragment,
            progress: request.progress_notify,
            id: Some(WatchId(request.watch_id)).filter(|id| id.0 != 0),
        })
    }
}

impl Keys {
    /// Copies `range`, unless it is empty.
    fn of(range: KeyRange<'_>) -> Option<Self> {
        let interval = |start: &[u8], end| Interval { start: Arc::from(start), end };
        match range {
            KeyRange::One(key) => Some(Self::One(Arc::from(key))),
            KeyRange::Span(..) if range.is_empty() => None,
            KeyRange::Span(start, end) => {
                Some(Self::Interval(interval(start, End::Before(Arc::from(end)))))
            }
            KeyRange::From(start) => Some(Self::Interval(interval(start, End::Never))),
        }
    }

    /// Borrows the keys as a range.
    #[must_use]
    pub fn range(&self) -> KeyRange<'_> {
        match self {
            Self::One(key) => KeyRange::One(key),
            Self::Interval(Interval { start, end: End::Before(end) }) => KeyRange::Span(start, end),
            Self::Interval(Interval { start, end: End::Never }) => KeyRange::From(start),
        }
    }
}

impl WatchRejection {
    /// Returns the `cancel_reason` for the client.
    #[must_use]
    pub const fn reason(self) -> &'static str {
        match self {
            Self::EmptyRange => "mvcc: watcher range is empty",
            Self::NegativeStart => RequestError::Compacted.status().1,
            Self::DuplicateId => "mvcc: duplicate watch ID provided on the WatchStream",
            // Clients match these strings exactly.
            Self::Denied(RequestError::UserEmpty) => {
                "rpc error: code = InvalidArgument desc = etcdserver: user name is empty"
            }
            Self::Denied(RequestError::InvalidToken) => {
                "rpc error: code = Unauthenticated desc = etcdserver: invalid auth token"
            }
            Self::Denied(RequestError::OldToken) => {
                "rpc error: code = InvalidArgument desc = etcdserver: revision of auth store is old"
            }
            Self::Denied(RequestError::Corrupt) => {
                "rpc error: code = DataLoss desc = etcdserver: corrupt cluster"
            }
            Self::Denied(_) => {
                "rpc error: code = PermissionDenied desc = etcdserver: permission denied"
            }
        }
    }
}

impl fmt::Display for CreateRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.keys.range())?;
        let word = |f: &mut fmt::Formatter<'_>, enabled, word| {
            if enabled { f.write_str(word) } else { Ok(()) }
        };
        if let Some(start) = self.start {
            write!(f, " from {start}")?;
        }
        if let Some(id) = self.id {
            write!(f, " as {id}")?;
        }
        word(f, !self.filter.puts, " no-put")?;
        word(f, !self.filter.deletes, " no-delete")?;
        word(f, self.filter.previous, " prev-kv")?;
        word(f, self.fragment, " fragment")?;
        word(f, self.progress, " progress")
    }
}
