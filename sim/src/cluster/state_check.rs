//! The comparison of the members' state hashes.
//!
//! These plans have one history, so any difference that the check reports is a violation. Startup
//! plans fork the history. The messages are delayed and lost like others, but use no bandwidth.

use quorate_core::maintenance::{StateCheck, StateCheckOutput, StateMessage};
use quorate_core::types::{NodeId, Ticks};

use super::checker::Check;
use super::{Cluster, Name, links};
use crate::base::counters::Counter;
use crate::base::ids::{id, index_of};
use crate::base::time::Micros;
use crate::base::violation::{Invariant, Violation};

/// A process's check, and the messages on their way to it.
#[derive(Debug, Default)]
pub(crate) struct StateChecking {
    check: StateCheck,
    incoming: Vec<InFlight>,
}

#[derive(Debug)]
struct InFlight {
    arrival: Micros,
    sender: NodeId,
    message: StateMessage,
}

/// Runs after each turn of consensus that has a tick.
pub(crate) fn tick(cluster: &mut Cluster, member: usize, ticks: Ticks) -> Check {
    let now = cluster.now;
    let Some(running) = cluster.hosts[member].running() else { return Ok(()) };
    let StateChecking { check, incoming } = &mut running.state_check;
    for InFlight { sender, message, .. } in incoming.extract_if(.., |it| it.arrival <= now) {
        check.receive(sender, message);
    }
    let node = running.consensus.raft_node();
    let store = check.needs_store(node).then_some(&running.store);
    for output in check.tick(ticks, node, store) {
        match output {
            StateCheckOutput::Send(peer, message) => send(cluster, member, index_of(peer), message),
            StateCheckOutput::Compared(members) => {
                cluster.out.add(Counter::StateComparisons, (members > 1).into());
            }
            StateCheckOutput::Diverged { peer, index } => {
                return false_alarm(member, &format!("differs from {peer} at index {index}"));
            }
            StateCheckOutput::NoQuorum(_) => return false_alarm(member, "has no quorum"),
        }
    }
    Ok(())
}

fn send(cluster: &mut Cluster, member: usize, peer: usize, message: StateMessage) {
    let message = StateMessage::decode(&message.encode()).expect("the message is valid");
    if peer < cluster.hosts.len()
        && links::has_live_route(cluster, member, peer)
        && let Some(arrival) = cluster.network.report_arrival(cluster.now, member, peer)
        && let Some(running) = cluster.hosts[peer].running()
    {
        running.state_check.incoming.push(InFlight { arrival, sender: id(member), message });
    }
}

fn false_alarm(member: usize, finding: &str) -> Check {
    let what = format!(
        "{} finds that its state hash {finding}; expected equal hashes on all members",
        Name(member)
    );
    Violation::of(Invariant::Assertion, what)
}
