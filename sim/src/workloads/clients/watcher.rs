//! The client side of one watcher, from its creation to its cancellation.

use std::fmt;

use quorate_checks::history;
use quorate_core::api::etcdserverpb::{WatchCreateRequest, WatchResponse};
use quorate_core::watch::StreamId;
use quorate_timeline::{Category, Event, Kind, Lane, Subject};

use crate::base::subjects;
use crate::base::time::Micros;
use crate::cluster::Cluster;
use crate::cluster::record;

/// A watch request, with its progress and the responses received so far.
#[derive(Debug)]
pub(crate) struct Watcher {
    op: u32,
    client: usize,
    request: WatchCreateRequest,
    stage: Stage,
    /// The first revision that it may not have seen completely, once that is known.
    next_revision: Option<i64>,
    messages: Vec<history::WatchMessage>,
    /// When it last received a response, excluding stream-wide progress responses.
    last_response_at: Option<Micros>,
    /// When the client canceled it.
    canceled_at: Option<Micros>,
}

#[derive(Debug)]
enum Stage {
    New,
    Requested(SentRequest),
    Created(SentRequest, i64),
}

/// When the request was sent, and where to.
#[derive(Clone, Copy, Debug)]
struct SentRequest {
    /// The name of the watch in the trace and in the history.
    number: u64,
    invoked: Micros,
    stream: StreamId,
    member: usize,
    boot: u64,
}

/// The state of a watcher after a response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum WatcherStatus {
    /// Still active.
    Running,
    /// Canceled, and not to be restarted.
    Ended,
    /// Canceled because it needed revisions below this compact revision.
    Compacted(i64),
}

impl Watcher {
    pub(crate) fn new(client: usize, op: u32, request: WatchCreateRequest) -> Self {
        let next_revision = (request.start_revision > 0).then_some(request.start_revision);
        Self {
            op,
            client,
            request,
            stage: Stage::New,
            next_revision,
            messages: Vec::new(),
            last_response_at: None,
            canceled_at: None,
        }
    }

    pub(crate) fn op(&self) -> u32 {
        self.op
    }

    pub(crate) fn id(&self) -> Option<i64> {
        match self.stage {
            Stage::Created(_, id) => Some(id),
            Stage::New | Stage::Requested(_) => None,
        }
    }

    /// Returns whether the client requested a specific watch ID.
    pub(crate) fn chooses_id(&self) -> bool {
        self.request.watch_id != 0
    }

    pub(crate) fn is_new(&self) -> bool {
        matches!(self.stage, Stage::New)
    }

    pub(crate) fn waits_for_creation(&self) -> bool {
        matches!(self.stage, Stage::Requested(_))
    }

    pub(crate) fn is_canceled(&self) -> bool {
        self.canceled_at.is_some()
    }

    pub(crate) fn has_seen(&self, revision: i64) -> bool {
        self.next_revision.is_some_and(|next| next > revision)
    }

    /// Returns whether the watch starts after `revision`.
    pub(crate) fn starts_after(&self, revision: i64) -> bool {
        self.request.start_revision > revision
    }

    /// Returns whether it requested progress notifications but has received nothing since `since`.
    pub(crate) fn is_progress_overdue(&self, newest: i64, since: Micros) -> bool {
        let is_due = self.request.progress_notify && !self.is_canceled();
        is_due && !self.starts_after(newest) && self.last_response_at.is_some_and(|at| at < since)
    }

    /// Marks the create request as sent, and returns it. `process` is a member and its boot number.
    pub(crate) fn begin(
        &mut self,
        cluster: &mut Cluster,
        number: u64,
        stream: StreamId,
        process: (usize, u64),
    ) -> WatchCreateRequest {
        let (member, boot) = process;
        let invoked = cluster.now;
        self.stage = Stage::Requested(SentRequest { number, invoked, stream, member, boot });
        cluster.out.trace.add_detail(cluster.now, || {
            let request = record::watch_request(&self.request);
            let text = format!("requests watch {number} for #{} on {stream}: {request}", self.op);
            self.event(text).about([request.keys().into(), Subject::Member(member)])
        });
        self.request.clone()
    }

    /// Returns what the trace calls it, once it was requested.
    pub(crate) fn subject(&self) -> Option<Subject> {
        match self.stage {
            Stage::New => None,
            Stage::Requested(sent) | Stage::Created(sent, _) => Some(Subject::Watch(sent.number)),
        }
    }

    /// Adds an event of its client to the trace, such as its end.
    pub(crate) fn trace(&self, cluster: &mut Cluster, what: fmt::Arguments<'_>) {
        cluster.out.trace.add_detail(cluster.now, || self.event(format!("{what}: {self}")));
    }

    fn event(&self, text: String) -> Event {
        let event = Event::new(Lane::Client(self.client), Kind::Other(Category::Clients), text);
        let watcher = match self.stage {
            Stage::New | Stage::Requested(_) => None,
            Stage::Created(sent, id) => Some(subjects::watcher(sent.stream, id)),
        };
        event.about(self.subject()).about(watcher)
    }

    /// Marks the watcher as canceled and returns its ID, or `None` if it has no ID yet or is
    /// already canceled.
    pub(crate) fn cancel(&mut self, now: Micros) -> Option<i64> {
        let id = self.id().filter(|_| self.canceled_at.is_none())?;
        self.canceled_at = Some(now);
        Some(id)
    }

    /// Marks the watcher as canceled if its pending create request specifies one of `ids`.
    pub(crate) fn cancel_if_requested_id(&mut self, ids: &[i64], now: Micros) {
        if self.waits_for_creation() && self.chooses_id() && ids.contains(&self.request.watch_id) {
            self.canceled_at.get_or_insert(now);
        }
    }

    /// Records a response, and returns the resulting status.
    pub(crate) fn on_response(&mut self, response: &WatchResponse, now: Micros) -> WatcherStatus {
        self.messages.push(record::watch_message(response, now));
        if response.watch_id >= 0 {
            self.last_response_at = Some(now);
        }
        let header_revision = response.header.as_ref().map_or(0, |header| header.revision);
        if response.created && !response.canceled {
            self.on_created(response.watch_id, header_revision);
        } else if response.canceled {
            let compacted = response.compact_revision > 0 && self.canceled_at.is_none();
            return if compacted {
                WatcherStatus::Compacted(response.compact_revision)
            } else {
                WatcherStatus::Ended
            };
        } else {
            self.advance(response, header_revision);
        }
        WatcherStatus::Running
    }

    fn on_created(&mut self, id: i64, header_revision: i64) {
        if let Stage::Requested(sent) = self.stage {
            self.stage = Stage::Created(sent, id);
        }
        // A watch without a start revision must remember where it started (etcd #11496).
        self.next_revision.get_or_insert(header_revision + 1);
    }

    /// Advances the resume revision. The last revision of a fragment may be incomplete.
    fn advance(&mut self, response: &WatchResponse, header_revision: i64) {
        let last = response.events.last().and_then(|event| event.kv.as_ref());
        let seen = match last {
            Some(kv) if response.fragment => kv.mod_revision - 1,
            Some(kv) => kv.mod_revision,
            None if response.fragment => return,
            None => header_revision,
        };
        self.next_revision = self.next_revision.max(Some(seen + 1));
    }

    /// Returns a watcher that resumes after the last revision that this one has seen.
    pub(crate) fn resumed(&self) -> Self {
        self.restarted_at(self.next_revision.unwrap_or(0))
    }

    /// Returns a copy that restarts at revision `start`; 0 watches from now on.
    pub(crate) fn restarted_at(&self, start: i64) -> Self {
        let request = WatchCreateRequest { start_revision: start, ..self.request.clone() };
        Self::new(self.client, self.op, request)
    }

    /// Converts a watcher that the client or the member canceled into its history record.
    pub(crate) fn into_canceled_record(self) -> history::Watch {
        let asked = self.canceled_at.map(history::Micros);
        self.into_record(history::WatchEnd::Canceled { asked })
    }

    /// Converts the watcher into its history record.
    pub(crate) fn into_record(self, end: history::WatchEnd) -> history::Watch {
        let (Stage::Requested(sent) | Stage::Created(sent, _)) = self.stage else {
            panic!("{self} was never requested")
        };
        history::Watch {
            number: history::WatchNumber(sent.number),
            client: history::ClientId(self.client as u64),
            stream: history::StreamId(sent.stream.0),
            endpoint: Some(record::endpoint(sent.member, sent.boot)),
            invoked: history::Micros(sent.invoked),
            request: record::watch_request(&self.request),
            messages: self.messages,
            end,
        }
    }
}

impl fmt::Display for Watcher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let next = self.next_revision.map_or_else(|| "now".to_owned(), |next| next.to_string());
        match self.stage {
            Stage::New => write!(f, "the watch of #{}", self.op)?,
            Stage::Requested(sent) => write!(f, "watch {}", sent.number)?,
            Stage::Created(sent, id) => {
                write!(f, "watch {} ({} watch={id})", sent.number, sent.stream)?;
            }
        }
        write!(f, ", whose next revision is {next}")
    }
}
