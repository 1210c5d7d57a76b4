//! Network partitions: complete, partial and one-way.

use crate::base::counters::Counter;
use crate::cluster::Cluster;
use crate::plan::types::{Direction, FaultKind, InFlight};

/// Returns the links that a fault partitions.
pub fn links(cluster: &Cluster, what: &FaultKind, targets: &[usize]) -> Vec<(usize, usize)> {
    let members = cluster.hosts.len();
    match what {
        FaultKind::Cut(links, _) => {
            let numbers = links.iter().map(|(from, to)| (usize::from(*from), usize::from(*to)));
            let known = numbers
                .filter(|(from, to)| (1..=members).contains(from) && (1..=members).contains(to));
            known.map(|(from, to)| (from - 1, to - 1)).collect()
        }
        FaultKind::Isolate { with, direction, .. } => {
            let Some(first) = targets.first() else { return Vec::new() };
            let inside: Vec<usize> =
                (0..=usize::from(*with)).map(|step| (first + step) % members).collect();
            links_around(members, &inside, *direction)
        }
        FaultKind::Crash(_)
        | FaultKind::PowerLoss(_)
        | FaultKind::Stop(_)
        | FaultKind::Pause(_)
        | FaultKind::Stall(..)
        | FaultKind::SlowDisk(..)
        | FaultKind::FailingDisk(_)
        | FaultKind::FullDisk(_)
        | FaultKind::LowDiskSpace(_)
        | FaultKind::Wipe(_)
        | FaultKind::LoseBackend(_)
        | FaultKind::OldCopy(_)
        | FaultKind::Corrupt(..)
        | FaultKind::Loss(..)
        | FaultKind::Duplicate(..)
        | FaultKind::Reorder(..)
        | FaultKind::Delay(..)
        | FaultKind::Undialable(_)
        | FaultKind::AddressChange(_)
        | FaultKind::OneWay(_)
        | FaultKind::IdleConnections(_)
        | FaultKind::Drift(..)
        | FaultKind::Jump(..)
        | FaultKind::Members(..) => Vec::new(),
    }
}

pub fn partition(cluster: &mut Cluster, links: &[(usize, usize)], in_flight: InFlight) {
    cluster.network.cut(links, true);
    if in_flight == InFlight::Drops {
        let dropped = cluster.network.drop_in_flight(links);
        cluster.out.add(Counter::PartitionedInFlight, dropped);
    }
    if links.is_empty() {
        return;
    }
    cluster.out.count(Counter::Partitions);
    let mutual = links.iter().all(|(from, to)| links.contains(&(*to, *from)));
    cluster.out.add(Counter::OneWayPartitions, u64::from(!mutual));
    cluster.out.add(Counter::PartialPartitions, u64::from(is_partial(cluster.hosts.len(), links)));
}

/// The links between these members and all others.
pub fn links_around(members: usize, inside: &[usize], direction: Direction) -> Vec<(usize, usize)> {
    let outside = (0..members).filter(|member| !inside.contains(member));
    let mut links = Vec::new();
    for out in outside {
        for within in inside {
            match direction {
                Direction::Both => links.extend([(*within, out), (out, *within)]),
                Direction::Out => links.push((*within, out)),
                Direction::In => links.push((out, *within)),
            }
        }
    }
    links
}

/// Whether two members that cannot reach each other can both still reach a third one.
fn is_partial(members: usize, links: &[(usize, usize)]) -> bool {
    let open = |one, other| !links.contains(&(one, other)) && !links.contains(&(other, one));
    links.iter().any(|(from, to)| {
        (0..members)
            .any(|third| third != *from && third != *to && open(third, *from) && open(third, *to))
    })
}
