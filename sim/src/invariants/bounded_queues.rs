//! Nothing is added to the queue of consensus or of the watch hub while it exceeds its limit.

use quorate_core::member::Input;
use quorate_core::raft::{Envelope, Message};
use quorate_core::watch::WatchInput;

use crate::base::violation::{Invariant, Violation};
use crate::cluster::checker::{Check, Checker};
use crate::cluster::{Cluster, Name};

/// Measures the queues independently of the core.
pub struct BoundedQueues;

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
        let changes = running.hub.queued().filter_map(|input| {
            let WatchInput::Published { changes, .. } = input else { return None };
            Some(changes)
        });
        let waiting: usize = changes.flatten().map(|change| change.record.as_ref().len()).sum();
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
}

/// The bytes of waiting commands from other members, counted independently of the core.
fn bytes(inbox: &[Input]) -> usize {
    let commands = inbox.iter().map(|input| match input {
        Input::Receive(Envelope { message: Message::Append { entries, .. }, .. }) => {
            entries.iter().map(|entry| entry.command.len()).sum()
        }
        Input::Receive(Envelope { message: Message::Forward { command }, .. }) => command.len(),
        _ => 0,
    });
    commands.sum()
}
