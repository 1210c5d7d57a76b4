//! `Observe`, which streams an election's current leader, and later leaders and values.
//!
//! ```text
//!   Read --leader--> send --> watch the leader's key --put--> send
//!    ^  \--no leader--> watch for the first put under the name --put--> send
//!    +------------------------------------ the leader's key is deleted
//! ```
//! Values can be skipped: of the changes made while the observer rereads, it sends only the latest.
//!
//! Leaders and values are sent in order, and never twice in a row. The next leader's key may be
//! older than the previous leader's last value.

use alloc::collections::VecDeque;
use alloc::vec;

use bytes::Bytes;

use super::{Failure, Next, Response, keys};
use crate::api::etcdserverpb::{ResponseHeader, WatchCreateRequest, WatchResponse};
use crate::api::mvccpb::KeyValue;
use crate::api::mvccpb::event::EventType;
use crate::api::v3electionpb::LeaderResponse;
use crate::api::{Failure as CallFailure, Unavailable};
use crate::router;

/// The progress of one observer.
#[derive(Debug)]
pub(crate) struct Observer {
    name: Bytes,
    /// Responses not yet sent to the client.
    pending: VecDeque<Result<Response, Failure>>,
    /// The key and mod revision of the last reported leader.
    last: Option<(Bytes, i64)>,
    stage: Stage,
}

#[derive(Debug)]
enum Stage {
    Read,
    /// Watching the leader's key from this revision.
    WaitForChange(Bytes, i64),
    /// Watching for the first leader from this revision.
    WaitForLeader(i64),
    Done,
}

impl Observer {
    pub(crate) fn new(name: &[u8]) -> Self {
        Self {
            name: Bytes::copy_from_slice(name),
            pending: VecDeque::new(),
            last: None,
            stage: Stage::Read,
        }
    }

    pub(crate) fn next(&self) -> Next {
        if let Some(response) = self.pending.front() {
            return Next::Tell(response.clone());
        }
        let watch = |key, range_end, from| {
            Next::Watch(vec![WatchCreateRequest {
                key,
                range_end,
                start_revision: from,
                ..WatchCreateRequest::default()
            }])
        };
        match &self.stage {
            Stage::Read => Next::Call(keys::read([keys::oldest(&self.name)])),
            Stage::WaitForChange(key, from) => watch(key.clone(), Bytes::new(), *from),
            Stage::WaitForLeader(from) => {
                let (key, end) = keys::prefix_range(&self.name);
                watch(key, end, *from)
            }
            Stage::Done => Next::Done,
        }
    }

    pub(crate) fn on_response(&mut self, result: Result<router::Response, CallFailure>) {
        if self.is_done() {
            return;
        }
        let txn = match result {
            Ok(response) => keys::txn(response),
            Err(CallFailure::Unavailable(Unavailable::LeaderChanged)) => return,
            Err(error) => return self.fail(error.into()),
        };
        let from = keys::revision(&txn.header) + 1;
        self.stage = match keys::first_kvs(txn.responses).next().flatten() {
            Some(leader) => {
                let key = leader.key.clone();
                self.report_leader(txn.header, leader);
                Stage::WaitForChange(key, from)
            }
            None => Stage::WaitForLeader(from),
        };
    }

    pub(crate) fn on_watch_response(&mut self, message: &WatchResponse) {
        if self.is_done() {
            return;
        }
        if message.canceled {
            self.stage = Stage::Read; // Compacted, or a permission was revoked.
            return;
        }
        for (position, event) in message.events.iter().enumerate() {
            let Some(kv) = &event.kv else { continue };
            // A transaction may delete a key that it has just put (TX-17).
            let is_undone = || {
                let later = message.events[position + 1..].iter().filter_map(|it| it.kv.as_ref());
                let mut same = later.take_while(|later| later.mod_revision == kv.mod_revision);
                same.any(|later| later.key == kv.key)
            };
            let is_put = event.r#type() == EventType::Put;
            match &self.stage {
                Stage::WaitForChange(..) if !is_put => self.stage = Stage::Read,
                Stage::WaitForChange(..) => self.report_leader(message.header, kv.clone()),
                Stage::WaitForLeader(_) if is_put && !is_undone() => {
                    let revision = kv.mod_revision;
                    let header = message.header.map(|header| ResponseHeader { revision, ..header });
                    self.report_leader(header, kv.clone());
                    self.stage = Stage::WaitForChange(kv.key.clone(), revision + 1);
                    return; // The new watch redelivers this key's remaining events.
                }
                Stage::WaitForLeader(_) => {}
                Stage::Read | Stage::Done => return,
            }
        }
    }

    pub(crate) fn on_watch_error(&mut self, error: CallFailure) {
        if !self.is_done() {
            self.fail(error.into());
        }
    }

    pub(crate) fn on_sent(&mut self, received: bool) {
        self.pending.pop_front();
        if !received {
            self.give_up();
        }
    }

    pub(crate) fn give_up(&mut self) {
        self.pending.clear();
        self.stage = Stage::Done;
    }

    /// Whether the call has failed or was canceled. Late results are then ignored.
    fn is_done(&self) -> bool {
        matches!(self.stage, Stage::Done)
    }

    fn report_leader(&mut self, header: Option<ResponseHeader>, kv: KeyValue) {
        let this = Some((kv.key.clone(), kv.mod_revision));
        if this != self.last {
            self.last = this;
            self.pending.push_back(Ok(Response::Leader(LeaderResponse { header, kv: Some(kv) })));
        }
    }

    fn fail(&mut self, error: Failure) {
        self.pending.push_back(Err(error));
        self.stage = Stage::Done;
    }
}
