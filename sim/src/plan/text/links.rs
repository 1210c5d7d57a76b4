//! The text of links. `1,2<>leader` stands for four links, which are printed one by one.

use std::fmt;

use super::{Read, Words};
use crate::base::time::Span;
use crate::plan::{LinkLatency, Role};

/// The number of machines in the largest cluster.
const MAX_LISTED: usize = 9;

/// Reads the rest of a line as (sender, receiver) pairs.
pub(super) fn read(words: &mut Words<'_>) -> Read<Vec<(Role, Role)>> {
    let mut links = Vec::new();
    for word in words.0.by_ref() {
        let (left, right) = word.split_once('>').ok_or("expected a link such as 1>2")?;
        let (senders, receivers) = (list(left.strip_suffix('<').unwrap_or(left))?, list(right)?);
        for from in senders {
            for to in &receivers {
                links.push((from, *to));
                if left.ends_with('<') && from != *to {
                    links.push((*to, from));
                }
            }
        }
    }
    Ok(links)
}

fn list(text: &str) -> Read<Vec<Role>> {
    if text.split(',').count() > MAX_LISTED {
        return Err(format!("one end of a link can list at most {MAX_LISTED} members"));
    }
    text.split(',').map(Role::read).collect()
}

pub(super) fn write<T: fmt::Display>(f: &mut fmt::Formatter<'_>, links: &[(T, T)]) -> fmt::Result {
    links.iter().try_for_each(|(from, to)| write!(f, " {from}>{to}"))
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Member(member) => write!(f, "{member}"),
            Self::Leader => f.write_str("leader"),
            Self::Follower(nth) => write!(f, "follower{nth}"),
            Self::Followers => f.write_str("followers"),
            Self::It => f.write_str("it"),
        }
    }
}

impl Role {
    pub(super) fn read(word: &str) -> Read<Self> {
        let role = match (word, word.strip_prefix("follower")) {
            ("leader", _) => Ok(Self::Leader),
            ("follower", _) => Ok(Self::Follower(1)),
            ("followers", _) => Ok(Self::Followers),
            ("it", _) => Ok(Self::It),
            (_, Some(nth)) => nth.parse().map(Self::Follower),
            (_, None) => word.parse().map(Self::Member),
        };
        role.map_err(|_| {
            format!(
                "found \"{word}\", expected a member's number, leader, followers, it, or one \
                 follower such as follower1"
            )
        })
    }
}

impl fmt::Display for LinkLatency {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "link-latency {}", Span(self.latency))?;
        write(f, &self.links)
    }
}

impl LinkLatency {
    pub(super) fn read(words: &mut Words<'_>) -> Read<Self> {
        let latency = words.span()?;
        let links = Role::numbered(&read(words)?)
            .ok_or("expected members' numbers, because roles change during a run")?;
        Ok(Self { latency, links })
    }
}
