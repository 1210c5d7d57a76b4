//! Nothing is added to the queue of consensus or of the watch hub while it exceeds its limit, and the
//! hub's queue closes only then.

use quorate_core::member::Input;
use quorate_core::raft::{AppendEntries, Custom, Envelope, Message};
use quorate_core::store::Written;
use quorate_core::watch::WatchInput;

use crate::base::violation::{Invariant, Violation};
use crate::cluster::checker::{Check, Checker};
use crate::cluster::host::Running;
use crate::cluster::{Cluster, Name};

/// Measures the queues independently of the core.
pub(crate) struct BoundedQueues;

/// No run queues this many bytes, so a queue with such a limit is not measured.
const UNREACHABLE_LIMIT: usize = 64 << 20;

impl Checker for BoundedQueues {
    fn before_enqueue(&mut self, cluster: &Cluster, member: usize) -> Check {
        let limit = cluster.plan.settings.peer_inbox_bytes as usize;
        let Some(running) =
            cluster.hosts[member].as_running().filter(|_| limit < UNREACHABLE_LIMIT)
        else {
            return Ok(());
        };
        let waiting = bytes(running.inbox.all());
        if waiting > limit {
            let what = format!(
                "{} has queued {waiting} bytes of peer messages; expected at most {limit}",
                Name(member)
            );
            return Violation::of(Invariant::BoundedMemory, what);
        }
        Ok(())
    }

    fn before_publish(&mut self, cluster: &Cluster, member: usize) -> Check {
        let limit = cluster.plan.settings.watch_backlog_bytes as usize;
        let Some(running) =
            cluster.hosts[member].as_running().filter(|_| limit < UNREACHABLE_LIMIT)
        else {
            return Ok(());
        };
        let waiting: usize = changes(running).map(|change| change.record.as_ref().len()).sum();
        if waiting > limit {
            let what = format!(
                "{} has queued {waiting} bytes of events for its watchers; expected at most \
                 {limit}",
                Name(member)
            );
            return Violation::of(Invariant::BoundedMemory, what);
        }
        Ok(())
    }

    fn on_backlog_closed(&mut self, cluster: &Cluster, member: usize) -> Check {
        let Some(running) = cluster.hosts[member].as_running() else { return Ok(()) };
        let limit = cluster.plan.settings.watch_backlog_bytes as usize;
        let waiting: usize = changes(running).map(|it| size_of::<Written>() + it.bytes()).sum();
        if waiting < limit {
            let name = Name(member);
            let what =
                format!("{name} stops queueing events at {waiting} bytes; its limit is {limit}");
            return Violation::of(Invariant::Efficiency, what);
        }
        Ok(())
    }
}

/// The changes that are queued for the watch hub.
fn changes(running: &Running) -> impl Iterator<Item = &Written> {
    let batches = running.hub.queued().filter_map(|input| {
        let WatchInput::Published { changes, .. } = input else { return None };
        Some(changes)
    });
    batches.flatten()
}

/// The bytes of waiting commands from other members, counted independently of the core.
fn bytes(inbox: &[Input]) -> usize {
    let commands = inbox.iter().map(|input| match input {
        Input::Receive(Envelope {
            message: Message::AppendEntries(AppendEntries { entries, .. }),
            ..
        }) => entries.iter().map(|entry| entry.command.len()).sum(),
        Input::Receive(Envelope {
            message: Message::Custom(Custom::Forward { command }), ..
        }) => command.len(),
        _ => 0,
    });
    commands.sum()
}
