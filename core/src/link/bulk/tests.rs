//! Two channels on a link with a given rate and round trip.

use alloc::collections::VecDeque;
use alloc::vec;
use alloc::vec::Vec;

use super::*;
use crate::raft::{self, AppendEntries, Custom, Entry};
use crate::random::Random;
use crate::types::{Index, LogId, NodeId, Term};

const MILLI: Duration = Duration::from_millis(1);
const START: Duration = Duration::ZERO;

fn connected() -> Channel {
    let mut channel = Channel::new(Ticks(100), SEGMENT_BYTES);
    channel.connect(1, START);
    channel
}

fn in_term(term: u64, message: Message) -> Envelope {
    Envelope { from: NodeId(1), to: NodeId(2), term: Term(term), message }
}

fn append(index: u64, bytes: usize) -> Envelope {
    let command = (0..bytes).map(|at| (at as u64 % 251 + index) as u8).collect();
    let entries = vec![Entry { index: Index(index), term: Term(1), command }];
    let prev = LogId { index: Index(index - 1), term: Term(1) };
    in_term(
        1,
        Message::AppendEntries(AppendEntries {
            prev_log: prev,
            entries,
            leader_commit: Index(0),
            commit_only: false,
        }),
    )
}

fn forward() -> Envelope {
    in_term(1, Message::Custom(Custom::Forward { command: vec![1].into() }))
}

/// Delivers everything that is queued, without delay.
fn drain(sender: &mut Channel, now: Duration) -> Vec<Envelope> {
    let (mut receiver, mut received) = (connected(), Vec::new());
    while let Some(frame) = sender.next_frame(now) {
        match frame {
            BulkFrame::AckRequest(id) => sender.on_ack(Ack::new(id, now), now),
            BulkFrame::Fragment(fragment) => {
                let message = receiver.on_fragment(1, fragment, now).unwrap();
                received.extend(message.map(|bytes| raft::decode(&bytes).unwrap()));
            }
        }
    }
    received
}

/// Keeps a link busy for 30 s from `start`. Returns the percentage of its capacity that carried
/// data, the longest wait of a heartbeat, and that wait at the end.
fn saturate(channel: &mut Channel, start: u32, kbit: u32, rtt: u32) -> (usize, Duration, Duration) {
    share(core::slice::from_mut(channel), start, kbit, rtt, 0)
}

/// Like [`saturate`], for channels on one link. Each gets its data `delay` ms after the previous one.
fn share(
    channels: &mut [Channel],
    start: u32,
    kbit: u32,
    rtt: u32,
    delay: u32,
) -> (usize, Duration, Duration) {
    let message = in_term(
        1,
        Message::Custom(Custom::Returned { term: Term(1), command: vec![0; 1 << 20].into() }),
    );
    let mut acks = vec![VecDeque::new(); channels.len()];
    let (mut busy, mut sent, mut longest) = (START, 0, START);
    let end = MILLI * (start + 30_000);
    for millis in start..start + 30_000 {
        let (now, uplink) = (MILLI * millis, Uplink::of(channels.iter().map(Channel::uplink)));
        busy = busy.max(now);
        for (at, (channel, acks)) in (0..).zip(channels.iter_mut().zip(&mut acks)) {
            while millis >= start + at * delay && channel.push(message.clone(), now) {}
            while let Some((_, ack)) = acks.pop_front_if(|(due, _)| *due <= now) {
                channel.on_ack(ack, now);
            }
            if millis % 10 == 0 {
                channel.tick(uplink, now);
            }
            while let Some(frame) = channel.next_frame(now) {
                match frame {
                    BulkFrame::AckRequest(id) => {
                        acks.push_back((busy + MILLI * rtt, Ack::new(id, busy + MILLI * rtt / 2)));
                    }
                    BulkFrame::Fragment(Fragment { bytes, .. }) => {
                        busy += MILLI * 8 * (bytes.len() + FRAGMENT_OVERHEAD) as u32 / kbit;
                        sent += bytes.len();
                    }
                }
            }
        }
        longest = longest.max(busy.saturating_sub(now));
    }
    (sent * 800 / (30_000 * kbit as usize), longest, busy.saturating_sub(end))
}

#[test]
fn the_window_fills_any_link_and_keeps_its_queue_short() {
    for kbit in [128, 1500, 10_000, 50_000] {
        for rtt in [1, 20, 150, 300, 480] {
            let result @ (used, longest, last) = saturate(&mut connected(), 0, kbit, rtt);
            let is_good = used >= 80 && longest < MILLI * 520 && last < MILLI * 330;
            assert!(is_good, "{kbit} kbit/s, {rtt} ms: {result:?}");
        }
    }
}

#[test]
fn channels_that_share_a_link_keep_its_queue_short() {
    for count in [2, 4] {
        for kbit in [1000, 4000, 20_000] {
            for (rtt, delay) in [(1, 0), (30, 0), (30, 3300), (200, 0), (200, 1700)] {
                let mut channels: Vec<_> = (0..count).map(|_| connected()).collect();
                let result @ (used, longest, last) = share(&mut channels, 0, kbit, rtt, delay);
                let is_good = used >= 80 && longest < MILLI * 520 && last < MILLI * 330;
                assert!(is_good, "{count} on {kbit} kbit/s, {rtt} ms, {delay} ms: {result:?}");
            }
        }
    }
}

#[test]
fn the_window_follows_a_path_that_changes() {
    for (kbit, rtt) in [(5000, 400), (1000, 5), (20_000, 5)] {
        let mut channel = connected();
        saturate(&mut channel, 0, 5000, 5);
        let result @ (used, _, last) = saturate(&mut channel, 30_000, kbit, rtt);
        assert!(used >= 70 && last < MILLI * 330, "{kbit} kbit/s, {rtt} ms: {result:?}");
    }
}

#[test]
fn a_burst_after_a_pause_is_paced_on_a_long_link() {
    let mut channel = connected();
    saturate(&mut channel, 0, 2000, 480);
    // The link empties, and the window stays.
    let id = channel.window.request_ack(channel.queue.position(), MILLI * 31_000).unwrap();
    channel.on_ack(Ack::new(id, MILLI * 31_240), MILLI * 31_480);
    let sent = [31_480, 31_980].map(|millis| {
        let mut sent = 0;
        while let Some(bytes) = channel.window.fragment_bytes(MILLI * millis) {
            channel.window.on_sent(bytes, false, MILLI * millis);
            sent += bytes;
        }
        sent
    });
    // The link carries 120 kB per round trip.
    assert!(sent[0] <= sent[1] && sent[0] + sent[1] > 120_000, "{sent:?}");
}

#[test]
fn a_route_is_blocked_soon_after_its_acknowledgments_stop() {
    let mut channel = connected();
    saturate(&mut channel, 0, 20_000, 200);
    assert_eq!([30_000, 30_250].map(|at| channel.is_blocked(MILLI * at)), [false, true]);
}

/// Replaced connections lose any suffix of their frames, and deliver the rest at any time.
#[test]
fn messages_arrive_once_and_in_order_across_routes() {
    for seed in 0..200 {
        let (mut random, mut sender, mut receiver) = (Random::new(seed), connected(), connected());
        let sent: Vec<_> =
            (1..10).flat_map(|n| [append(n, 1 << random.below(17)), forward()]).collect();
        assert!(sent.iter().all(|envelope| sender.push(envelope.clone(), START)));
        let (mut current, mut replaced, mut received) =
            (VecDeque::new(), VecDeque::new(), Vec::new());
        for now in (0..3000).map(|step| MILLI * step) {
            while let Some(frame) = sender.next_frame(now) {
                current.push_back(match frame {
                    BulkFrame::Fragment(it) => Ok((it.start, it.is_last, it.bytes.to_vec())),
                    BulkFrame::AckRequest(id) => Err(id),
                });
            }
            if random.below(20) == 0 {
                replaced = core::mem::take(&mut current);
                sender.connect(1, now);
            }
            match if random.below(3) == 0 { &mut replaced } else { &mut current }.pop_front() {
                Some(Ok((start, is_last, bytes))) => {
                    let fragment = Fragment { start, is_last, bytes: &bytes };
                    let message = receiver.on_fragment(1, fragment, now).unwrap();
                    received.extend(message.map(|bytes| raft::decode(&bytes).unwrap()));
                }
                Some(Err(id)) if random.below(4) > 0 => sender.on_ack(Ack::new(id, now), now),
                Some(Err(_)) | None => {}
            }
        }
        assert!(received == sent, "seed {seed}: {} of {} arrived", received.len(), sent.len());
    }
}

#[test]
fn an_outage_drops_the_queue_only_after_a_minute_or_a_restart() {
    for (seconds, process, resumes) in [(65, 1, true), (71, 1, false), (1, 2, false)] {
        let (mut channel, now) = (connected(), Duration::from_secs(seconds));
        channel.disconnect();
        assert!(channel.push(append(1, 10), START));
        assert_eq!(channel.tick(channel.uplink(), now).transit.is_some(), seconds < 70);
        channel.connect(process, now);
        assert_eq!(drain(&mut channel, now).len(), usize::from(resumes));
    }
}

#[test]
fn obsolete_messages_are_not_sent() {
    let queued = || {
        let mut channel = connected();
        assert!(
            [append(5, 9), forward(), append(6, 9)].into_iter().all(|it| channel.push(it, START))
        );
        channel
    };
    assert_eq!(drain(&mut queued(), Duration::from_secs(8)), [append(5, 9), append(6, 9)]);
    let mut rewound = queued();
    assert!(rewound.push(append(3, 9), START));
    assert_eq!(drain(&mut rewound, START), [forward(), append(3, 9)]);
    let mut deposed = queued();
    deposed.on_bypass(&in_term(2, Message::RequestVoteResponse { vote_granted: true }));
    assert_eq!(drain(&mut deposed, START), [forward()]);
}

#[test]
fn waiting_appends_are_merged_unless_an_earlier_route_has_carried_them() {
    let mut channel = connected();
    assert!(channel.push(append(1, 9), START) && channel.next_frame(START).is_some());
    channel.connect(1, START);
    assert!((2..5).all(|index| channel.push(append(index, 9), START)));
    let indexes = drain(&mut channel, START).into_iter().map(|envelope| {
        let Message::AppendEntries(AppendEntries { entries, .. }) = envelope.message else {
            panic!("{envelope}")
        };
        entries.iter().map(|entry| entry.index.0).collect::<Vec<_>>()
    });
    assert_eq!(indexes.collect::<Vec<_>>(), [vec![1], vec![2, 3, 4]]);
}

#[test]
fn reassembly_is_bounded_and_keeps_processes_apart() {
    let (mut channel, bytes) = (connected(), vec![0; MAX_MESSAGE_BYTES]);
    let first = Fragment { start: Position::default(), is_last: false, bytes: &bytes };
    let start = Position { message: 0, offset: MAX_MESSAGE_BYTES as u32 };
    let second = Fragment { start, is_last: true, bytes: &[0] };
    for (process, expected) in [(1, Err(Oversized(MAX_MESSAGE_BYTES + 1))), (2, Ok(None))] {
        assert_eq!(channel.on_fragment(1, first, START), Ok(None));
        assert_eq!(channel.on_fragment(process, second, START), expected);
    }
}

#[test]
fn merged_appends_carry_the_latest_commit_index() {
    let (mut channel, mut second) = (connected(), append(2, 9));
    let Message::AppendEntries(request) = &mut second.message else { panic!("{second}") };
    request.leader_commit = Index(1);
    assert!(channel.push(append(1, 9), START) && channel.push(second, START));
    let [Envelope { message: Message::AppendEntries(merged), .. }] =
        &drain(&mut channel, START)[..]
    else {
        panic!("expected one message")
    };
    assert_eq!((merged.entries.len(), merged.leader_commit), (2, Index(1)));
}

#[test]
fn a_connected_peer_that_accepts_nothing_loses_its_queue() {
    let mut channel = connected();
    assert!(channel.push(append(1, 1 << 20), START));
    let status = channel.tick(channel.uplink(), Duration::from_secs(3600));
    assert!(status.is_connected && status.transit.is_none() && !channel.queue.has_data());
}
