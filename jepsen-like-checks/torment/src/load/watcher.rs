//! Watchers that repeatedly connect to a random member, and resume after the last revision that
//! they received.
//!
//! If the store's progress responses are reliable, they request them periodically. Each one
//! promises that all earlier events were delivered, which exposes missing events.

use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_checks::history::{
    ClientId, Record, Revision, Watch, WatchEnd, WatchEvent, WatchMessage, WatchRequest,
};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use super::LoadContext;
use crate::client::connect;
use crate::random::Random;
use crate::wire::api::watch_client::WatchClient;
use crate::wire::api::watch_request::RequestUnion;
use crate::wire::{self, api};

/// The key ranges, assigned to the watchers in turn.
const RANGES: [(&str, &str); 4] = [("\0", "\0"), ("k0", ""), ("k1", "k4"), ("lock", "")];
const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);
const OPEN_TIMEOUT: Duration = Duration::from_secs(4);
/// How long the journal stays with one member.
const JOURNAL_SESSION: Duration = Duration::from_secs(1);
const RECONNECT_DELAY: Duration = Duration::from_millis(50);
const MAX_RESPONSE_BYTES: usize = 256 << 20;

/// Runs one watcher until the round stops.
pub(crate) async fn run(context: LoadContext, mut random: Random, index: usize) {
    let (key, range_end) = RANGES[index % RANGES.len()];
    let id = context.recorder.next_client();
    let mut next = None;
    while !context.is_stopping() {
        let request = WatchRequest {
            key: key.into(),
            range_end: range_end.into(),
            start_revision: next,
            prev_kv: random.chance(30),
            no_delete: random.chance(10),
            ..Default::default()
        };
        let until = Instant::now() + random.millis(1000, 12_000);
        if let Some(watch) = listen(&context, &mut random, id, request, until, |_| {}).await {
            next = resume_revision(&watch).or(next);
            context.recorder.record(Record::Watch(watch));
        }
        sleep(RECONNECT_DELAY).await;
    }
}

/// Records the events of every revision, from which the checker resolves unknown outcomes.
///
/// The other watchers lose events to compaction just when writes time out. Clients therefore compact
/// only what the journal has received, and it changes members often so that it delays them little.
pub(crate) async fn journal(context: LoadContext, mut random: Random) {
    let id = context.recorder.next_client();
    let advance = |message: &WatchMessage| {
        let received = message.events.last().map(WatchEvent::revision);
        // A server with automatic compaction does not wait for the journal.
        if let Some(revision) = received.or(message.compact_revision) {
            context.journaled.fetch_max(revision.0, Ordering::SeqCst);
        }
    };
    while !context.is_stopping() {
        let request = WatchRequest {
            key: "\0".into(),
            range_end: "\0".into(),
            start_revision: Some(Revision(context.journaled().0 + 1)),
            ..Default::default()
        };
        let until = Instant::now() + JOURNAL_SESSION;
        if let Some(watch) = listen(&context, &mut random, id, request, until, advance).await {
            context.recorder.record(Record::Watch(watch));
        }
        sleep(RECONNECT_DELAY).await;
    }
}

/// Runs one watch on a random member until it ends. Returns `None` if the connection fails.
async fn listen(
    context: &LoadContext,
    random: &mut Random,
    client: ClientId,
    request: WatchRequest,
    until: Instant,
    on_message: impl Fn(&WatchMessage),
) -> Option<Watch> {
    let member = &context.members[random.below(context.members.len())];
    let channel = connect(member).await?;
    let incarnation = member.incarnation();
    let (sender, requests) = mpsc::channel(16);
    let (number, stream) = context.recorder.next_watch();
    let mut watch = Watch {
        number,
        client,
        stream,
        endpoint: None,
        invoked: context.recorder.now(),
        request,
        messages: Vec::new(),
        end: WatchEnd::Running,
    };
    let create = RequestUnion::CreateRequest(wire::watch(&watch.request));
    // This cannot fail, because the queue is empty.
    sender.try_send(api::WatchRequest { request_union: Some(create) }).ok();
    let mut client = WatchClient::new(channel).max_decoding_message_size(MAX_RESPONSE_BYTES);
    let responses = timeout(OPEN_TIMEOUT, client.watch(ReceiverStream::new(requests))).await;
    let broken = |why: String| WatchEnd::Broken { at: context.recorder.now(), why };
    watch.end = match responses {
        Ok(Ok(responses)) => {
            receive(context, &mut watch, until, responses.into_inner(), &sender, on_message)
                .await
                .unwrap_or_else(broken)
        }
        Ok(Err(status)) => broken(format!("{:?}: {}", status.code(), status.message())),
        Err(_) => WatchEnd::Dropped { at: context.recorder.now() },
    };
    watch.endpoint = (member.incarnation() == incarnation).then(|| member.endpoint(incarnation));
    Some(watch)
}

/// Records messages until the watch ends. Returns an error if the stream breaks.
async fn receive(
    context: &LoadContext,
    watch: &mut Watch,
    until: Instant,
    mut responses: Streaming<api::WatchResponse>,
    sender: &mpsc::Sender<api::WatchRequest>,
    on_message: impl Fn(&WatchMessage),
) -> Result<WatchEnd, String> {
    let mut next_tick = Instant::now() + PROGRESS_INTERVAL;
    loop {
        let message = tokio::select! {
            message = responses.message() => message,
            () = sleep_until(next_tick) => {
                if next_tick > until || context.is_stopping() {
                    return Ok(WatchEnd::Dropped { at: context.recorder.now() });
                }
                next_tick += PROGRESS_INTERVAL;
                if !context.requests_progress {
                    continue;
                }
                let progress = RequestUnion::ProgressRequest(api::WatchProgressRequest {});
                // If the queue is full, a progress request is already pending.
                sender.try_send(api::WatchRequest { request_union: Some(progress) }).ok();
                continue;
            }
        };
        let message = message.map_err(|s| format!("{:?}: {}", s.code(), s.message()))?;
        let message = message.ok_or_else(|| "the stream ended".to_owned())?;
        let message = wire::watch_message(message, context.recorder.now());
        let canceled = message.canceled;
        on_message(&message);
        watch.messages.push(message);
        if canceled {
            return Ok(WatchEnd::Canceled { asked: None });
        }
    }
}

/// Returns the revision at which to resume a watch, if any message determines it.
fn resume_revision(watch: &Watch) -> Option<Revision> {
    let next = |revision: Revision| Revision(revision.0 + 1);
    watch.messages.iter().rev().find_map(|message: &WatchMessage| {
        if message.canceled {
            return message.compact_revision;
        }
        if message.created {
            // A watch without a start revision began after this header's revision.
            return watch.request.start_revision.or(Some(next(message.revision)));
        }
        match message.events.last() {
            Some(event) => Some(next(event.revision())),
            None => (message.revision.0 > 0).then(|| next(message.revision)),
        }
    })
}
