//! Checks the links that partitions and latencies name.

use super::{Valid, check_member, check_time};
use crate::plan::{LinkLatency, Role, Settings};

pub(crate) fn check_link((from, to): (Role, Role), settings: &Settings) -> Valid {
    let followers = settings.machines().saturating_sub(1);
    for role in [from, to] {
        match role {
            Role::Member(member) => check_member(member, settings)?,
            Role::Follower(nth) => require!(
                (1..=followers).contains(&usize::from(nth)),
                "{role} does not exist; there are {followers} followers, counted from 1"
            )?,
            Role::Leader | Role::Followers | Role::It => {
                require!(followers > 0, "a single member sends no messages")?;
            }
        }
    }
    require!(
        from != to || (from == Role::Followers && followers > 1),
        "a member has no link to itself"
    )
}

pub(crate) fn check_roles(links: &[(Role, Role)], settings: &Settings) -> Valid {
    require!(!links.is_empty(), "expected a link such as 1>2")?;
    links.iter().try_for_each(|link| check_link(*link, settings))
}

pub(crate) fn check_numbers(links: &[(u8, u8)], settings: &Settings) -> Valid {
    let roles = links.iter().map(|(from, to)| (Role::Member(*from), Role::Member(*to)));
    check_roles(&roles.collect::<Vec<_>>(), settings)
}

pub(crate) fn check_latency(
    line: &LinkLatency,
    earlier: &[LinkLatency],
    settings: &Settings,
) -> Valid {
    check_time(line.latency).and(check_numbers(&line.links, settings))?;
    line.links.iter().try_for_each(|link @ (from, to)| {
        let is_new = earlier.iter().all(|other| !other.links.contains(link));
        require!(is_new, "an earlier line has already set the latency of {from}>{to}")
    })
}
