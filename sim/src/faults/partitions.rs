//! Network partitions: complete, partial and one-way.

use crate::base::counters::Counter;
use crate::cluster::Cluster;
use crate::plan::{Direction, FaultKind, InFlight, Role};

/// Returns the links that a fault partitions. `it` is the member that triggered the fault.
pub(crate) fn links(
    cluster: &Cluster,
    what: &FaultKind,
    targets: &[usize],
    it: Option<usize>,
) -> Vec<(usize, usize)> {
    let members = cluster.hosts.len();
    match what {
        FaultKind::Cut(links, _) => {
            let numbers = links.iter().map(|(from, to)| (usize::from(*from), usize::from(*to)));
            let known = numbers
                .filter(|(from, to)| (1..=members).contains(from) && (1..=members).contains(to));
            known.map(|(from, to)| (from - 1, to - 1)).collect()
        }
        FaultKind::CutRoles(..) if what.target().is_some() && targets.is_empty() => Vec::new(),
        FaultKind::CutRoles(roles, _) => {
            let mut links = Vec::new();
            for (senders, receivers) in roles {
                for from in members_in(cluster, *senders, it) {
                    let receivers = members_in(cluster, *receivers, it).into_iter();
                    links.extend(receivers.filter(|to| *to != from).map(|to| (from, to)));
                }
            }
            links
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
        | FaultKind::Timeout(_)
        | FaultKind::Drop(_)
        | FaultKind::OnFollower(..)
        | FaultKind::Members(..) => Vec::new(),
    }
}

/// Returns the members that have a role now.
pub(crate) fn members_in(cluster: &Cluster, role: Role, it: Option<usize>) -> Vec<usize> {
    let (members, leader) = (cluster.hosts.len(), cluster.leader().into_iter());
    let others = leader.clone().flat_map(|at| (1..members).map(move |step| (at + step) % members));
    let mut followers = others.filter(|member| !cluster.hosts[*member].retired);
    let index = |number: u8| usize::from(number).checked_sub(1).filter(|at| *at < members);
    match role {
        Role::Member(number) => index(number).into_iter().collect(),
        Role::Leader => leader.collect(),
        Role::Follower(nth) => index(nth).and_then(|at| followers.nth(at)).into_iter().collect(),
        Role::Followers => followers.collect(),
        Role::It => it.into_iter().collect(),
    }
}

pub(crate) fn partition(cluster: &mut Cluster, links: &[(usize, usize)], in_flight: InFlight) {
    cluster.network.cut(links, true);
    if in_flight == InFlight::Drops {
        let dropped = cluster.network.drop_in_flight(links) + cluster.streams.drop_in_flight(links);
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
pub(crate) fn links_around(
    members: usize,
    inside: &[usize],
    direction: Direction,
) -> Vec<(usize, usize)> {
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
