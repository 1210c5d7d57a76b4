//! Differential test of watches: Quorate and etcd must send the same messages.
//!
//! The comparison ignores the cluster ID, member ID and term, and the unspecified order in which
//! the watchers of one stream receive an event. Debian ships etcd 3.4, so later changes are not
//! tested: negative start revisions, and withholding progress until all events are delivered
//! (WA-16).

use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::api::etcdserverpb::watch_request::RequestUnion;
use quorate_core::api::etcdserverpb::{
    CompactionRequest, PutRequest, RequestOp, ResponseHeader, TxnRequest, WatchCancelRequest,
    WatchCreateRequest, WatchProgressRequest, WatchResponse,
};

use crate::common::etcd::Etcd;
use crate::common::front::ProxyProcess;
use crate::common::watch::{Stream, from, one, prefix};
use crate::common::{Client, Server};

/// One of the two servers, with one stream.
struct Side {
    client: Client,
    stream: Stream,
}

/// A request that is sent to both servers.
enum Step {
    Put(&'static str, &'static str),
    Delete(&'static str),
    Txn(&'static [(&'static str, &'static str)]),
    Compact(i64),
    Watch(WatchCreateRequest),
    Cancel(i64),
    Progress,
}

impl Side {
    async fn connect(url: &str) -> Self {
        let first = WatchCreateRequest { watch_id: 99, ..one("nobody writes this") };
        let mut stream = Stream::open_with_request(url, false, Some(first)).await.unwrap();
        assert!(stream.next().await.unwrap().created);
        Self { client: Client::connect(url).await, stream }
    }

    /// Runs a step and waits for `messages` responses. Normalizes their headers and order for
    /// comparison.
    async fn run_step(&mut self, step: &Step, messages: usize) -> Vec<WatchResponse> {
        match step {
            Step::Put(key, value) => drop(self.client.put(key, value).await.unwrap()),
            Step::Delete(key) => drop(self.client.delete(key).await.unwrap()),
            Step::Txn(kvs) => self.put_in_txn(kvs).await,
            Step::Compact(revision) => {
                let compaction = CompactionRequest { revision: *revision, physical: false };
                self.client.kv.compact(compaction).await.unwrap();
            }
            Step::Watch(create) => self.stream.create(create.clone()),
            Step::Cancel(watch_id) => {
                let cancel = WatchCancelRequest { watch_id: *watch_id };
                self.stream.send(RequestUnion::CancelRequest(cancel));
            }
            Step::Progress => {
                self.stream.send(RequestUnion::ProgressRequest(WatchProgressRequest {}));
            }
        }
        let mut responses = Vec::new();
        for _ in 0..messages {
            let mut message = self.stream.next().await.unwrap();
            let revision = message.header.unwrap().revision;
            message.header = Some(ResponseHeader { revision, ..ResponseHeader::default() });
            responses.push(message);
        }
        responses.sort_by_key(|message| message.watch_id);
        responses
    }

    async fn put_in_txn(&mut self, kvs: &[(&'static str, &'static str)]) {
        let put = |(key, value): &(&'static str, &'static str)| {
            let put =
                PutRequest { key: (*key).into(), value: (*value).into(), ..Default::default() };
            RequestOp { request: Some(Op::RequestPut(put)) }
        };
        let success = kvs.iter().map(put).collect();
        self.client.kv.txn(TxnRequest { success, ..TxnRequest::default() }).await.unwrap();
    }
}

/// Returns the steps, each with the number of responses to expect. The first steps build up a
/// history, and the rest create and cancel watchers.
fn script() -> Vec<(Step, usize)> {
    use Step::{Cancel, Compact, Delete, Progress, Put, Txn, Watch};
    let previous = |request| WatchCreateRequest { prev_kv: true, ..request };
    let chosen = |watch_id, request| WatchCreateRequest { watch_id, ..request };
    let filtered = |filters, request| WatchCreateRequest { filters, ..request };
    let empty = WatchCreateRequest { range_end: "a".into(), ..one("b") };
    vec![
        (Put("k0", "0"), 0),
        (Put("k1", "1"), 0),
        (Put("k0", "2"), 0),
        (Delete("k1"), 0),
        (Put("k3", "3"), 0),
        (Txn(&[("k4", "a"), ("k5", "b"), ("x", "c")]), 0),
        (Put("k1", "again"), 0),
        (Delete("none"), 0),
        (Watch(previous(from(2, prefix("k")))), 2),
        (Watch(one("k0")), 1),
        (Watch(chosen(9, filtered(vec![0], prefix("k")))), 1),
        (Progress, 1),
        (Put("k0", ""), 2),
        (Delete("k0"), 3),
        (Txn(&[("k0", "new"), ("k4", "b")]), 2),
        (Watch(chosen(9, one("k0"))), 1),
        (Watch(empty), 1),
        (Cancel(77), 0),
        (Cancel(1), 1),
        (Cancel(0), 1),
        (Put("k0", "unseen"), 0),
        (Compact(6), 0),
        (Watch(from(5, one("k3"))), 2),
        (Watch(previous(from(6, prefix("k")))), 2),
        // A watcher that starts two revisions in the future.
        (Watch(filtered(vec![1], from(14, one("f")))), 1),
        (Put("f", "early"), 0),
        (Put("f", "in time"), 1),
        (Progress, 1),
    ]
}

#[tokio::test(flavor = "multi_thread")]
async fn watchers_receive_the_same_messages_as_from_etcd() {
    let Some(etcd) = Etcd::start("watch_against_etcd") else { return };
    let mut server = Server::single();
    server.run();
    compare(&server.client_url, &format!("http://{}", etcd.endpoint)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn watchers_receive_the_same_messages_through_a_proxy() {
    let (mut direct, mut proxied) = (Server::single(), Server::single());
    direct.run();
    proxied.run();
    let proxy = ProxyProcess::start("grpc-proxy", &[&proxied.client_url], &[]);
    compare(&proxy.url(), &direct.client_url).await;
}

/// Runs the same steps against both endpoints, and compares the responses.
async fn compare(ours: &str, theirs: &str) {
    let (mut ours, mut theirs) = (Side::connect(ours).await, Side::connect(theirs).await);
    for (index, (step, messages)) in script().iter().enumerate() {
        let [actual, expected] =
            [&mut ours, &mut theirs].map(|side| side.run_step(step, *messages));
        let (actual, expected) = tokio::join!(actual, expected);
        assert_eq!(actual, expected, "step {index}");
    }
}
