//! Peer connections.

use quorate_core::link::ConnectionId::{Accepted, Dialled};
use quorate_core::link::{Input, Link, LinkNotice, MAX_BACKOFF, MIN_BACKOFF, Output, TimeoutScale};
use quorate_core::types::Ticks;
use quorate_testkit::link::{Rig, SECOND, closed, route, world};

fn notices(outputs: &[Output]) -> Vec<&LinkNotice> {
    let reported =
        outputs.iter().map(|output| if let Output::Tell(it) = output { Some(it) } else { None });
    reported.flatten().collect()
}

#[test]
fn an_undialable_peer_is_reached_over_its_inbound_connection() {
    let mut rig = Rig::new();
    assert!(matches!(
        rig.step(Input::Tick(Ticks(1)))[..],
        [Output::Dial { attempt: 1, address: 0 }]
    ));
    let refused = rig.step(Input::Failed(1, "refused".into()));
    assert_eq!(notices(&refused), [&LinkNotice::Unreached { address: 0, why: "refused".into() }]);
    rig.step(Input::Accepted(1));
    assert_eq!(route(&rig.step(Input::Heard(Accepted(1)))), Some(Accepted(1)));
    let mut out = rig.pass(5);
    for _ in 0..10 {
        out.extend(rig.beat(Accepted(1), &[Accepted(1)]));
    }
    assert_eq!(notices(&out), [&LinkNotice::Detour], "reported once");
    assert!(
        matches!(
            out.iter().find(|it| matches!(it, Output::Dial { .. })),
            Some(Output::Dial { attempt: 2, address: 1 })
        ),
        "it tries the other address"
    );
}

#[test]
fn inbound_connections_get_no_messages_while_the_peer_url_is_reachable() {
    let mut rig = Rig::new();
    let dialled = rig.dial();
    let mut out = rig.step(Input::Accepted(1));
    for _ in 0..10 {
        out.extend(rig.beat(Accepted(1), &[Accepted(1)]));
        out.extend(rig.beat(dialled, &[dialled]));
    }
    assert!(!out.iter().any(|it| matches!(it, Output::Route(_))), "{out:?}");
}

#[test]
fn a_handshake_alone_does_not_replace_a_connection() {
    let mut rig = Rig::new();
    rig.step(Input::Accepted(1));
    rig.step(Input::Heard(Accepted(1)));
    for half_open in 2..50 {
        let out = rig.step(Input::Accepted(half_open));
        assert_eq!(route(&out), None, "messages stay where they are heard");
        assert!(!closed(&out).contains(&Accepted(1)));
        assert_eq!(closed(&out).len(), usize::from(half_open > 2), "one half-open is kept");
    }
    assert_eq!(route(&rig.step(Input::Heard(Accepted(49)))), Some(Accepted(49)));
    assert_eq!(closed(&rig.pass(3 * SECOND)), [Accepted(1)], "when nothing more comes there");
}

#[test]
fn messages_are_rerouted_when_the_peer_stops_receiving_them() {
    let mut rig = Rig::new();
    let dialled = rig.dial();
    rig.step(Input::Accepted(1));
    rig.step(Input::Heard(Accepted(1)));
    for _ in 0..9 {
        assert_eq!(route(&rig.beat(dialled, &[dialled, Accepted(1)])), None);
    }
    let mut out = Vec::new();
    while route(&out).is_none() {
        out.extend(rig.beat(dialled, &[Accepted(1)]));
        assert!(out.len() < 50, "{out:?}");
    }
    assert_eq!(route(&out), Some(Accepted(1)), "messages use the working connection");
    out.extend(rig.beat(dialled, &[Accepted(1)]));
    assert!(out.iter().any(|it| matches!(it, Output::Dial { .. })), "the link redials");
    assert_eq!(closed(&out), [], "it still carries the peer's messages");
}

#[test]
fn backoff_grows_and_resets_after_a_stable_connection() {
    let mut rig = Rig(Link::new(1, TimeoutScale::default()));
    let attempts = |rig: &mut Rig| {
        let mut pauses = Vec::new();
        for _ in 0..8 {
            let mut pause = 0;
            let attempt = loop {
                match rig.step(Input::Tick(Ticks(1)))[..] {
                    [.., Output::Dial { attempt, .. }] => break attempt,
                    _ => pause += 1,
                }
            };
            pauses.push(pause + 1);
            rig.step(Input::Failed(attempt, "refused".into()));
        }
        pauses
    };
    let pauses = attempts(&mut rig);
    assert_eq!(pauses[1..], [5, 10, 15, 15, 15, 15, 15]);
    let dialled = rig.dial();
    assert_eq!(notices(&rig.pass(2 * SECOND)), [&LinkNotice::Reached]);
    let lost = rig.step(Input::Broken(dialled, "closed".into()));
    assert_eq!(notices(&lost), [&LinkNotice::Lost("closed".into())]);
    assert_eq!(attempts(&mut rig)[..3], [MIN_BACKOFF.0, 10, 15]);
}

#[test]
fn a_member_redials_each_address_within_200_ms() {
    for addresses in 1..=4 {
        let mut rig = Rig(Link::new(addresses, TimeoutScale::default()));
        let mut last = vec![0; addresses];
        for now in 0..30 * SECOND {
            if let [.., Output::Dial { attempt, address }] = rig.step(Input::Tick(Ticks(1)))[..] {
                last[address] = now;
                rig.step(Input::Failed(attempt, "refused".into()));
            }
            assert!(last.iter().all(|then| now - then < SECOND / 5), "{last:?} at {now}");
        }
    }
}

/// A detour is not reported while the dial may still succeed.
#[test]
fn using_an_inbound_connection_is_reported_only_after_the_dial_fails() {
    let mut rig = Rig::new();
    rig.step(Input::Tick(Ticks(1)));
    rig.step(Input::Accepted(1));
    rig.step(Input::Heard(Accepted(1)));
    assert_eq!(notices(&rig.pass(2 * SECOND)), [] as [&LinkNotice; 0]);
    rig.step(Input::Failed(1, "refused".into()));
    assert_eq!(notices(&rig.pass(2 * SECOND)), [&LinkNotice::Detour]);
}

/// A peer that accepts and disconnects does not reset the backoff.
#[test]
fn backoff_grows_while_connections_are_short_lived() {
    let mut rig = Rig(Link::new(1, TimeoutScale::default()));
    let mut pauses = Vec::new();
    for _ in 0..6 {
        let mut pause = 0;
        let attempt = loop {
            let out = rig.step(Input::Tick(Ticks(1)));
            pause += 1;
            if let Some(Output::Dial { attempt, .. }) = out.last() {
                break *attempt;
            }
        };
        pauses.push(pause);
        rig.step(Input::Reached(attempt));
        rig.step(Input::Dialled(attempt));
        rig.step(Input::Heard(Dialled(attempt)));
        rig.pass(SECOND / 2);
        rig.step(Input::Broken(Dialled(attempt), "closed".into()));
    }
    assert_eq!(pauses[1..], [5, 10, 15, 15, 15]);
}

#[test]
fn heartbeats_are_sent_once_a_second_for_any_tick_size() {
    let mut rig = Rig::new();
    let dialled = rig.dial();
    for step in [1, 2, 5, 10] {
        let mut beats = 0;
        for _ in 0..10 * SECOND / step {
            let out = rig.step(Input::Tick(Ticks(step)));
            beats +=
                out.iter().filter(|it| matches!(it, Output::Beat(on, _) if *on == dialled)).count();
        }
        assert!((9..=11).contains(&beats), "{beats} in ten seconds, {step} ticks at a time");
    }
}

#[test]
fn a_handshake_without_a_response_times_out() {
    let mut rig = Rig::new();
    assert_eq!(rig.pass(10).len(), 1);
    assert_eq!(rig.pass(60 * SECOND), [], "the OS reports connect timeouts");
    rig.step(Input::Reached(1));
    let out = rig.pass(4 * SECOND);
    assert_eq!(closed(&out), [Dialled(1)]);
    assert!(
        matches!(notices(&out)[..], [LinkNotice::Unreached { why, .. }] if why.contains("no handshake"))
    );
    assert_eq!(closed(&rig.step(Input::Dialled(1))), [Dialled(1)], "too late");
}

#[test]
fn a_peer_that_does_not_dial_is_reported_once() {
    let mut rig = Rig::new();
    let dialled = rig.dial();
    let out: Vec<Output> = (0..30).flat_map(|_| rig.beat(dialled, &[dialled])).collect();
    assert_eq!(notices(&out), [&LinkNotice::OneWay]);
}

#[test]
fn invariants_hold_for_any_order_of_events() {
    (0..300).for_each(world);
}

/// The driver may sleep until the reported deadline.
#[test]
fn the_redial_deadline_is_reported_and_reset_by_new_addresses() {
    let mut rig = Rig::new();
    rig.step(Input::Tick(Ticks(1)));
    rig.step(Input::Failed(1, "refused".into()));
    assert_eq!(rig.0.next_wakeup(), MIN_BACKOFF);
    let dialled = rig.step(Input::Tick(MIN_BACKOFF));
    assert!(matches!(dialled[..], [Output::Dial { attempt: 2, address: 1 }]), "{dialled:?}");
    rig.step(Input::Failed(2, "refused".into()));
    assert_eq!(rig.0.next_wakeup(), Ticks(MAX_BACKOFF.0 / 2), "two addresses share the pause");
    rig.step(Input::Addresses(1));
    assert_eq!(rig.0.next_wakeup(), MIN_BACKOFF);
    let dialled = rig.step(Input::Tick(MIN_BACKOFF));
    assert!(matches!(dialled[..], [Output::Dial { attempt: 3, address: 0 }]), "{dialled:?}");
    rig.step(Input::Reached(3));
    assert!(rig.0.next_wakeup() <= Ticks(SECOND), "the next beat is due before the answer");
}

#[test]
fn each_address_reports_its_error_once() {
    let (mut rig, mut reports) = (Rig::new(), 0);
    for attempt in 1..=6 {
        rig.pass(2 * SECOND);
        reports +=
            notices(&rig.step(Input::Failed(attempt, format!("reason {}", attempt % 2)))).len();
    }
    assert_eq!(reports, 2);
}

/// Advances the time until the link dials, and returns the attempt.
fn next_attempt(link: &mut Link) -> u64 {
    let mut out = Vec::new();
    (0..=MAX_BACKOFF.0).for_each(|_| link.step(Input::Tick(Ticks(1)), &mut out));
    let attempt = |it| if let Output::Dial { attempt, .. } = it { Some(attempt) } else { None };
    out.into_iter().find_map(attempt).expect("the link dials")
}

#[test]
fn a_peer_is_down_once_no_connection_is_open_and_all_its_addresses_refuse() {
    let refuse = |link: &mut Link| {
        let attempt = next_attempt(link);
        link.refused(attempt, "refused".into(), &mut Vec::new())
    };
    let (link, out) = (&mut Link::new(2, TimeoutScale::default()), &mut Vec::new());
    link.step(Input::Accepted(1), out);
    assert_eq!([refuse(link), refuse(link)], [false; 2], "a connection is open");
    link.step(Input::Broken(Accepted(1), "closed".into()), out);
    assert_eq!([refuse(link), refuse(link), refuse(link)], [false, true, true]);
    assert!(!link.refused(1, "refused".into(), out), "that attempt is outdated");

    let attempt = next_attempt(link);
    link.step(Input::Failed(attempt, "timed out".into()), out);
    assert_eq!([refuse(link), refuse(link)], [false, true], "a timeout is not a refusal");

    link.step(Input::Accepted(2), out);
    link.step(Input::Broken(Accepted(2), "closed".into()), out);
    assert_eq!([refuse(link), refuse(link)], [false, true], "the peer was up in between");

    link.step(Input::Accepted(3), out);
    let verdicts = [(); 40].map(|()| refuse(link));
    assert_eq!((verdicts[1], verdicts[39]), (false, true), "the silent connection is closed");
}

#[test]
fn a_dead_connection_does_not_make_an_unreachable_peer_active() {
    let mut rig = Rig::new();
    let dialled = rig.dial();
    rig.pass(4 * SECOND);
    assert_eq!(notices(&rig.step(Input::Failed(2, "timed out".into()))).len(), 1);
    assert!(notices(&rig.pass(2 * SECOND)).is_empty());
    assert_eq!(notices(&rig.beat(dialled, &[dialled])), [&LinkNotice::Reached]);
}

#[test]
fn the_handshake_timeout_grows_with_the_election_timeout_and_never_shrinks() {
    for (election, seconds) in [(10, 3), (SECOND, 3), (10 * SECOND, 30)] {
        let mut link = Link::new(1, TimeoutScale::new(Ticks(election)));
        let mut out = Vec::new();
        link.step(Input::Tick(Ticks(1)), &mut out);
        link.step(Input::Reached(1), &mut out);
        let waited = (1..100).find(|_| {
            link.step(Input::Tick(Ticks(SECOND)), &mut out);
            !closed(&out).is_empty()
        });
        assert_eq!(waited, Some(seconds));
    }
}

#[test]
fn the_inbound_connection_is_a_spare_route_once_it_works() {
    let (mut link, mut out) = (Link::new(1, TimeoutScale::default()), Vec::new());
    for input in [Input::Tick(Ticks(1)), Input::Dialled(1), Input::Accepted(1)] {
        link.step(input, &mut out);
        assert_eq!(link.spare_route(), None);
    }
    link.step(Input::Heard(Accepted(1)), &mut out);
    assert_eq!(link.spare_route(), Some(Accepted(1)));
}
