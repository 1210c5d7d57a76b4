//! The request router: admission, limits on waiting calls, and the revisions that responses
//! reflect.

use prost::Message as _;
use quorate_core::api::etcdserverpb::compare::CompareResult;
use quorate_core::api::etcdserverpb::downgrade_request::DowngradeAction;
use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::api::etcdserverpb::{
    CompactionRequest, Compare, DowngradeRequest, Member, PutRequest, RangeRequest, RangeResponse,
    RequestOp, TxnRequest,
};
use quorate_core::api::wire::command::Action;
use quorate_core::api::wire::{self, Command};
use quorate_core::api::{Credentials, Method, RequestError, Response as Applied, Unavailable};
use quorate_core::member::View;
use quorate_core::raft::{Entry, RoleKind};
use quorate_core::random::Random;
use quorate_core::request::{self, MAX_REQUEST_BYTES, Request as ConsensusRequest};
use quorate_core::request::{RequestLimits, RequestOutcome};
use quorate_core::router::{
    Admission, Call, Caller, Limits, MemberState, Next, Request, Response, Route, WaitLimits,
    Waiters, WriteCapacity,
};
use quorate_core::store::{RecordResponse, Step, Store};
use quorate_core::types::{
    Index, LeaseCounts, LeaseId, LeaseLife, LogId, NodeId, RequestId, Seconds, Term,
};
use quorate_testkit::single_member::LIMITS;
use quorate_testkit::single_member::propose;
use quorate_testkit::store::harness::Node;

/// A ready member of a healthy cluster.
const READY: MemberState = MemberState { ready: true, has_leader: true, learner: false };

fn id(n: u64) -> RequestId {
    RequestId { member: NodeId(1), boot: 1, n }
}

/// Returns a bootstrapped store with these keys.
fn store(keys: &[&str]) -> Store {
    let mut store = Store::new();
    let bootstrap = request::bootstrap_command(vec![Member { id: 1, ..Default::default() }]);
    store.apply(&[Entry { index: Index(1), term: Term(1), command: bootstrap }]);
    keys.iter().for_each(|key| put(&mut store, key));
    store
}

fn put(store: &mut Store, key: &str) {
    let index = store.applied().index.next();
    let put = PutRequest { key: key.to_owned().into(), ..Default::default() };
    let command = match propose(id(index.0), Action::Put(put)).unwrap() {
        ConsensusRequest::Propose(command) => command,
        other => panic!("a put became {other:?}"),
    };
    store.apply(&[Entry { index, term: Term(1), command }]);
}

/// Routes a client request with auth disabled.
fn route(request: Request) -> Result<Route, RequestError> {
    Route::new(Call::of_client(request), false, &LIMITS)
}

fn everything(serializable: bool) -> Request {
    let key: bytes::Bytes = vec![0].into();
    Request::Range(RangeRequest { range_end: key.clone(), key, serializable, ..Default::default() })
}

#[test]
fn clients_wait_for_readiness_before_getting_a_no_leader_error() {
    let client = |needs_leader| Caller::Client { needs_leader, credentials: Credentials::None };
    let no_leader = Admission::Refuse(Unavailable::NoLeader);
    let not_ready = Admission::Refuse(Unavailable::NotReady);
    let cases = [
        // caller, request, then: not ready; ready without a leader; ready with one
        (client(false), everything(true), [Admission::Wait, Admission::Enter, Admission::Enter]),
        (client(true), everything(true), [Admission::Wait, no_leader, Admission::Enter]),
        (client(true), Request::Stream, [Admission::Wait, no_leader, Admission::Enter]),
        (client(true), Request::Status, [Admission::Enter, no_leader, Admission::Enter]),
        (Caller::Health, everything(true), [Admission::Enter; 3]),
        (Caller::Health, everything(false), [not_ready, Admission::Enter, Admission::Enter]),
        (Caller::Health, Request::HashKv(0), [Admission::Enter; 3]),
        (Caller::System, Request::Resign, [Admission::Enter; 3]),
    ];
    for (caller, request, expected) in cases {
        let call = Call { caller, request };
        let states = [(false, false), (true, false), (true, true)];
        let actual = states
            .map(|(ready, has_leader)| call.admission(MemberState { ready, has_leader, ..READY }));
        assert_eq!(actual, expected, "{call:?}");
    }
}

/// A learner may lag far behind (CL-10).
#[test]
fn a_learner_serves_only_local_requests() {
    for (request, expected) in [
        (everything(true), Admission::Enter),
        (everything(false), Admission::Refuse(Unavailable::Learner)),
        (Request::Status, Admission::Enter),
        (Request::Permit(Method::Snapshot), Admission::Enter),
        (Request::Permit(Method::Defragment), Admission::Refuse(Unavailable::Learner)),
        (large(1), Admission::Refuse(Unavailable::Learner)),
    ] {
        let call = Call::of_client(request);
        assert_eq!(call.admission(MemberState { learner: true, ..READY }), expected, "{call:?}");
    }
}

#[test]
fn a_waiter_uses_capacity_until_it_completes_or_is_canceled() {
    let mut waiters = Waiters::new(NodeId(1), 1, WaitLimits { calls: 3, bytes: 100 });
    let first = waiters.catch_up().unwrap();
    assert_eq!(first.to_string(), "request 1.1.1 catch up");
    assert!(waiters.catch_up().is_none(), "once");
    let early = waiters.wait_until_ready("early").unwrap();
    let gone = waiters.wait_until_ready("gone").unwrap();
    assert_eq!(waiters.take(gone), Some("gone"));
    let pending = waiters.id();
    assert_eq!(waiters.wait(pending, 101, "long"), Err(Unavailable::TooManyRequests));
    assert_eq!(waiters.wait(pending, 100, "asks"), Ok(()));
    assert_eq!(waiters.wait(id(9), 1, "too much"), Err(Unavailable::TooManyRequests));

    let mut delivered = Vec::new();
    let responses = [
        (pending, RequestOutcome::Readable),
        (pending, RequestOutcome::Moved),
        (id(1), RequestOutcome::Readable),
    ];
    waiters.settle(responses, |id, name, response| delivered.push((id, name, response)));
    assert_eq!(
        delivered,
        [(pending, "asks", RequestOutcome::Readable), (early, "early", RequestOutcome::Ready)]
    );
    assert!(waiters.is_ready() && waiters.is_empty());

    assert_eq!(waiters.wait(id(10), 100, "last"), Ok(()), "capacity is free again");
    assert_eq!(waiters.stop().collect::<Vec<_>>(), ["last"]);
    assert_eq!(waiters.wait(id(11), 0, "late"), Err(Unavailable::Stopped));
}

#[test]
fn canceling_before_readiness_leaks_nothing() {
    let new = || Waiters::new(NodeId(1), 1, WaitLimits { calls: 1, bytes: 1 });
    let mut waiters = new();
    let gone = waiters.wait_until_ready(()).unwrap();
    waiters.take(gone);
    quorate_testkit::footprint::assert_no_leaks(&waiters, &new());
}

#[test]
fn the_pages_of_a_read_show_one_revision() {
    let mut store = store(&["a", "b", "c"]);
    let mut route = route(everything(false)).unwrap();
    assert_eq!(route.next(), Next::Consensus, "it needs a read index");
    assert_eq!(
        route.consensus_request(id(1), WriteCapacity::ENDLESS, &LIMITS),
        Ok(ConsensusRequest::Read)
    );
    route.on_outcome(RequestOutcome::Readable).unwrap();
    let mut pages = 0;
    while route.next() == Next::ReadStore {
        route
            .read_store(
                &store,
                |_| None,
                || unreachable!("a range does not read the Raft status"),
                &LIMITS,
                |_| true,
            )
            .unwrap();
        put(&mut store, "c");
        pages += 1;
    }
    let Response::Range(found) = route.finish() else { panic!("expected a range response") };
    let newest = found.response().kvs.iter().map(|kv| kv.mod_revision).collect::<Vec<_>>();
    assert_eq!((pages, found.revision(), newest), (3, 4, vec![2, 3, 4]));
}

/// Streams all pages, calling `meanwhile` before the client reads each one.
fn send_pages(
    range: RangeRequest,
    store: &mut Store,
    mut meanwhile: impl FnMut(&mut Store),
) -> Result<(Vec<RangeResponse>, RangeResponse), RequestError> {
    let mut route = route(Request::RangeStream(range))?;
    let mut pages = Vec::new();
    loop {
        match route.next() {
            Next::ReadStore => {
                route.read_store(
                    store,
                    |_| None,
                    || unreachable!("the Raft status is not read"),
                    &LIMITS,
                    |_| true,
                )?;
            }
            Next::Send => {
                meanwhile(store);
                pages.push(route.page().response());
            }
            Next::Done => break,
            other => panic!("a serializable read needs no {other:?}"),
        }
    }
    let Response::Range(last) = route.finish() else { panic!("expected a range response") };
    Ok((pages, last.response()))
}

#[test]
fn a_streamed_range_honors_or_rejects_every_option() {
    let mut store = store(&["c", "a", "d", "b", "a"]);
    let mut random = Random::new(1);
    let mut compared = 0;
    for _ in 0..5_000 {
        let mut pick = |values: &[i64]| values[random.below(values.len() as u64) as usize];
        let filter = [0, 0, 0, 0, 0, 0, 4, -1];
        // All fields are listed, so that a new option does not compile until it is covered.
        let range = RangeRequest {
            key: "a".into(),
            range_end: ["", "\0", "a", "d"][pick(&[0, 1, 2, 3]) as usize].into(),
            limit: pick(&[-1, 0, 1, 3, 4, i64::MAX]),
            revision: pick(&[-1, 0, 1, 4, 6]),
            sort_order: pick(&[0, 1, 2]) as i32,
            sort_target: pick(&[0, 0, 0, 0, 1, 2, 3, 4]) as i32,
            serializable: true,
            keys_only: pick(&[0, 1]) == 1,
            count_only: pick(&[0, 0, 1]) == 1,
            min_mod_revision: pick(&filter),
            max_mod_revision: pick(&filter),
            min_create_revision: pick(&filter),
            max_create_revision: pick(&filter),
        };
        let (pages, last) = match send_pages(range.clone(), &mut store, |_| {}) {
            Err(RequestError::StreamSorted | RequestError::StreamFiltered) => continue,
            streamed => streamed.unwrap(),
        };
        let kvs = pages.into_iter().flat_map(|page| page.kvs).chain(last.kvs).collect();
        let Ok(Step::Done(whole)) = store.range(&range, None, usize::MAX) else {
            panic!("{range:?}")
        };
        assert_eq!(RangeResponse { kvs, ..last }, whole, "{range:?}");
        compared += 1;
    }
    assert!(compared > 400, "only {compared} streams were served");
}

#[test]
fn a_streamed_range_continues_at_its_revision_across_compactions() {
    let Request::Range(range) = everything(true) else { unreachable!("it is a range") };
    let mut store = store(&["a", "b", "c", "d"]);
    let (pages, last) =
        send_pages(RangeRequest { limit: 2, ..range.clone() }, &mut store, |store| {
            put(store, "d");
            put(store, "e");
        })
        .unwrap();
    let shown = pages.iter().chain([&last]).flat_map(|page| &page.kvs);
    let shown = shown.map(|kv| kv.mod_revision).collect::<Vec<_>>();
    assert_eq!((shown, last.count, last.more), (vec![2, 3], 4, true));
    assert_eq!((pages.len(), last.header.unwrap().revision), (2, 5));

    let Ok(Step::Done(expected)) = store.range(&range, None, usize::MAX) else { panic!() };
    let (pages, last) = send_pages(range, &mut store, |store| {
        put(store, "a");
        let (index, revision) = (store.applied().index.next(), store.revision());
        let compaction = Action::Compact(CompactionRequest { revision, physical: false });
        let sizes = RequestLimits::USUAL;
        let proposal = request::command(id(index.0).into(), compaction, Seconds(2), sizes);
        let Ok(ConsensusRequest::Propose(command)) = proposal else {
            panic!("a compaction is proposed")
        };
        store.apply(&[Entry { index, term: Term(1), command }]);
        store.remove_compacted(usize::MAX);
    })
    .unwrap();
    assert!(pages.into_iter().chain([last]).flat_map(|page| page.kvs).eq(expected.kvs));
}

#[test]
fn a_read_at_the_current_revision_restarts_after_a_snapshot_install() {
    let (before, mut after) = (store(&["a", "b", "c"]), Node::new());
    for key in ["a", "b", "c", "a", "d"] {
        after.put(key, "");
    }
    after.compact(after.store.revision()).unwrap();
    after.remove_compacted(100);
    let read = |revision| {
        let Request::Range(range) = everything(true) else { panic!("a range") };
        let mut route = route(Request::Range(RangeRequest { revision, ..range }))?;
        let mut stores = [&before].into_iter().chain(std::iter::repeat_n(&after.store, 9));
        while route.next() == Next::ReadStore {
            route.read_store(
                stores.next().unwrap(),
                |_| None,
                || unreachable!("the Raft status is not read"),
                &LIMITS,
                |_| true,
            )?;
        }
        let Response::Range(found) = route.finish() else { panic!("expected a range response") };
        Ok(found.response().count)
    };
    assert_eq!([read(0), read(4)], [Ok(4), Err(RequestError::Compacted)]);
}

#[test]
fn a_transaction_that_fails_on_a_later_page_does_not_restart() {
    let Request::Range(all) = everything(true) else { panic!("a range") };
    let compare =
        Compare { key: all.key.clone(), range_end: all.key.clone(), ..Compare::default() };
    let old =
        vec![RequestOp { request: Some(Op::RequestRange(RangeRequest { revision: 2, ..all })) }];
    let compare = vec![Compare { result: CompareResult::Greater.into(), ..compare }];
    let txn = TxnRequest { compare, success: old.clone(), failure: old };
    let (mut route, mut node) = (route(Request::Txn(txn)).unwrap(), Node::new());
    for key in ["a", "b", "c"] {
        node.put(key, "");
    }
    node.compact(4).unwrap();
    let mut look = || {
        route.read_store(
            &node.store,
            |_| None,
            || unreachable!("the Raft status is not read"),
            &LIMITS,
            |_| true,
        )
    };
    assert_eq!(look(), Ok(()), "its compare takes several pages");
    assert_eq!((0..9).find_map(|_| look().err()), Some(RequestError::Compacted));
}

/// Otherwise it would ignore a corrupted record that it has just loaded.
#[test]
fn a_running_hash_does_not_switch_to_the_hash_of_a_compaction() {
    let mut node = Node::new();
    for key in ["a", "b", "c"] {
        node.put(key, "");
    }
    node.compact(4).unwrap();
    let step = |route: &mut Route, store: &Store| {
        let view = || unreachable!("the Raft status is not read");
        route.read_store(store, |_| None, view, &LIMITS, |_| true).unwrap();
    };
    let mut running = route(Request::HashKv(4)).unwrap();
    step(&mut running, &node.store);
    assert_eq!(running.next(), Next::ReadStore);
    assert!(!node.store.hash_compaction(100));
    let compact_revisions = [running, route(Request::HashKv(4)).unwrap()].map(|mut route| {
        while route.next() == Next::ReadStore {
            step(&mut route, &node.store);
        }
        let Response::HashKv(hash) = route.finish() else { panic!("expected a hash") };
        hash.compact_revision
    });
    assert_eq!(compact_revisions, [4, -1]);
}

#[test]
fn a_renewal_reports_the_revision_from_before_it_was_forwarded() {
    let mut store = store(&["a"]);
    let mut route = route(Request::KeepAlive(LeaseId(7))).unwrap();
    route
        .read_store(
            &store,
            |_| None,
            || unreachable!("a renewal does not read the Raft status"),
            &LIMITS,
            |_| true,
        )
        .unwrap();
    assert_eq!(
        route.consensus_request(id(1), WriteCapacity::ENDLESS, &LIMITS),
        Ok(ConsensusRequest::KeepAlive(LeaseId(7)))
    );
    put(&mut store, "a"); // This revision could also be the lease's expiry.
    let life = LeaseLife { granted: Seconds(5), left: Seconds(5) };
    route.on_outcome(RequestOutcome::Lease(Some(life))).unwrap();
    let Response::KeepAlive(renewed) = route.finish() else {
        panic!("expected a keep-alive response")
    };
    assert_eq!((renewed.header.unwrap().revision, renewed.ttl), (2, 5));
}

#[test]
fn malformed_requests_are_rejected_before_they_are_proposed() {
    let range = Request::Range(RangeRequest::default());
    assert_eq!(route(range).err(), Some(RequestError::EmptyKey));
    let mut route = route(Request::Put(PutRequest::default())).unwrap();
    assert_eq!(
        route.consensus_request(id(1), WriteCapacity::ENDLESS, &LIMITS),
        Err(RequestError::EmptyKey)
    );
}

/// Builds a transaction with `count` puts.
fn puts(count: usize) -> Request {
    let put = |n: usize| PutRequest { key: n.to_string().into(), ..Default::default() };
    let put = |n| RequestOp { request: Some(Op::RequestPut(put(n))) };
    Request::Txn(TxnRequest { success: (0..count).map(put).collect(), ..Default::default() })
}

fn large(bytes: usize) -> Request {
    Request::Put(PutRequest { key: "a".into(), value: vec![0; bytes].into(), ..Default::default() })
}

#[test]
fn a_caught_up_sole_voter_reads_without_read_index() {
    let sole_voter = View {
        id: NodeId(1),
        term: Term(1),
        vote: None,
        role: RoleKind::Leader,
        leader: Some(NodeId(1)),
        is_only_voter: true,
        is_sole_voter: true,
        is_stalled: false,
        is_under_repair: false,
        commit: Index(2),
        applied: Index(2),
        base: LogId::default(),
        last: LogId { index: Index(2), term: Term(1) },
        durable: Index(2),
        pending: 0,
        leases: LeaseCounts::default(),
    };
    let store = store(&["a"]);
    let steps_of = |view: View, seems_alone| {
        let mut route = route(everything(false)).unwrap().with_sole_voter(seems_alone);
        let mut steps = vec![route.next()];
        while route.next() == Next::ReadStore {
            route.read_store(&store, |_| None, || view, &LIMITS, |_| true).unwrap();
            steps.push(route.next());
        }
        steps
    };
    assert_eq!(steps_of(sole_voter, true), [Next::ReadStore, Next::Done]);
    let pending = [Next::ReadStore, Next::Consensus];
    assert_eq!(
        steps_of(View { commit: Index(3), ..sole_voter }, true),
        pending,
        "an entry is not applied"
    );
    assert_eq!(
        steps_of(View { is_sole_voter: false, ..sole_voter }, true),
        pending,
        "it has another voter by now"
    );
    assert_eq!(steps_of(sole_voter, false), [Next::Consensus]);

    let health = Call { caller: Caller::Health, request: everything(false) };
    let health = Route::new(health, false, &LIMITS).unwrap().with_sole_voter(true);
    assert_eq!(health.next(), Next::Consensus, "a health check must exercise consensus");
}

#[test]
fn each_member_limits_its_own_clients_and_applies_what_others_let_through() {
    let limited = |bytes, txn_ops| Limits { requests: RequestLimits { bytes, txn_ops }, ..LIMITS };
    let add = |bytes| {
        let peer_ur_ls = vec![format!("http://{}:2380", "x".repeat(bytes))];
        let change =
            wire::member_change::Change::Add(Member { id: 9, peer_ur_ls, ..Member::default() });
        Request::ChangeMembers(wire::MemberChange { change: Some(change), ..Default::default() })
    };
    for (request, limits, error) in [
        (add(17_000), LIMITS, Some(RequestError::TooLarge)),
        (puts(129), LIMITS, Some(RequestError::TooManyOps)),
        (puts(300), limited(10_000, 300), None),
        (puts(3), limited(10_000, 2), Some(RequestError::TooManyOps)),
        (large(MAX_REQUEST_BYTES), LIMITS, Some(RequestError::TooLarge)),
        (large(MAX_REQUEST_BYTES), limited(MAX_REQUEST_BYTES + 100, 0), None),
        (large(100), limited(100, 0), Some(RequestError::TooLarge)),
    ] {
        let mut route = Route::new(Call::of_client(request), false, &limits).unwrap();
        match route.consensus_request(id(2), WriteCapacity::ENDLESS, &limits) {
            Ok(ConsensusRequest::Propose(command)) => {
                let mut store = store(&[]);
                store.apply(&[Entry { index: Index(2), term: Term(1), command }]);
                assert_eq!((store.revision(), error), (2, None));
            }
            other => assert_eq!(other.err(), error),
        }
    }
    let published = Request::Publish("a long name".to_owned(), vec![]);
    let call = Call { caller: Caller::System, request: published };
    let mut route = Route::new(call, false, &limited(1, 0)).unwrap();
    assert!(
        route.consensus_request(id(1), WriteCapacity::ENDLESS, &limited(1, 0)).is_ok(),
        "a member's own commands have no such limit"
    );
}

/// Routes a downgrade request, and returns the command that it proposes, if any.
fn route_downgrade(
    store: &Store,
    action: DowngradeAction,
    version: &str,
) -> Result<Option<Action>, RequestError> {
    let request = DowngradeRequest { action: action.into(), version: version.to_owned() };
    let mut route = route(Request::Downgrade(request))?;
    assert_eq!(
        route.consensus_request(id(50), WriteCapacity::ENDLESS, &LIMITS),
        Ok(ConsensusRequest::Read)
    );
    route.on_outcome(RequestOutcome::Readable).unwrap();
    route.read_store(store, |_| None, || unreachable!("it needs no view"), &LIMITS, |_| true)?;
    if route.next() == Next::Done {
        let Response::Applied(Applied::Downgrade(response)) = route.finish() else {
            panic!("another answer")
        };
        assert_eq!(response.version, store.version().release.to_string());
        return Ok(None);
    }
    match route.consensus_request(id(51), WriteCapacity::ENDLESS, &LIMITS)? {
        ConsensusRequest::Propose(command) => Ok(Command::decode(command).unwrap().action),
        other => panic!("a downgrade became {other:?}"),
    }
}

#[test]
fn only_downgrade_state_changes_are_proposed() {
    use DowngradeAction::{Cancel, Enable, Validate};
    let mut store = store(&[]);
    let target = Some(wire::Release { major: 3, minor: 5 });
    let begin = Action::Downgrade(wire::Downgrade { target });
    let cancel = Action::Downgrade(wire::Downgrade { target: None });
    for action in [Validate, Enable] {
        for (text, error) in [
            ("", RequestError::WrongTargetFormat),
            ("three", RequestError::WrongTargetFormat),
            ("3.4", RequestError::InvalidTarget),
            ("3.6", RequestError::InvalidTarget),
        ] {
            assert_eq!(route_downgrade(&store, action, text), Err(error), "{text:?}");
        }
    }
    assert_eq!(route_downgrade(&store, Validate, "3.5"), Ok(None));
    assert_eq!(route_downgrade(&store, Cancel, ""), Ok(None));
    assert_eq!(route_downgrade(&store, Enable, "3.5.0"), Ok(Some(begin.clone())));
    let command = Command { member: 0, boot: 0, n: 0, caller: None, action: Some(begin) };
    let command = command.encode_to_vec().into();
    store.apply(&[Entry { index: Index(2), term: Term(1), command }]);
    let runs = Err(RequestError::DowngradeRuns);
    assert_eq!(route_downgrade(&store, Validate, "3.5"), runs);
    assert_eq!(route_downgrade(&store, Enable, "3.5"), runs);
    assert_eq!(route_downgrade(&store, Cancel, ""), Ok(Some(cancel)));
    let unknown = DowngradeRequest { action: 3, version: String::new() };
    let mut route = route(Request::Downgrade(unknown)).unwrap();
    route.on_outcome(RequestOutcome::Readable).unwrap();
    let result =
        route.read_store(&store, |_| None, || unreachable!("it needs no view"), &LIMITS, |_| true);
    assert_eq!(result, Err(RequestError::UnknownMethod));
}

#[test]
fn a_member_over_quota_raises_its_alarm_once_and_rejects_writes() {
    let mut store = store(&[]);
    let quota = |store: &Store| WriteCapacity::new(Some(1000), store, NodeId(1));
    let mut small = route(large(100)).unwrap();
    assert!(small.consensus_request(id(2), quota(&store), &LIMITS).is_ok(), "it fits the quota");
    small.on_outcome(RequestOutcome::Applied(Ok(Applied::Done))).unwrap();
    let mut first = route(large(1000)).unwrap();
    let Ok(ConsensusRequest::Propose(command)) =
        first.consensus_request(id(3), quota(&store), &LIMITS)
    else {
        panic!("no alarm is raised")
    };
    store.apply(&[Entry { index: Index(2), term: Term(1), command }]);
    assert!(store.has_nospace_alarm(NodeId(1)));
    let rejected = first.on_outcome(RequestOutcome::Failed(Unavailable::Timeout));
    assert_eq!(rejected, Err(RequestError::NoSpace.into()), "whatever became of the alarm");
    let again = |quota| route(large(1000)).unwrap().consensus_request(id(4), quota, &LIMITS).err();
    assert_eq!(again(quota(&store)), Some(RequestError::NoSpace));
    let before = WriteCapacity::new(Some(0), &Store::new(), NodeId(1));
    assert_eq!(again(before.without_alarm()), Some(RequestError::NoSpace));
    let mut delete = route(Request::DeleteRange(Default::default())).unwrap();
    assert_ne!(delete.consensus_request(id(5), before, &LIMITS).err(), Some(RequestError::NoSpace));
}

#[test]
fn a_value_kept_by_ignore_value_counts_toward_quota_and_queue_limits() {
    let mut node = Node::new();
    node.put("a", &"v".repeat(10_000));
    let keeps = |key: &'static str| PutRequest {
        key: key.into(),
        ignore_value: true,
        ..Default::default()
    };
    let otherwise = |request| TxnRequest {
        failure: vec![RequestOp { request: Some(request) }],
        ..Default::default()
    };
    let nested = otherwise(Op::RequestTxn(otherwise(Op::RequestPut(keeps("a")))));
    let quota = WriteCapacity::new(Some(20_000), &node.store, NodeId(1)).without_alarm();
    for (request, is_large) in [
        (Request::Put(keeps("a")), true),
        (Request::Txn(nested), true),
        (Request::Put(keeps("b")), false),
    ] {
        let mut route = route(request).unwrap();
        assert_eq!(route.next(), Next::ReadStore);
        route
            .read_store(
                &node.store,
                |_| None,
                || unreachable!("it needs no view"),
                &LIMITS,
                |_| true,
            )
            .unwrap();
        assert_eq!((route.next(), route.weight() > 10_000), (Next::Consensus, is_large));
        assert_eq!(
            route.consensus_request(id(2), quota, &LIMITS).err(),
            is_large.then_some(RequestError::NoSpace)
        );
    }
    assert_eq!(
        route(large(1)).unwrap().next(),
        Next::Consensus,
        "other puts need not wait for the store"
    );
}

#[test]
fn kept_values_are_limited_and_do_not_hide_that_a_transaction_is_invalid() {
    let mut node = Node::new();
    node.put("a", &"v".repeat(1 << 20));
    let keeps = PutRequest { key: "a".into(), ignore_value: true, ..Default::default() };
    let success = vec![RequestOp { request: Some(Op::RequestPut(keeps)) }; 2];
    let mut twice = route(Request::Txn(TxnRequest { success, ..Default::default() })).unwrap();
    let quota = WriteCapacity::new(Some(2 << 20), &node.store, NodeId(1));
    assert_eq!(twice.next(), Next::Consensus);
    assert_eq!(twice.consensus_request(id(2), quota, &LIMITS), Err(RequestError::DuplicateKey));

    let value = "v".repeat(1 << 20);
    let success = (0..260).map(|key| {
        node.put(&key.to_string(), &value);
        let keeps =
            PutRequest { key: key.to_string().into(), ignore_value: true, ..Default::default() };
        RequestOp { request: Some(Op::RequestPut(keeps)) }
    });
    let txn = Request::Txn(TxnRequest { success: success.collect(), ..Default::default() });
    let limits = Limits { requests: RequestLimits::LARGEST, ..LIMITS };
    let mut heavy = Route::new(Call::of_client(txn), false, &limits).unwrap();
    heavy
        .read_store(&node.store, |_| None, || unreachable!("it needs no view"), &limits, |_| true)
        .unwrap();
    assert_eq!(heavy.weight() >> 20, 256);
    assert_eq!(
        heavy.consensus_request(id(3), WriteCapacity::ENDLESS, &limits),
        Err(RequestError::TooLarge)
    );
}
