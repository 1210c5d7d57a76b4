//! Builders for handwritten histories, with one line per operation: its number, its time range, the
//! request and the outcome.
//!
//! ```text
//! put(1, 10..20, "a", "x").wrote(2)                           acknowledged at revision 2
//! get(2, 30..40, "a").returns(2, &[kv("a", "x", 2, 2, 1)])    create, mod, version
//! put(3, 50..60, "a", "y").timed_out()                        no response
//! ```
//!
//! By default, each operation has its own client.

use std::num::NonZeroU64;
use std::ops::Range;

use quorate_checks::history::{
    ByteString, ClientId, CompactRequest, CompactResponse, DeleteRangeRequest, DeleteRangeResponse,
    History, KeyValue, Lease, Micros, OpNumber, Operation, Outcome, PutRequest, PutResponse,
    RangeRequest, RangeResponse, Rejection, Request, Response, Revision, StreamId, TxnOperation,
    TxnRequest, TxnResponse, TxnResult, Watch, WatchEnd, WatchEvent, WatchMessage, WatchNumber,
    WatchRequest,
};
use quorate_checks::linearizable::guided::Passes;
use quorate_checks::linearizable::{Budget, Fault, Flaw, OrderFault, Verdict, guided, wgl};

/// An operation that has no outcome yet.
pub(crate) struct OperationBuilder {
    number: u64,
    client: u64,
    times: Range<u64>,
    request: Request,
}

pub(crate) fn put(number: u64, times: Range<u64>, key: &str, value: &str) -> OperationBuilder {
    let (key, value) = (ByteString::from(key), ByteString::from(value));
    draft(number, times, Request::Put(PutRequest { key, value, ..PutRequest::default() }))
}

pub(crate) fn get(number: u64, times: Range<u64>, key: &str) -> OperationBuilder {
    range(number, times, key, "")
}

pub(crate) fn range(number: u64, times: Range<u64>, key: &str, end: &str) -> OperationBuilder {
    let (key, range_end) = (ByteString::from(key), ByteString::from(end));
    draft(number, times, Request::Range(RangeRequest { key, range_end, ..Default::default() }))
}

pub(crate) fn delete(number: u64, times: Range<u64>, key: &str, end: &str) -> OperationBuilder {
    let (key, range_end) = (ByteString::from(key), ByteString::from(end));
    let request = DeleteRangeRequest { key, range_end, prev_kv: false };
    draft(number, times, Request::DeleteRange(request))
}

fn draft(number: u64, times: Range<u64>, request: Request) -> OperationBuilder {
    OperationBuilder { number, client: number, times, request }
}

pub(crate) fn txn_puts(number: u64, times: Range<u64>, puts: &[(&str, &str)]) -> OperationBuilder {
    let put = |(key, value): &(&str, &str)| {
        let (key, value) = (ByteString::from(*key), ByteString::from(*value));
        TxnOperation::Put(PutRequest { key, value, ..PutRequest::default() })
    };
    let success = puts.iter().map(put).collect();
    draft(number, times, Request::Txn(TxnRequest { success, ..TxnRequest::default() }))
}

pub(crate) fn compact(number: u64, times: Range<u64>, revision: i64) -> OperationBuilder {
    let revision = Revision(revision);
    draft(number, times, Request::Compact(CompactRequest { revision, physical: false }))
}

pub(crate) fn request(number: u64, times: Range<u64>, request: Request) -> OperationBuilder {
    draft(number, times, request)
}

/// Builds a watch whose messages arrive 1 us apart, starting at 100 us.
pub(crate) struct WatchBuilder(Watch);

pub(crate) fn watching(number: u64, key: &str, end: &str) -> WatchBuilder {
    let (key, range_end) = (ByteString::from(key), ByteString::from(end));
    WatchBuilder(Watch {
        number: WatchNumber(number),
        client: ClientId(number),
        stream: StreamId(number),
        endpoint: None,
        invoked: Micros(99),
        request: WatchRequest { key, range_end, ..WatchRequest::default() },
        messages: vec![WatchMessage {
            at: Micros(100),
            revision: Revision(1),
            watch_id: 0,
            created: true,
            canceled: false,
            compact_revision: None,
            cancel_reason: String::new(),
            fragment: false,
            events: vec![],
        }],
        end: WatchEnd::Running,
    })
}

impl WatchBuilder {
    pub(crate) fn watch(self) -> Watch {
        self.0
    }

    pub(crate) fn from(mut self, start: i64) -> Self {
        self.0.request.start_revision = Some(Revision(start));
        self
    }

    pub(crate) fn created_at(mut self, revision: i64) -> Self {
        self.0.messages[0].revision = Revision(revision);
        self
    }

    pub(crate) fn at(mut self, at: u64) -> Self {
        self.0.messages[0].at = Micros(at);
        self
    }

    pub(crate) fn no_delete(mut self) -> Self {
        self.0.request.no_delete = true;
        self
    }

    pub(crate) fn prev(mut self) -> Self {
        self.0.request.prev_kv = true;
        self
    }

    pub(crate) fn allow_fragments(mut self) -> Self {
        self.0.request.fragment = true;
        self
    }

    fn message(mut self, revision: i64, change: impl FnOnce(&mut WatchMessage)) -> Self {
        let last = self.0.messages.last().expect("the first is there");
        let mut message = WatchMessage {
            at: Micros(last.at.0 + 1),
            revision: Revision(revision),
            created: false,
            canceled: false,
            compact_revision: None,
            fragment: false,
            events: vec![],
            ..last.clone()
        };
        change(&mut message);
        self.0.messages.push(message);
        self
    }

    pub(crate) fn receives(self, revision: i64, events: &[WatchEvent]) -> Self {
        self.message(revision, |message| message.events = events.to_vec())
    }

    pub(crate) fn fragment(self, revision: i64, events: &[WatchEvent]) -> Self {
        self.message(revision, |message| {
            message.events = events.to_vec();
            message.fragment = true;
        })
    }

    pub(crate) fn progress(self, revision: i64) -> Self {
        self.message(revision, |_| {})
    }

    pub(crate) fn cancels(self, revision: i64) -> Self {
        self.message(revision, |message| message.canceled = true)
    }

    pub(crate) fn compacted(self, compact_revision: i64) -> Self {
        self.message(0, |message| {
            message.canceled = true;
            message.compact_revision = Some(Revision(compact_revision));
        })
    }
}

pub(crate) fn kv(key: &str, value: &str, create: i64, modified: i64, version: i64) -> KeyValue {
    KeyValue {
        key: ByteString::from(key),
        value: ByteString::from(value),
        create_revision: Revision(create),
        mod_revision: Revision(modified),
        version,
        lease: None,
    }
}

impl OperationBuilder {
    pub(crate) fn by(self, client: u64) -> Self {
        Self { client, ..self }
    }

    fn change(mut self, change: impl FnOnce(&mut RangeRequest)) -> Self {
        match &mut self.request {
            Request::Range(range) => change(range),
            other => panic!("only ranges have this: {other}"),
        }
        self
    }

    pub(crate) fn limit(self, limit: u64) -> Self {
        self.change(|range| range.limit = NonZeroU64::new(limit))
    }

    pub(crate) fn at(self, revision: i64) -> Self {
        self.change(|range| range.revision = Some(Revision(revision)))
    }

    pub(crate) fn serializable(self) -> Self {
        self.change(|range| range.serializable = true)
    }

    pub(crate) fn count_only(self) -> Self {
        self.change(|range| range.count_only = true)
    }

    pub(crate) fn keys_only(self) -> Self {
        self.change(|range| range.keys_only = true)
    }

    /// Attaches a put to a lease.
    pub(crate) fn leased(mut self, lease: i64) -> Self {
        match &mut self.request {
            Request::Put(put) => put.lease = Lease::new(lease),
            other => panic!("only puts have this: {other}"),
        }
        self
    }

    /// Sets `prev_kv` on a write.
    pub(crate) fn prev(mut self) -> Self {
        match &mut self.request {
            Request::Put(put) => put.prev_kv = true,
            Request::DeleteRange(delete) => delete.prev_kv = true,
            other => panic!("only writes have this: {other}"),
        }
        self
    }

    fn finish(self, outcome: impl FnOnce(Micros) -> Outcome) -> Operation {
        Operation {
            number: OpNumber(self.number),
            client: ClientId(self.client),
            endpoint: None,
            invoked: Micros(self.times.start),
            request: self.request,
            outcome: outcome(Micros(self.times.end)),
        }
    }

    fn succeed(self, response: Response) -> Operation {
        self.finish(|returned| Outcome::Ok { returned, response })
    }

    /// Completes a put that created `revision`.
    pub(crate) fn wrote(self, revision: i64) -> Operation {
        self.replaced(revision, None)
    }

    /// Completes a put that created `revision` and returned `prev_kv`.
    pub(crate) fn replaced(self, revision: i64, prev_kv: Option<KeyValue>) -> Operation {
        self.succeed(Response::Put(PutResponse { revision: Revision(revision), prev_kv }))
    }

    /// Completes a range request with an untruncated result.
    pub(crate) fn returns(self, revision: i64, kvs: &[KeyValue]) -> Operation {
        self.returns_page(revision, kvs, false, kvs.len() as i64)
    }

    /// Completes a range request with explicit `more` and `count`.
    pub(crate) fn returns_page(
        self,
        revision: i64,
        kvs: &[KeyValue],
        more: bool,
        count: i64,
    ) -> Operation {
        let revision = Revision(revision);
        self.succeed(Response::Range(RangeResponse { revision, kvs: kvs.to_vec(), more, count }))
    }

    /// Completes a delete that removed `deleted` keys.
    pub(crate) fn deleted(self, revision: i64, deleted: i64) -> Operation {
        self.deleted_with_prev(revision, deleted, &[])
    }

    /// Completes a delete that also returned `prev_kvs`.
    pub(crate) fn deleted_with_prev(
        self,
        revision: i64,
        deleted: i64,
        prev_kvs: &[KeyValue],
    ) -> Operation {
        let (revision, prev_kvs) = (Revision(revision), prev_kvs.to_vec());
        self.succeed(Response::DeleteRange(DeleteRangeResponse { revision, deleted, prev_kvs }))
    }

    /// Completes a transaction of puts that created `revision`.
    pub(crate) fn txn_wrote(self, revision: i64) -> Operation {
        let Request::Txn(txn) = &self.request else { panic!("only transactions have this") };
        let revision = Revision(revision);
        let put = |_| TxnResult::Put(PutResponse { revision, prev_kv: None });
        let responses = txn.success.iter().map(put).collect();
        self.succeed(Response::Txn(TxnResponse { revision, succeeded: true, responses }))
    }

    /// Completes a compaction with `revision` in its header.
    pub(crate) fn compacted_at(self, revision: i64) -> Operation {
        self.succeed(Response::Compact(CompactResponse { revision: Revision(revision) }))
    }

    pub(crate) fn with_response(self, response: Response) -> Operation {
        self.succeed(response)
    }

    pub(crate) fn rejected(self) -> Operation {
        self.rejected_with("etcdserver: too many requests")
    }

    pub(crate) fn rejected_with(self, message: &str) -> Operation {
        let rejection = Rejection { code: "Unknown".to_owned(), message: message.to_owned() };
        self.finish(|returned| Outcome::Rejected { returned, rejection })
    }

    pub(crate) fn timed_out(self) -> Operation {
        self.finish(|_| Outcome::Unknown { why: "timeout".to_owned() })
    }
}

pub(crate) fn history(operations: Vec<Operation>) -> History {
    History::new(operations).expect("well formed")
}

/// Asserts that both checkers accept the history. Returns how many indeterminate writes took
/// effect.
pub(crate) fn legal(operations: Vec<Operation>) -> usize {
    let history = history(operations);
    let verdict = guided::check(&history, Budget::default(), Passes::InTurn);
    let Verdict::Linearizable(counters) = verdict else { panic!("guided: {verdict}") };
    let verdict = wgl::check(&history, Budget::default());
    assert!(matches!(verdict, Verdict::Linearizable(_)), "wgl: {verdict}");
    counters.took_effect
}

/// Asserts that both checkers reject the history, and that the guided one names the `blamed`
/// operations. Returns its rejection.
pub(crate) fn illegal(operations: Vec<Operation>, blamed: &[u64]) -> Fault {
    let history = history(operations);
    let verdict = wgl::check(&history, Budget::default());
    assert!(matches!(verdict, Verdict::Illegal(_)), "wgl: {verdict}");
    let verdict = guided::check(&history, Budget::default(), Passes::InTurn);
    let Verdict::Illegal(fault) = verdict else { panic!("guided: {verdict}") };
    let numbers: Vec<u64> = fault.operations().iter().map(|number| number.0).collect();
    assert_eq!(numbers, blamed, "{fault}");
    *fault
}

/// Like `illegal`, but expects an order violation.
pub(crate) fn order_fault(operations: Vec<Operation>, blamed: &[u64]) -> OrderFault {
    match illegal(operations, blamed) {
        Fault::Order(fault) => fault,
        other @ (Fault::Content(_) | Fault::NoPlacement(..) | Fault::NoOrder { .. }) => {
            panic!("{other}")
        }
    }
}

/// Like `illegal`, but expects a content violation.
pub(crate) fn flaw(operations: Vec<Operation>, blamed: &[u64]) -> Flaw {
    match illegal(operations, blamed) {
        Fault::Content(fault) => fault.flaw,
        other @ (Fault::Order(_) | Fault::NoPlacement(..) | Fault::NoOrder { .. }) => {
            panic!("{other}")
        }
    }
}
