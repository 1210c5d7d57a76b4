//! Tests that the outcome for a message is independent of other messages and unrelated faults.

use quorate_core::types::{Index, NodeId, Term};

use super::*;
use crate::plan::Target;

fn settings() -> Settings {
    Settings { seed: 11, members: 3, latency: 1_000, jitter: 500, ..Settings::default() }
}

fn outgoing(envelope: &Envelope) -> Outgoing {
    Outgoing { envelope: envelope.clone(), size: encoded(envelope).len(), over: None }
}

fn accepted(to: u64, matched: u64) -> Envelope {
    let message = Message::AppendAccepted { match_index: Index(matched) };
    Envelope { from: NodeId(1), to: NodeId(to), term: Term(3), message }
}

/// Returns the latencies of each message: none if it is lost, two if it is duplicated. The messages
/// are sent a second apart, so that none waits for another.
fn arrivals(link_faults: &[(u32, FaultKind)], messages: &[Envelope]) -> Vec<Vec<Micros>> {
    let mut network = Network::new(&settings(), &[]);
    for (fault, what) in link_faults {
        assert!(network.inject(*fault, what, None));
    }
    let mut now = 0;
    let mut each = |envelope: &Envelope| {
        now += 1_000_000;
        let mut times = Vec::new();
        network.transmit(now, outgoing(envelope), &mut Counters::default(), &mut |at, _| {
            times.push(at - now);
        });
        times
    };
    messages.iter().map(&mut each).collect()
}

#[test]
fn removing_a_fault_does_not_affect_other_faults() {
    let messages: Vec<Envelope> = (1..500).map(|n| accepted(2, n)).collect();
    let (loss, twice) =
        (FaultKind::Loss(Target::All, 300_000), FaultKind::Duplicate(Target::All, 300_000));
    let both = arrivals(&[(1, loss.clone()), (2, twice.clone())], &messages);
    let only_loss = arrivals(&[(1, loss)], &messages);
    let only_twice = arrivals(&[(2, twice)], &messages);
    for ((both, loss), twice) in both.iter().zip(&only_loss).zip(&only_twice) {
        assert_eq!(both.is_empty(), loss.is_empty(), "loss is independent of duplication");
        assert!(both.is_empty() || both == twice, "duplication is independent of loss");
        assert!(loss.is_empty() || loss[0] == twice[0], "latency is independent of both");
    }
    assert!(only_loss.iter().any(Vec::is_empty) && only_twice.iter().any(|times| times.len() == 2));
}

#[test]
fn removing_a_message_does_not_affect_other_messages() {
    let link_faults = [(1, FaultKind::Loss(Target::All, 300_000))];
    let all: Vec<Envelope> = (1..200).map(|n| accepted(2 + n % 2, n)).collect();
    let some: Vec<Envelope> = all.iter().filter(|each| each.to == NodeId(3)).cloned().collect();
    let of_all: Vec<Vec<Micros>> = arrivals(&link_faults, &all)
        .into_iter()
        .zip(&all)
        .filter_map(|(times, each)| (each.to == NodeId(3)).then_some(times))
        .collect();
    assert_eq!(of_all, arrivals(&link_faults, &some));
}

#[test]
fn a_repeated_message_is_not_always_lost() {
    let same: Vec<Envelope> = (0..100).map(|_| accepted(2, 7)).collect();
    let lost = arrivals(&[(1, FaultKind::Loss(Target::All, 500_000))], &same);
    assert!((30..70).contains(&lost.iter().filter(|times| times.is_empty()).count()));
}

#[test]
fn partition_blocks_new_messages_and_can_drop_those_in_flight() {
    let mut network = Network::new(&settings(), &[]);
    let mut counters = Counters::default();
    let mut in_flight = Vec::new();
    network.transmit(0, outgoing(&accepted(2, 1)), &mut counters, &mut |_, id| in_flight.push(id));
    network.transmit(0, outgoing(&accepted(3, 1)), &mut counters, &mut |_, id| in_flight.push(id));
    network.cut(&[(0, 1)], true);
    network.transmit(0, outgoing(&accepted(2, 2)), &mut counters, &mut |_, id| in_flight.push(id));
    assert_eq!((in_flight.len(), counters.get(Counter::DroppedByPartition)), (2, 1));
    assert_eq!(network.drop_in_flight(&[(0, 1)]), 1);
    assert_eq!(network.arrive(in_flight[0]), None);
    assert_eq!(network.arrive(in_flight[1]), Some((accepted(3, 1), None, 0)));
}

#[test]
fn a_link_without_faults_keeps_order() {
    let mut network = Network::new(&Settings { jitter: 50_000, ..settings() }, &[]);
    let mut times = Vec::new();
    for n in 1..100 {
        let counters = &mut Counters::default();
        network.transmit(n, outgoing(&accepted(2, n)), counters, &mut |at, _| times.push(at));
    }
    assert!(times.is_sorted_by(|one, other| one < other));
}
