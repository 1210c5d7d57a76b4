//! The events of the watch hub: its inputs, the groups of its watchers, and its responses.

use std::collections::{BTreeMap, VecDeque};

use quorate_core::api::etcdserverpb::WatchResponse;
use quorate_core::watch::{Message, StreamId, WatchInput};
use quorate_timeline::{Category, Subject};

use super::other;
use crate::base::subjects;
use crate::cluster::Cluster;

/// An input enters the hub's inbox.
pub(crate) fn input(cluster: &mut Cluster, member: usize, input: &WatchInput) {
    let subject = match input {
        WatchInput::Drained { .. } => return,
        WatchInput::Open { stream, .. }
        | WatchInput::Close(stream)
        | WatchInput::Create(stream, _)
        | WatchInput::Progress(stream) => Some(subjects::stream(*stream)),
        WatchInput::Cancel(stream, id) => Some(subjects::watcher(*stream, id.0)),
        WatchInput::Published { revision, .. } => Some(Subject::Revision(*revision)),
        WatchInput::Installed { .. } | WatchInput::Compacted(_) => Some(Subject::Compaction),
        WatchInput::Now { .. }
        | WatchInput::Auth(_)
        | WatchInput::History(_)
        | WatchInput::Leader { .. }
        | WatchInput::Tick(_)
        | WatchInput::Stop => None,
    };
    let event = || other(member, Category::Clients, format!("hub: {input}")).about(subject);
    cluster.out.trace.add(cluster.now, &[member as u64], event);
}

/// The hub is about to handle these inputs, or else to read history.
pub(crate) fn note_inputs(cluster: &mut Cluster, member: usize, inputs: &VecDeque<WatchInput>) {
    if cluster.out.trace.has_reader() && !inputs.is_empty() {
        let inputs = Vec::from_iter(inputs.iter().map(WatchInput::to_string)).join("; ");
        cluster.out.trace.note_input(format_args!("n{} hub: {inputs}", member + 1));
    }
}

/// Shows each watcher that is new, or that the hub has moved to another group.
pub(crate) fn regrouped(cluster: &mut Cluster, member: usize) {
    if !cluster.out.trace.has_reader() {
        return;
    }
    let Some(running) = cluster.hosts[member].running() else { return };
    let mut groups = BTreeMap::new();
    for watcher in running.hub.state().watchers() {
        let (stream, id, group) = (watcher.stream, watcher.id, watcher.group);
        groups.insert((stream, id), group);
        if running.shown.watchers.get(&(stream, id)) != Some(&group) {
            let next = watcher.next_revision;
            let text = format!("hub: {stream} watch={id} is {group}, and needs revision {next}");
            let event = other(member, Category::Clients, text);
            cluster
                .out
                .trace
                .add_detail(cluster.now, || event.about([subjects::watcher(stream, id.0)]));
        }
    }
    running.shown.watchers = groups;
}

/// A response leaves for its client.
pub(crate) fn delivered(
    cluster: &mut Cluster,
    member: usize,
    stream: StreamId,
    message: &Message,
    response: &WatchResponse,
) {
    let numbers = [member as u64, stream.0, message.encoded_len() as u64];
    cluster.out.trace.add(cluster.now, &numbers, || {
        let event = other(member, Category::Clients, format!("tells {stream} {message}"));
        event.about([subjects::watcher(stream, response.watch_id)])
    });
}
