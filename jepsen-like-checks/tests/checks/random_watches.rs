//! Generates the watches that a correct store would serve for a timeline of changes.
//!
//! Each watcher requests some keys from some revision, and lags slightly. It receives complete
//! revisions in batches of random size, and occasional progress notifications. It may stop and
//! resume.

use quorate_checks::history::{
    ByteString, ClientId, EventKind, History, KeyRange, Micros, Record, Revision, StreamId, Watch,
    WatchEnd, WatchEvent, WatchMessage, WatchNumber, WatchRequest,
};

use crate::generate::{self, Rng, Shape};

/// The time and events of each revision, starting at 2.
pub(crate) type Timeline = [(u64, Vec<WatchEvent>)];

/// Generates a legal history with watchers. If `log` is set, it includes the server's log.
pub(crate) fn history(shape: Shape, watchers: u64, log: bool, seed: u64) -> History {
    let (history, timeline) = generate::timeline(shape, seed);
    let mut rng = Rng(seed ^ 0x5eed);
    let mut records = history.into_records();
    let mut number = 0;
    for stream in 0..watchers {
        let mut request = request(shape, &mut rng, timeline.len() as i64);
        let mut from = rng.below(timeline.len() as u64 + 1) as usize;
        for _ in 0..=rng.below(2) {
            let to = from + rng.below((timeline.len() - from) as u64 + 1) as usize;
            let watch = watch(number, stream, &request, (from, to), &timeline, &mut rng);
            number += 1;
            // Resume after the last revision that was delivered.
            request.start_revision = Some(Revision(resume_revision(&watch).0));
            records.push(Record::Watch(watch));
            from = to;
        }
    }
    if log {
        records.extend(timeline.iter().enumerate().map(|(at, (_, events))| {
            Record::Revealed(quorate_checks::history::Revealed {
                revision: Revision(at as i64 + 2),
                events: events
                    .iter()
                    .map(|event| WatchEvent { prev_kv: None, ..event.clone() })
                    .collect(),
            })
        }));
    }
    History::of(records).expect("well formed")
}

fn request(shape: Shape, rng: &mut Rng, newest: i64) -> WatchRequest {
    let key = |rng: &mut Rng| ByteString::from(format!("k{:03}", rng.below(shape.keys)));
    let range_end = match rng.below(3) {
        0 => ByteString::default(),
        1 => ByteString::from(&b"\0"[..]),
        _ => key(rng),
    };
    let start = rng.chance(500).then(|| Revision(1 + rng.signed(newest + 4)));
    let mut request = WatchRequest {
        key: key(rng),
        range_end,
        start_revision: start,
        no_put: rng.chance(100),
        no_delete: rng.chance(100),
        prev_kv: rng.chance(400),
        progress_notify: rng.chance(300),
        fragment: rng.chance(400),
        watch_id: None,
    };
    if matches!(request.keys(), KeyRange::Span(from, to) if to <= from) {
        request.range_end = ByteString::default();
    }
    request
}

/// Returns the revision at which to resume a watch.
fn resume_revision(watch: &Watch) -> Revision {
    let created = watch.messages[0].revision.0 + 1;
    let start = watch.request.start_revision.map_or(created, |start| start.0);
    let seen = watch.messages.iter().flat_map(|message| {
        let bookmark = message.is_progress().then_some(message.revision.0);
        message.events.iter().map(|event| event.revision().0).chain(bookmark)
    });
    Revision(seen.map(|seen| seen + 1).max().unwrap_or(start).max(start))
}

/// Generates a watch that is created after `from` changes, and stops after `to`.
fn watch(
    number: u64,
    stream: u64,
    request: &WatchRequest,
    (from, to): (usize, usize),
    timeline: &Timeline,
    rng: &mut Rng,
) -> Watch {
    let at = |index: usize| index.checked_sub(1).map_or(0, |index| timeline[index].0);
    let invoked = at(from);
    let mut now = invoked + rng.below(20);
    let mut messages = vec![WatchMessage { created: true, ..message(now, from) }];
    let start = request.start_revision.map_or(from as i64 + 2, |start| start.0);
    let mut group = Vec::new();
    let first = usize::try_from(start.max(2) - 2).unwrap_or(0);
    let skipped = first.min(to);
    for (index, (_, changes)) in timeline.iter().enumerate().take(to).skip(skipped) {
        let wanted = changes.iter().filter(|event| request.wants(event));
        group.extend(wanted.map(|event| as_delivered(request, event)));
        let applied = index + 1;
        now = now.max(at(applied)) + rng.below(10);
        if !group.is_empty() && (rng.chance(700) || applied == to) {
            let header =
                applied.max(from).max(applied + rng.below((to - applied) as u64 + 1) as usize);
            now = now.max(at(header));
            send(&mut messages, &group, &message(now, header), request, rng);
            group.clear();
        } else if group.is_empty() && rng.chance(150) && applied as i64 + 1 >= start {
            messages.push(message(now, applied));
        }
    }
    let end = match rng.below(4) {
        0 => WatchEnd::Running,
        1 => {
            now = now.max(at(to));
            messages.push(WatchMessage { canceled: true, ..message(now, to.max(from)) });
            WatchEnd::Canceled { asked: Some(Micros(now)) }
        }
        2 => WatchEnd::Dropped { at: Micros(now) },
        _ => WatchEnd::Broken { at: Micros(now), why: "reset".to_owned() },
    };
    Watch {
        number: WatchNumber(number),
        client: ClientId(stream),
        stream: StreamId(stream),
        endpoint: None,
        invoked: Micros(invoked),
        request: request.clone(),
        messages,
        end,
    }
}

/// Returns an empty message from a store that has applied `changes` revisions.
fn message(now: u64, changes: usize) -> WatchMessage {
    WatchMessage {
        at: Micros(now),
        revision: Revision(changes as i64 + 1),
        watch_id: 0,
        created: false,
        canceled: false,
        compact_revision: None,
        cancel_reason: String::new(),
        fragment: false,
        events: Vec::new(),
    }
}

fn as_delivered(request: &WatchRequest, event: &WatchEvent) -> WatchEvent {
    let prev_kv = event.prev_kv.clone().filter(|_| request.prev_kv);
    WatchEvent { prev_kv, ..event.clone() }
}

/// Sends events, sometimes as fragments if the request allows it.
fn send(
    messages: &mut Vec<WatchMessage>,
    events: &[WatchEvent],
    template: &WatchMessage,
    request: &WatchRequest,
    rng: &mut Rng,
) {
    let size = if request.fragment && rng.chance(500) { 1 } else { events.len() };
    let fragments: Vec<_> = events.chunks(size).collect();
    for (at, part) in fragments.iter().enumerate() {
        let fragment = at + 1 < fragments.len();
        messages.push(WatchMessage { fragment, events: part.to_vec(), ..template.clone() });
    }
}

/// Builds an event without `prev_kv`.
pub(crate) fn event(kind: EventKind, kv: quorate_checks::history::KeyValue) -> WatchEvent {
    WatchEvent { kind, kv, prev_kv: None }
}
