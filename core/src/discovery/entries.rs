//! What the entries of a registry mean for the member that reads them.
//!
//! ```text
//!   size 3     n1  n2  n3 | n4           the oldest three found the cluster, n4 came too late
//!              n1  n2     |              one is missing: wait
//!              n1  n1'    |              two members with one name: nobody can use this token
//! ```
//! Not here: when the entries are read, and when an own one is added (`registry.rs`).

use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt;

/// The largest cluster that can be found. Clusters have three, five or seven members: a larger number
/// is a mistake.
pub const MOST_MEMBERS: usize = 100;

/// One member in a registry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Entry {
    /// The id of the member, as its key ends.
    pub id: String,
    /// `name=url`, once for each URL.
    pub value: String,
    /// When it was added, in the registry's own count.
    pub created: u64,
}

/// Where a member stands among the entries.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Standing {
    /// It is not there, and there is room for it.
    Missing,
    /// It is there, with so many others that all of them wait for more.
    Waiting(usize),
    /// The founding members, oldest first.
    Complete(Vec<String>),
}

/// Why a member does not get its founders from a registry, however often it asks.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Refusal {
    /// Nobody has said how many members there will be.
    NoSize,
    /// That is no number of members.
    BadSize(String),
    /// The cluster has all its members already.
    Full(Vec<String>),
    /// Two members have one name: the name, and their entries.
    SameName(String, [String; 2]),
    /// The member is there with another name or other URLs.
    OtherValue(String),
    /// An entry names several members.
    SeveralMembers(String),
    /// The registry refuses the member.
    Refused(String),
}

impl Entry {
    /// Its parts, sorted: the order of URLs does not matter.
    fn parts(&self) -> Vec<&str> {
        let mut parts: Vec<&str> = self.value.split(',').map(str::trim).collect();
        parts.sort_unstable();
        parts
    }

    /// The name of the member; none if the entry is of several ones.
    fn name(&self) -> Option<&str> {
        let mut names = self.parts().into_iter().map(|part| part.split('=').next());
        let first = names.next()??;
        names.all(|name| name == Some(first)).then_some(first)
    }
}

/// How many members there will be.
pub fn size(text: Option<&str>) -> Result<usize, Refusal> {
    let text = text.ok_or(Refusal::NoSize)?;
    let size = text.trim().parse().ok();
    size.filter(|size| (1..=MOST_MEMBERS).contains(size))
        .ok_or_else(|| Refusal::BadSize(text.chars().take(40).collect()))
}

/// Where the member of `own` stands in a cluster of this size.
pub fn standing(mut entries: Vec<Entry>, own: &Entry, size: usize) -> Result<Standing, Refusal> {
    // As in etcd, what is not of this form does not count.
    entries.retain(|entry| entry.value.contains('='));
    entries.sort_by(|a, b| (a.created, &a.id).cmp(&(b.created, &b.id)));
    entries.truncate(size);
    let values = || entries.iter().map(|entry| entry.value.clone()).collect();
    let found = entries.iter().find(|entry| entry.id == own.id);
    if let Some(found) = found
        && found.parts() != own.parts()
    {
        return Err(Refusal::OtherValue(found.value.clone()));
    }
    if found.is_none() && entries.len() == size {
        return Err(Refusal::Full(values()));
    }
    // A member with a name that is taken does not even take a place.
    let candidate = found.is_none().then_some(own);
    check_names(entries.iter().chain(candidate))?;
    Ok(match found {
        None => Standing::Missing,
        Some(_) if entries.len() < size => Standing::Waiting(entries.len()),
        Some(_) => Standing::Complete(values()),
    })
}

fn check_names<'a>(entries: impl Iterator<Item = &'a Entry>) -> Result<(), Refusal> {
    let mut seen: Vec<(&str, &Entry)> = Vec::new();
    for entry in entries {
        let Some(name) = entry.name() else {
            return Err(Refusal::SeveralMembers(entry.value.clone()));
        };
        if let Some((_, other)) = seen.iter().find(|(taken, _)| *taken == name) {
            let both = [other.value.clone(), entry.value.clone()];
            return Err(Refusal::SameName(name.to_string(), both));
        }
        seen.push((name, entry));
    }
    Ok(())
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoSize => f.write_str("the cluster size is not set"),
            Self::BadSize(text) => {
                write!(f, "the cluster size is \"{text}\", but must be 1 to {MOST_MEMBERS}")
            }
            Self::Full(members) => {
                write!(f, "the cluster is full: {}", members.join(", "))
            }
            Self::SameName(name, [first, second]) => {
                write!(f, "two members are named \"{name}\": {first} and {second}")
            }
            Self::OtherValue(value) => write!(f, "this member is already registered as {value}"),
            Self::SeveralMembers(value) => write!(f, "one entry lists several members: {value}"),
            Self::Refused(why) => f.write_str(why),
        }
    }
}
