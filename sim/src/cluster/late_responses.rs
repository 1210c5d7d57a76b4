//! Delivers a leader's response again after its recipient has restarted and sent a similar request.
//!
//! On a real network, this happens to messages that wait for a connection during a restart.

use std::collections::BTreeMap;

use quorate_core::raft::{Custom, Envelope, Message, ReadId};

use super::timeline::Phase;
use super::{Cluster, consensus};
use crate::base::counters::Counter;
use crate::base::ids::index_of;

/// Identifies a request, regardless of which boot of a process sent it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Topic {
    /// A read index, with the number of the round.
    Read(u64),
    /// A batch of lease requests, with the number of the first.
    Lease(u64),
}

/// The leader's responses by recipient and topic, each with its sender's boot and its size.
#[derive(Debug, Default)]
pub(crate) struct LateResponses(BTreeMap<(usize, Topic), (u64, Envelope, usize)>);

/// Saves an outgoing response. For an outgoing request, resends the response that an earlier boot
/// of the requester received on the same topic.
pub(crate) fn on_send(cluster: &mut Cluster, member: usize, envelope: &Envelope, size: usize) {
    if !cluster.plan.settings.late_responses || cluster.timeline.phase != Phase::Safety {
        return;
    }
    if let Some((_, topic)) = response_topic(&envelope.message) {
        let boot = cluster.hosts[member].boots;
        let to = index_of(envelope.to);
        cluster.late_responses.0.insert((to, topic), (boot, envelope.clone(), size));
    }
    let Some((requester_boot, topic)) = request_topic(&envelope.message) else { return };
    let Some((boot, late, size)) = cluster.late_responses.0.remove(&(member, topic)) else {
        return;
    };
    let sender = index_of(late.from);
    let is_old =
        response_topic(&late.message).is_some_and(|(meant_for, _)| meant_for != requester_boot);
    if is_old && cluster.is_alive(sender, boot) {
        cluster.out.count(Counter::LateResponses);
        consensus::send(cluster, sender, late, size);
    }
}

/// Returns the recipient's boot number and the topic, if the message is a response.
fn response_topic(message: &Message) -> Option<(u64, Topic)> {
    match message {
        Message::ReadIndexResponse { id: ReadId { session: boot, sequence: round }, .. } => {
            Some((*boot, Topic::Read(*round)))
        }
        Message::Custom(Custom::LeaseResponses { boot, responses, .. }) => {
            Some((*boot, Topic::Lease(responses.first()?.n)))
        }
        _ => None,
    }
}

/// Returns the sender's boot number and the topic, if the message is a request.
fn request_topic(message: &Message) -> Option<(u64, Topic)> {
    match message {
        Message::ReadIndex { id: ReadId { session: boot, sequence: round } } => {
            Some((*boot, Topic::Read(*round)))
        }
        Message::Custom(Custom::LeaseRequests { boot, requests }) => {
            Some((*boot, Topic::Lease(requests.first()?.n)))
        }
        _ => None,
    }
}
