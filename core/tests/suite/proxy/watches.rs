//! Watch coalescing in the proxy.

use quorate_core::api::etcdserverpb::watch_request::RequestUnion;
use quorate_core::api::etcdserverpb::{ResponseHeader, WatchCreateRequest, WatchResponse};
use quorate_core::proxy::{WatchInput, WatchOutput, Watches};
use quorate_core::watch::{CloseReason, StreamId};
use quorate_testkit::proxy::watches::{World, world};

#[test]
fn proxied_watches_receive_the_same_events_as_direct_ones() {
    let worlds = (0..150).map(|seed| world(seed, 600));
    let (compacted, finished) = worlds.fold((0, 0), |all, one| (all.0 + one.0, all.1 + one.1));
    assert!(compacted > 20 && finished > 500, "{compacted} compacted, {finished} to the end");
}

#[test]
fn a_thousand_new_watches_become_one_watcher() {
    let mut world = World::new(1);
    world.change_connection();
    for id in 1..=1000 {
        world.open();
        let create = WatchCreateRequest { key: "a".into(), ..WatchCreateRequest::default() };
        world.clients.get_mut(&StreamId(id)).unwrap().asked.push_back(create.clone());
        world.step(WatchInput::Request(StreamId(id), RequestUnion::CreateRequest(create)));
        // Others write meanwhile, so that each watch begins at another revision.
        world.member.put(b"z");
        if id % 50 == 0 {
            // The connection is lost, with all messages in flight.
            (0..id / 50 % 7).for_each(|_| world.work());
            (0..2).for_each(|_| world.change_connection());
        }
        while !world.asking.is_empty() {
            world.work();
        }
    }
    world.finish();
    assert_eq!((world.member.watchers(), world.finished), (1, 1000));
}

#[test]
fn a_slow_client_does_not_make_the_member_resend_all_events() {
    let (mut world, stream, keys) = (World::new(1), StreamId(1), Vec::from_iter(1..=200));
    world.change_connection();
    world.member.is_quiet = true;
    world.open();
    for key in &keys {
        let create = WatchCreateRequest { key: vec![*key].into(), ..Default::default() };
        world.clients.get_mut(&stream).unwrap().asked.push_back(create.clone());
        world.step(WatchInput::Request(stream, RequestUnion::CreateRequest(create)));
        world.work();
    }
    world.member.put(&keys);
    let mut sent = 0;
    for _ in &keys {
        world.asking.drain(..).for_each(|request| world.member.handle(request));
        (0..1000).for_each(|_| world.member.work(&mut world.random));
        while let Some(response) = world.member.next_response() {
            sent += response.events.len();
            world.step(WatchInput::Told(response));
        }
        world.read(stream);
    }
    world.finish();
    assert!((keys.len()..=3 * keys.len()).contains(&sent), "{sent} events");
}

#[test]
fn a_future_watch_blocks_progress_only_for_its_own_client() {
    let mut world = World::new(1);
    world.change_connection();
    for (id, key, start_revision) in [(1, "a", i64::MAX), (2, "b", 2), (3, "c", 0)] {
        world.open();
        let create = WatchCreateRequest { key: key.into(), start_revision, ..Default::default() };
        world.clients.get_mut(&StreamId(id)).unwrap().asked.push_back(create.clone());
        world.step(WatchInput::Request(StreamId(id), RequestUnion::CreateRequest(create)));
    }
    (0..100).for_each(|_| world.work());
    (0..100).for_each(|_| world.request_progress());
    (0..1000).for_each(|_| world.work());
    let waiting: Vec<bool> = world.clients.values().map(|client| client.wants_progress).collect();
    assert_eq!(waiting, [true, false, false]);
}

/// This is the list-then-watch pattern.
#[test]
fn watches_from_the_next_revision_join_the_watcher_of_the_first() {
    let mut world = World::new(1);
    world.change_connection();
    world.member.is_quiet = true;
    let mut created = 0;
    for id in 1..=20 {
        world.open();
        let create =
            WatchCreateRequest { key: "a".into(), start_revision: 2, ..Default::default() };
        world.clients.get_mut(&StreamId(id)).unwrap().asked.push_back(create.clone());
        world.step(WatchInput::Request(StreamId(id), RequestUnion::CreateRequest(create)));
        for _ in 0..10 {
            created +=
                usize::from(matches!(world.asking.front(), Some(RequestUnion::CreateRequest(_))));
            world.work();
        }
    }
    assert_eq!((created, world.member.watchers()), (21, 1));
}

/// WA-3: its client may be canceling it.
#[test]
fn the_id_of_a_compacted_watch_is_not_chosen_for_another() {
    let mut world = World::new(1);
    world.change_connection();
    world.open();
    (0..5).for_each(|_| world.member.put(b"a"));
    world.member.compacted = 4;
    let stream = StreamId(1);
    for (watch_id, start_revision) in [(1, 2), (0, 0), (0, 0)] {
        let create =
            WatchCreateRequest { key: "a".into(), watch_id, start_revision, ..Default::default() };
        world.clients.get_mut(&stream).unwrap().asked.push_back(create.clone());
        world.step(WatchInput::Request(stream, RequestUnion::CreateRequest(create)));
        (0..100).for_each(|_| world.work());
    }
    assert_eq!(world.compacted, 1);
    assert_eq!(world.clients[&stream].watches.keys().collect::<Vec<_>>(), [&0, &2]);
}

/// Sets up a watch from revision 2 with progress up to 21, and reconnects. Returns the proxy's
/// outputs for the new member's responses.
fn after_a_restart(responses: &[WatchResponse]) -> Vec<WatchOutput> {
    let (mut proxy, stream, mut out) = (Watches::default(), StreamId(1), Vec::new());
    let at = |revision| Some(ResponseHeader { revision, ..Default::default() });
    let create = WatchCreateRequest { key: "a".into(), ..Default::default() };
    for input in [
        WatchInput::Open(stream),
        WatchInput::Connected,
        WatchInput::Request(stream, RequestUnion::CreateRequest(create)),
        WatchInput::Told(WatchResponse {
            header: at(1),
            watch_id: 1,
            created: true,
            ..Default::default()
        }),
        WatchInput::Request(stream, RequestUnion::ProgressRequest(Default::default())),
        WatchInput::Told(WatchResponse { header: at(21), watch_id: -1, ..Default::default() }),
        WatchInput::Lost,
        WatchInput::Connected,
    ] {
        proxy.step(input, &mut out);
    }
    out.clear();
    for response in responses {
        proxy
            .step(WatchInput::Told(WatchResponse { header: at(30), ..response.clone() }), &mut out);
    }
    out
}

#[test]
fn a_watch_survives_compaction_up_to_its_reported_progress() {
    let compacted = |compact_revision| {
        let base = WatchResponse { watch_id: 1, ..Default::default() };
        let created = WatchResponse { created: true, ..base.clone() };
        after_a_restart(&[created, WatchResponse { canceled: true, compact_revision, ..base }])
    };
    let [WatchOutput::Ask(request)] = &compacted(22)[..] else {
        panic!("the watch is not resumed")
    };
    assert!(
        matches!(&request.request_union, Some(RequestUnion::CreateRequest(it)) if it.start_revision == 22)
    );
    assert!(matches!(&compacted(23)[..], [WatchOutput::Tell(_, response)] if response.canceled));
}

#[test]
fn a_stream_ends_when_the_next_member_does_not_know_its_token() {
    let cancel_reason =
        "rpc error: code = Unauthenticated desc = etcdserver: invalid auth token".into();
    let rejected =
        WatchResponse { created: true, canceled: true, cancel_reason, ..Default::default() };
    let out = after_a_restart(&[rejected]);
    assert_eq!(out.last(), Some(&WatchOutput::End(StreamId(1), CloseReason::Stopped)));
}
