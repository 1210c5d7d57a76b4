//! The client side of one watcher, from its creation to its cancellation.

use std::fmt;

use quorate_checks::history;
use quorate_core::api::etcdserverpb::{WatchCreateRequest, WatchResponse};
use quorate_core::watch::StreamId;

use crate::base::time::Micros;
use crate::cluster::record;

/// The watch numbers reserved for each operation; every restart uses one.
const WATCHES_PER_OP: u64 = 10_000;

/// A watch request, with its progress and the responses received so far.
#[derive(Debug)]
pub struct Watcher {
    op: u32,
    restarts: u64,
    client: usize,
    request: WatchCreateRequest,
    stage: Stage,
    /// The first revision that it may not have seen completely, once that is known.
    next: Option<i64>,
    messages: Vec<history::WatchMessage>,
    /// When it last received a response, excluding stream-wide progress responses.
    heard_at: Option<Micros>,
    /// When the client canceled it.
    canceled_at: Option<Micros>,
}

#[derive(Debug)]
enum Stage {
    New,
    Asked(Asked),
    Created(Asked, i64),
}

/// When the request was sent, and where to.
#[derive(Clone, Copy, Debug)]
struct Asked {
    invoked: Micros,
    stream: StreamId,
    member: usize,
    boot: u64,
}

/// The state of a watcher after a response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WatcherStatus {
    /// Still active.
    Runs,
    /// Canceled, and not to be restarted.
    Ended,
    /// Canceled because it needed revisions below this compact revision.
    Compacted(i64),
}

impl Watcher {
    pub fn new(client: usize, op: u32, request: WatchCreateRequest) -> Self {
        let next = (request.start_revision > 0).then_some(request.start_revision);
        Self {
            op,
            restarts: 0,
            client,
            request,
            stage: Stage::New,
            next,
            messages: Vec::new(),
            heard_at: None,
            canceled_at: None,
        }
    }

    pub fn op(&self) -> u32 {
        self.op
    }

    pub fn id(&self) -> Option<i64> {
        match self.stage {
            Stage::Created(_, id) => Some(id),
            Stage::New | Stage::Asked(_) => None,
        }
    }

    /// Returns whether the client requested a specific watch ID.
    pub fn chooses_id(&self) -> bool {
        self.request.watch_id != 0
    }

    pub fn is_new(&self) -> bool {
        matches!(self.stage, Stage::New)
    }

    pub fn waits_for_creation(&self) -> bool {
        matches!(self.stage, Stage::Asked(_))
    }

    pub fn is_canceled(&self) -> bool {
        self.canceled_at.is_some()
    }

    pub fn has_seen(&self, revision: i64) -> bool {
        self.next.is_some_and(|next| next > revision)
    }

    /// Returns whether the watch starts after `revision`.
    pub fn waits_for_later(&self, revision: i64) -> bool {
        self.request.start_revision > revision
    }

    /// Returns whether it requested progress notifications but has received nothing since `since`.
    pub fn is_neglected(&self, newest: i64, since: Micros) -> bool {
        let is_due = self.request.progress_notify && !self.is_canceled();
        is_due && !self.waits_for_later(newest) && self.heard_at.is_some_and(|at| at < since)
    }

    /// Marks the create request as sent, and returns it.
    pub fn begin(
        &mut self,
        now: Micros,
        stream: StreamId,
        member: usize,
        boot: u64,
    ) -> WatchCreateRequest {
        self.stage = Stage::Asked(Asked { invoked: now, stream, member, boot });
        self.request.clone()
    }

    /// Marks the watcher as canceled and returns its ID, or `None` if it has no ID yet or is
    /// already canceled.
    pub fn cancel(&mut self, now: Micros) -> Option<i64> {
        let id = self.id().filter(|_| self.canceled_at.is_none())?;
        self.canceled_at = Some(now);
        Some(id)
    }

    /// Marks the watcher as canceled if its pending create request specifies one of `ids`.
    pub fn cancel_if_asking_for(&mut self, ids: &[i64], now: Micros) {
        if self.waits_for_creation() && self.chooses_id() && ids.contains(&self.request.watch_id) {
            self.canceled_at.get_or_insert(now);
        }
    }

    /// Records a response, and returns the resulting status.
    pub fn take_in(&mut self, told: &WatchResponse, now: Micros) -> WatcherStatus {
        self.messages.push(record::watch_message(told, now));
        if told.watch_id >= 0 {
            self.heard_at = Some(now);
        }
        let shown = told.header.as_ref().map_or(0, |header| header.revision);
        if told.created && !told.canceled {
            self.on_created(told.watch_id, shown);
        } else if told.canceled {
            let overtaken = told.compact_revision > 0 && self.canceled_at.is_none();
            return if overtaken {
                WatcherStatus::Compacted(told.compact_revision)
            } else {
                WatcherStatus::Ended
            };
        } else {
            self.on_told(told, shown);
        }
        WatcherStatus::Runs
    }

    fn on_created(&mut self, id: i64, shown: i64) {
        if let Stage::Asked(asked) = self.stage {
            self.stage = Stage::Created(asked, id);
        }
        // A watch without a start revision must remember where it started (etcd #11496).
        self.next.get_or_insert(shown + 1);
    }

    /// Advances the resume revision. The last revision of a fragment may be incomplete.
    fn on_told(&mut self, told: &WatchResponse, shown: i64) {
        let last = told.events.last().and_then(|event| event.kv.as_ref());
        let seen = match last {
            Some(kv) if told.fragment => kv.mod_revision - 1,
            Some(kv) => kv.mod_revision,
            None if told.fragment => return,
            None => shown,
        };
        self.next = self.next.max(Some(seen + 1));
    }

    /// Returns a watcher that resumes after the last revision that this one has seen.
    pub fn resumed(&self) -> Self {
        self.again(self.next.unwrap_or(0))
    }

    /// Returns a copy that restarts at revision `start`; 0 watches from now on.
    pub fn again(&self, start: i64) -> Self {
        let request = WatchCreateRequest { start_revision: start, ..self.request.clone() };
        Self { restarts: self.restarts + 1, ..Self::new(self.client, self.op, request) }
    }

    /// Converts a watcher that the client or the member canceled into its history record.
    pub fn canceled(self) -> history::Watch {
        let asked = self.canceled_at.map(history::Micros);
        self.into_record(history::WatchEnd::Canceled { asked })
    }

    /// Converts the watcher into its history record.
    pub fn into_record(self, end: history::WatchEnd) -> history::Watch {
        let (Stage::Asked(asked) | Stage::Created(asked, _)) = self.stage else {
            panic!("{self} was never asked for")
        };
        history::Watch {
            number: history::WatchNumber(u64::from(self.op) * WATCHES_PER_OP + self.restarts),
            client: history::ClientId(self.client as u64),
            stream: history::StreamId(asked.stream.0),
            endpoint: Some(record::endpoint(asked.member, asked.boot)),
            invoked: history::Micros(asked.invoked),
            request: record::watch_request(&self.request),
            messages: self.messages,
            end,
        }
    }
}

impl fmt::Display for Watcher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let next = self.next.map_or_else(|| "now".to_owned(), |next| next.to_string());
        write!(f, "watch of operation {}, whose next revision is {next}", self.op)
    }
}
