//! `Observe`: who leads, and each later leader and value.
//!
//! ```text
//!   Look --somebody leads--> Tell --> Wait for changes of his key --put--> Tell
//!    ^  \--nobody--> Wait for the first put under the name --put--> Tell
//!    +------------------------------------ his key is deleted
//! ```
//! Not every value is told: what changes while the observer looks anew shows only as the newest.
//!
//! Invariants:
//! - Y3. Leaders and values are told in their order, and none twice in a row. The next leader's key may well be
//!   older than the last value of the one before.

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
pub struct Observer {
    name: Bytes,
    /// What the client is still to be told.
    news: VecDeque<Result<Response, Failure>>,
    /// The key of the leader that was told last, and when it was written.
    last: Option<(Bytes, i64)>,
    stage: Stage,
}

#[derive(Debug)]
enum Stage {
    Look,
    /// For changes of the leader's key from this revision on.
    WaitForChange(Bytes, i64),
    /// For the first leader.
    WaitForLeader(i64),
    Done,
}

impl Observer {
    pub fn new(name: &[u8]) -> Self {
        Self {
            name: Bytes::copy_from_slice(name),
            news: VecDeque::new(),
            last: None,
            stage: Stage::Look,
        }
    }

    pub fn next(&self) -> Next {
        if let Some(news) = self.news.front() {
            return Next::Tell(news.clone());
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
            Stage::Look => Next::Call(keys::read([keys::oldest(&self.name)])),
            Stage::WaitForChange(key, from) => watch(key.clone(), Bytes::new(), *from),
            Stage::WaitForLeader(from) => {
                let (key, end) = keys::under(&self.name);
                watch(key, end, *from)
            }
            Stage::Done => Next::Done,
        }
    }

    pub fn answered(&mut self, answer: Result<router::Response, CallFailure>) {
        if self.is_done() {
            return;
        }
        let txn = match answer {
            Ok(response) => keys::txn(response),
            Err(CallFailure::Unavailable(Unavailable::LeaderChanged)) => return,
            Err(why) => return self.fail(why.into()),
        };
        let from = keys::revision(&txn.header) + 1;
        self.stage = match keys::pairs(txn.responses).next().flatten() {
            Some(leader) => {
                let key = leader.key.clone();
                self.tell(txn.header, leader);
                Stage::WaitForChange(key, from)
            }
            None => Stage::WaitForLeader(from),
        };
    }

    pub fn watched(&mut self, message: &WatchResponse) {
        if self.is_done() {
            return;
        }
        if message.canceled {
            self.stage = Stage::Look; // A compaction was faster, or a right is gone.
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
                Stage::WaitForChange(..) if !is_put => self.stage = Stage::Look,
                Stage::WaitForChange(..) => self.tell(message.header, kv.clone()),
                Stage::WaitForLeader(_) if is_put && !is_undone() => {
                    let revision = kv.mod_revision;
                    let header = message.header.map(|header| ResponseHeader { revision, ..header });
                    self.tell(header, kv.clone());
                    self.stage = Stage::WaitForChange(kv.key.clone(), revision + 1);
                    return; // The rest may be about others. The new watch tells what is about him.
                }
                Stage::WaitForLeader(_) => {}
                Stage::Look | Stage::Done => return,
            }
        }
    }

    pub fn unwatched(&mut self, why: CallFailure) {
        if !self.is_done() {
            self.fail(why.into());
        }
    }

    pub fn told(&mut self, received: bool) {
        self.news.pop_front();
        if !received {
            self.give_up();
        }
    }

    pub fn give_up(&mut self) {
        self.news.clear();
        self.stage = Stage::Done;
    }

    /// Whether it has ended, or its client has gone. What was under way may still come, and changes nothing.
    fn is_done(&self) -> bool {
        matches!(self.stage, Stage::Done)
    }

    fn tell(&mut self, header: Option<ResponseHeader>, kv: KeyValue) {
        let this = Some((kv.key.clone(), kv.mod_revision));
        if this != self.last {
            self.last = this;
            self.news.push_back(Ok(Response::Leader(LeaderResponse { header, kv: Some(kv) })));
        }
    }

    fn fail(&mut self, why: Failure) {
        self.news.push_back(Err(why));
        self.stage = Stage::Done;
    }
}
