//! `RangeStream` returns the same result as `Range`, in pages, even to a slow client.

use quorate_core::api::etcdserverpb::range_request::{SortOrder, SortTarget};
use quorate_core::api::etcdserverpb::{
    CompactionRequest, RangeRequest, RangeResponse, RangeStreamResponse,
};
use tonic::{Code, Status};

use crate::common::raw::{Connection, End, Stream};
use crate::common::{Client, Server, quorate, run_to_exit};

/// Enough keys for several pages.
const KEYS: usize = 2500;

async fn filled(server: &mut Server, bytes: usize) -> Client {
    server.run();
    let client = server.client().await;
    let puts = (0..KEYS).map(|n| {
        let client = client.clone();
        tokio::spawn(async move {
            client.put(&format!("k{n:05}"), &"v".repeat(n % 7 * bytes / 4)).await.unwrap()
        })
    });
    for put in puts.collect::<Vec<_>>() {
        put.await.unwrap();
    }
    client
}

fn all() -> RangeRequest {
    RangeRequest { key: "k".into(), range_end: "l".into(), ..Default::default() }
}

async fn streamed(client: &Client, range: RangeRequest) -> Result<Vec<RangeResponse>, Status> {
    let mut pages = client.kv.clone().range_stream(range).await?.into_inner();
    let mut all = Vec::new();
    while let Some(page) = pages.message().await? {
        all.push(page.range_response.unwrap());
    }
    Ok(all)
}

/// Merges pages as a client would.
fn merged(pages: Vec<RangeResponse>) -> RangeResponse {
    let mut whole = RangeResponse::default();
    for page in pages {
        whole.kvs.extend(page.kvs);
        whole.header = page.header.or(whole.header);
        whole.more |= page.more;
        whole.count = whole.count.max(page.count);
    }
    whole
}

#[tokio::test(flavor = "multi_thread")]
async fn merged_pages_equal_the_range_response() {
    let mut server = Server::single();
    let client = filled(&mut server, 1000).await;
    let past = client.put("k00000", "new").await.unwrap() - 700;
    client.delete("k00001").await.unwrap();
    let cases = [
        ("everything", all()),
        ("what was", RangeRequest { revision: past, ..all() }),
        ("a limit", RangeRequest { limit: 1700, ..all() }),
        ("a small limit", RangeRequest { limit: 1, ..all() }),
        ("a limit long ago", RangeRequest { limit: 3, revision: past, ..all() }),
        ("just enough", RangeRequest { limit: KEYS as i64 - 1, ..all() }),
        ("keys", RangeRequest { keys_only: true, ..all() }),
        ("a count", RangeRequest { count_only: true, ..all() }),
        ("a count long ago", RangeRequest { count_only: true, revision: past, limit: 2, ..all() }),
        ("one key", RangeRequest { key: "k00007".into(), ..Default::default() }),
        (
            "the count of one key",
            RangeRequest { key: "k00007".into(), count_only: true, ..Default::default() },
        ),
        ("nothing", RangeRequest { key: "x".into(), serializable: true, ..Default::default() }),
        ("all keys", RangeRequest { key: "\0".into(), range_end: "\0".into(), ..all() }),
    ];
    for (case, range) in cases {
        let pages = streamed(&client, range.clone()).await.unwrap();
        let (last, others) = pages.split_last().unwrap();
        assert!(last.header.is_some(), "{case}");
        let bare = |page: &RangeResponse| page.header.is_none() && !page.more && page.count == 0;
        assert!(others.iter().all(|page| bare(page) && !page.kvs.is_empty()), "{case}");
        assert!(range != all() || others.len() > 2, "{} pages", pages.len());
        let whole = client.range(range).await.unwrap();
        assert!(merged(pages) == whole, "{case}: {} of {}", whole.kvs.len(), whole.count);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn unsupported_options_are_rejected_with_etcds_messages() {
    let mut server = Server::single();
    server.run();
    let client = server.client().await;
    let sorted = |order: SortOrder, target: SortTarget| RangeRequest {
        sort_order: order.into(),
        sort_target: target.into(),
        ..all()
    };
    let order = "RangeStream does not support custom sort orders";
    let filters = "RangeStream does not support revision filters";
    for (range, code, text) in [
        (sorted(SortOrder::Descend, SortTarget::Key), Code::Unimplemented, order),
        (sorted(SortOrder::Ascend, SortTarget::Mod), Code::Unimplemented, order),
        (sorted(SortOrder::None, SortTarget::Create), Code::Unimplemented, order),
        (RangeRequest { max_mod_revision: 3, ..all() }, Code::Unimplemented, filters),
        (RangeRequest::default(), Code::InvalidArgument, "etcdserver: key is not provided"),
        (
            RangeRequest { revision: 99, ..all() },
            Code::OutOfRange,
            "etcdserver: mvcc: required revision is a future revision",
        ),
    ] {
        let status = streamed(&client, range).await.unwrap_err();
        assert_eq!((status.code(), status.message()), (code, text));
    }
    for range in
        [sorted(SortOrder::Ascend, SortTarget::Key), sorted(SortOrder::None, SortTarget::Key)]
    {
        assert!(streamed(&client, range).await.is_ok());
    }
}

/// Opens a stream with a 64 KiB window, and reads its first page.
async fn slow_reader(server: &Server) -> (Connection, Stream, RangeResponse) {
    let mut connection = Connection::open(&server.client_url).await;
    let mut stream = connection.stream("KV/RangeStream").await;
    stream.send(&all());
    stream.finish();
    let first: RangeStreamResponse = stream.next().await.unwrap();
    (connection, stream, first.range_response.unwrap())
}

async fn rest(mut stream: Stream, first: RangeResponse) -> (RangeResponse, End) {
    let mut pages = vec![first];
    loop {
        match stream.next::<RangeStreamResponse>().await {
            Ok(page) => pages.push(page.range_response.unwrap()),
            Err(end) => return (merged(pages), end),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_client_sees_one_revision_even_if_that_is_compacted() {
    let mut server = Server::single();
    let client = filled(&mut server, 2000).await;
    let before = client.range(all()).await.unwrap();
    let (_open, stream, first) = slow_reader(&server).await;
    let (_other, compacted, beginning) = slow_reader(&server).await;
    assert!(first.kvs.len() < KEYS / 2, "{} in the first page", first.kvs.len());
    for n in (0..KEYS).step_by(2) {
        client.delete(&format!("k{n:05}")).await.unwrap();
    }
    let revision = client.put("k99999", "").await.unwrap();
    let (whole, end) = rest(stream, first).await;
    assert_eq!(end.message(), "");
    assert!(whole == before, "{} of {} pairs", whole.kvs.len(), before.kvs.len());

    let compact = CompactionRequest { revision, physical: true };
    client.kv.clone().compact(compact).await.unwrap();
    let (whole, end) = rest(compacted, beginning).await;
    assert_eq!(end.message(), "");
    assert!(whole == before, "{} of {} pairs", whole.kvs.len(), before.kvs.len());
}

#[tokio::test(flavor = "multi_thread")]
async fn ctl_shows_the_same_with_and_without_pages() {
    let mut server = Server::single();
    filled(&mut server, 500).await;
    let get = |options: &[&str]| {
        let mut command = quorate();
        command.args(["ctl", "--endpoints", &server.client_url, "get", "k", "--prefix"]);
        command.args(options);
        run_to_exit(command)
    };
    for options in [
        &[][..],
        &["--print-value-only"],
        &["--keys-only", "--limit=2000"],
        &["-w", "json"],
        &["-w", "fields", "--count-only"],
    ] {
        let (unary, paged) = (get(options), get(&[options, &["--stream"]].concat()));
        assert_eq!(unary.0, Some(0));
        assert!(unary == paged, "{options:?}: {} and {}", unary.1.len(), paged.1.len());
    }
    let (code, text) = get(&["--stream", "--order=DESCEND"]);
    assert_eq!(code, Some(1));
    assert!(text.contains("RangeStream does not support custom sort orders"), "{text}");
}
