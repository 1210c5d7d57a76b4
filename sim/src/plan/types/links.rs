//! Links between members: those with a latency of their own, and the roles that name their ends.

use crate::base::time::Micros;

/// Links whose minimum one-way latency differs from the `latency` setting.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LinkLatency {
    /// Their minimum latency.
    pub latency: Micros,
    /// Each link, as (sender, receiver). Members count from 1.
    pub links: Vec<(u8, u8)>,
}

/// The members at one end of a link, chosen when a fault begins.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Role {
    /// This member, counted from 1.
    Member(u8),
    /// The leader of the highest term, if there is one.
    Leader,
    /// The n-th member after that leader, counted from 1 and wrapping around.
    Follower(u8),
    /// Every member but that leader.
    Followers,
    /// The member that triggered the fault.
    It,
}

impl Role {
    /// Returns the members' numbers, unless a link names a role.
    pub(crate) fn numbered(links: &[(Self, Self)]) -> Option<Vec<(u8, u8)>> {
        let number = |role| if let Self::Member(number) = role { Some(number) } else { None };
        links.iter().map(|(from, to)| number(*from).zip(number(*to))).collect()
    }

    pub(crate) fn needs_leader(self) -> bool {
        matches!(self, Self::Leader | Self::Follower(_) | Self::Followers)
    }
}
