//! Derives the initial members from the entries of a discovery registry.
//!
//! ```text
//!   size 3     n1  n2  n3 | n4     the oldest three bootstrap the cluster; n4 is too late
//!              n1  n2     |        one is missing: wait
//!              n1  n1'    |        duplicate name: the token is unusable
//! ```

use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt;

/// The maximum cluster size for discovery. Real clusters have three, five or seven members, so a
/// size above this is a mistake.
pub const MAX_MEMBERS: usize = 100;

/// One member in a registry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Entry {
    /// The member ID, which is the last segment of the entry's key.
    pub id: String,
    /// `name=url`, once for each URL.
    pub value: String,
    /// The registry revision at which the entry was created.
    pub created: u64,
}

/// The state of this member's registration.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum RegistrationStatus {
    /// The member is not registered, and the cluster is not full.
    Missing,
    /// The member is registered, but others are missing. Holds the number of registered members.
    Waiting(usize),
    /// The initial members, oldest first.
    Complete(Vec<String>),
}

/// A permanent discovery error.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DiscoveryError {
    /// The cluster size is not set.
    NoSize,
    /// The cluster size is invalid.
    BadSize(String),
    /// The cluster has all its members already.
    Full(Vec<String>),
    /// Two members have the same name. Holds the name and both entries.
    SameName(String, [String; 2]),
    /// This member is already registered with a different name or URLs.
    OtherValue(String),
    /// An entry names several members.
    SeveralMembers(String),
    /// The registry rejected the request.
    Refused(String),
}

impl Entry {
    /// Returns the `name=url` parts, sorted because their order is irrelevant.
    fn parts(&self) -> Vec<&str> {
        let mut parts: Vec<&str> = self.value.split(',').map(str::trim).collect();
        parts.sort_unstable();
        parts
    }

    /// Returns the member's name, or `None` if the entry lists several members.
    fn name(&self) -> Option<&str> {
        let mut names = self.parts().into_iter().map(|part| part.split('=').next());
        let first = names.next()??;
        names.all(|name| name == Some(first)).then_some(first)
    }
}

/// Parses and validates the cluster size.
pub(crate) fn parse_size(text: Option<&str>) -> Result<usize, DiscoveryError> {
    let text = text.ok_or(DiscoveryError::NoSize)?;
    let size = text.trim().parse().ok();
    size.filter(|size| (1..=MAX_MEMBERS).contains(size))
        .ok_or_else(|| DiscoveryError::BadSize(text.chars().take(40).collect()))
}

/// Returns the status of `own` in a cluster of `size` members.
pub(crate) fn registration_status(
    mut entries: Vec<Entry>,
    own: &Entry,
    size: usize,
) -> Result<RegistrationStatus, DiscoveryError> {
    // As in etcd, malformed entries are ignored.
    entries.retain(|entry| entry.value.contains('='));
    entries.sort_by(|a, b| (a.created, &a.id).cmp(&(b.created, &b.id)));
    entries.truncate(size);
    let values = || entries.iter().map(|entry| entry.value.clone()).collect();
    let found = entries.iter().find(|entry| entry.id == own.id);
    if let Some(found) = found
        && found.parts() != own.parts()
    {
        return Err(DiscoveryError::OtherValue(found.value.clone()));
    }
    if found.is_none() && entries.len() == size {
        return Err(DiscoveryError::Full(values()));
    }
    // Check before registering, so that a duplicate name does not occupy a slot.
    let candidate = found.is_none().then_some(own);
    check_names(entries.iter().chain(candidate))?;
    Ok(match found {
        None => RegistrationStatus::Missing,
        Some(_) if entries.len() < size => RegistrationStatus::Waiting(entries.len()),
        Some(_) => RegistrationStatus::Complete(values()),
    })
}

fn check_names<'a>(entries: impl Iterator<Item = &'a Entry>) -> Result<(), DiscoveryError> {
    let mut seen: Vec<(&str, &Entry)> = Vec::new();
    for entry in entries {
        let Some(name) = entry.name() else {
            return Err(DiscoveryError::SeveralMembers(entry.value.clone()));
        };
        if let Some((_, other)) = seen.iter().find(|(taken, _)| *taken == name) {
            let both = [other.value.clone(), entry.value.clone()];
            return Err(DiscoveryError::SameName(name.to_string(), both));
        }
        seen.push((name, entry));
    }
    Ok(())
}

impl fmt::Display for DiscoveryError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoSize => f.write_str("the cluster size is not set"),
            Self::BadSize(text) => {
                write!(f, "the cluster size is \"{text}\", but must be 1 to {MAX_MEMBERS}")
            }
            Self::Full(members) => {
                write!(f, "the cluster is full: {}", members.join(", "))
            }
            Self::SameName(name, [first, second]) => {
                write!(f, "two members are named \"{name}\": {first} and {second}")
            }
            Self::OtherValue(value) => write!(f, "this member is already registered as {value}"),
            Self::SeveralMembers(value) => write!(f, "one entry lists several members: {value}"),
            Self::Refused(reason) => f.write_str(reason),
        }
    }
}
