//! Reconstructs the membership of a stopped etcd the way etcd does when it starts.
//!
//! Before etcd 3.6, the `members` bucket of the backend is not authoritative: it misses names,
//! promotions and URL updates, and retains the members from before a restore. So the membership is
//! the first of these bases that the WAL continues, plus the changes in the WAL after it:
//!
//! 1. the v2 store in a snapshot file, newest first;
//! 2. the `members` bucket, if etcd 3.6 or later wrote it;
//! 3. no members, at index 0.
//!
//! As for keys, entries after the recorded commit index are applied too: they may be committed.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::path::Path;

use bytes::Bytes;
use prost::Message;
use serde::Deserialize;
use serde_json::Value;

use super::v2;
use super::wal::{CONF_CHANGE, Entry, Log, REQUEST, numbered_files};

/// etcd's `ConfChangeType`.
const ADD_VOTER: i32 = 0;
const REMOVE: i32 = 1;
const UPDATE: i32 = 2;
const ADD_LEARNER: i32 = 3;

/// A member, in etcd's JSON encoding.
#[derive(Clone, Default, PartialEq, Eq, Debug, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Member {
    /// Empty if the member was added and has never started.
    pub name: String,
    /// The URLs at which its peers reach it.
    #[serde(rename = "peerURLs")]
    pub peer_urls: Vec<String>,
    /// Whether it is a learner rather than a voter.
    pub is_learner: bool,
}

/// Members by ID.
pub type Members = BTreeMap<u64, Member>;

/// What the backend records about the membership.
#[derive(Default)]
pub struct Backend {
    /// The `members` bucket.
    pub members: Members,
    /// Whether etcd itself relies on that bucket.
    pub is_authoritative: bool,
    /// The index of the last applied entry.
    pub applied: u64,
}

#[derive(Clone, PartialEq, Message)]
struct ConfChange {
    #[prost(int32, tag = "2")]
    kind: i32,
    #[prost(uint64, tag = "3")]
    member: u64,
    #[prost(bytes = "bytes", tag = "4")]
    context: Bytes,
}

/// The part of `InternalRaftRequest` with which etcd 3.6 and later publish a member's name.
#[derive(Clone, PartialEq, Message)]
struct Request {
    #[prost(message, optional, tag = "1301")]
    set_attributes: Option<SetAttributes>,
}

#[derive(Clone, PartialEq, Message)]
struct SetAttributes {
    #[prost(uint64, tag = "1")]
    member: u64,
    #[prost(message, optional, tag = "2")]
    attributes: Option<Attributes>,
}

#[derive(Clone, PartialEq, Message)]
struct Attributes {
    #[prost(string, tag = "1")]
    name: String,
}

/// The membership in a log.
#[derive(PartialEq, Eq, Debug)]
pub struct Membership {
    /// The members at the end of the log.
    pub current: Members,
    /// The members before each change that is not known to be committed.
    pub previous: Vec<Members>,
}

/// Reads the membership. `snap` is the directory of the snapshot files.
pub fn read(snap: &Path, backend: &Backend, log: &Log) -> Result<Membership, String> {
    let files =
        numbered_files(snap, "snap").map_err(|error| format!("{}: {error}", snap.display()));
    let snapshots = files?.into_iter().rev();
    let snapshots = snapshots.filter_map(|(path, index)| Some((index, read_snapshot(&path)?)));
    let bucket = backend.is_authoritative.then(|| (backend.applied, backend.members.clone()));
    let mut bases = snapshots.chain(bucket).chain([(0, Members::new())]);
    let after = |base: u64| log.entries.range((Bound::Excluded(base), Bound::Unbounded));
    let is_continued = |base: u64| {
        let end = after(base).try_fold(base, |last, (&next, _)| (next - last == 1).then_some(next));
        end.is_some_and(|end| end >= backend.applied)
    };
    let Some((base, members)) = bases.find(|(base, _)| is_continued(*base)) else {
        return Err(format!(
            "{} has no valid snapshot file that the WAL continues",
            snap.display()
        ));
    };
    let mut cluster = Cluster { members, removed: BTreeSet::new(), backend };
    let mut previous = Vec::new();
    for (index, entry) in after(base) {
        if entry.kind == CONF_CHANGE && *index > log.commit.max(backend.applied) {
            previous.push(cluster.members.clone());
        }
        cluster
            .apply(entry)
            .ok_or_else(|| format!("entry {index} is not a valid membership change"))?;
    }
    Ok(Membership { current: cluster.members, previous })
}

fn read_snapshot(path: &Path) -> Option<Members> {
    let store = v2::read_snapshot(path)?;
    let nodes = store.pointer("/Root/Children/0/Children/members/Children")?.as_object()?;
    let members = nodes.iter().map(|(id, node)| {
        let part = |key: &str| {
            serde_json::from_str::<Member>(node["Children"][key]["Value"].as_str()?).ok()
        };
        let name = part("attributes").unwrap_or_default().name;
        Some((u64::from_str_radix(id, 16).ok()?, Member { name, ..part("raftAttributes")? }))
    });
    members.collect()
}

/// The membership while the WAL is replayed.
struct Cluster<'a> {
    members: Members,
    removed: BTreeSet<u64>,
    backend: &'a Backend,
}

impl Cluster<'_> {
    /// Returns `None` if the entry is malformed.
    fn apply(&mut self, entry: &Entry) -> Option<()> {
        match entry.kind {
            CONF_CHANGE => self.change(&ConfChange::decode(entry.data.clone()).ok()?),
            REQUEST => {
                if let Some((id, name)) = published_name(&entry.data) {
                    self.members.entry(id).and_modify(|member| member.name = name);
                }
                Some(())
            }
            _ => None,
        }
    }

    /// etcd validates a change when it applies it, so the WAL also contains rejected changes.
    fn change(&mut self, change: &ConfChange) -> Option<()> {
        let id = change.member;
        if change.kind == REMOVE {
            self.removed.extend(self.members.remove(&id).map(|_| id));
            return Some(());
        }
        let mut context: Value = serde_json::from_slice(&change.context).ok()?;
        if context["isPromote"] == true {
            self.members.entry(id).and_modify(|member| member.is_learner = false);
            return Some(());
        }
        // Go encodes an empty list as null.
        context.as_object_mut()?.retain(|_, value| !value.is_null());
        let new: Member = serde_json::from_value(context).ok()?;
        let mut urls = self.members.values().flat_map(|member| &member.peer_urls);
        if urls.any(|url| new.peer_urls.contains(url)) || self.removed.contains(&id) {
            return Some(());
        }
        match change.kind {
            ADD_LEARNER if self.exceeds_learner_limit(id) => {}
            ADD_VOTER | ADD_LEARNER => {
                self.members.entry(id).or_insert(new);
            }
            UPDATE => {
                self.members.entry(id).and_modify(|member| member.peer_urls = new.peer_urls);
            }
            _ => return None,
        }
        Some(())
    }

    /// The limit is a flag, 1 by default, and is not persisted. Only the backend shows whether etcd
    /// accepted a further learner.
    fn exceeds_learner_limit(&self, id: u64) -> bool {
        self.members.values().any(|member| member.is_learner)
            && !self.backend.members.contains_key(&id)
    }
}

/// The ID and name that a starting member publishes with this request, if it is such a request.
fn published_name(request: &Bytes) -> Option<(u64, String)> {
    if let Ok(Request { set_attributes: Some(set) }) = Request::decode(request.clone()) {
        return Some((set.member, set.attributes?.name));
    }
    let put = v2::Request::parse(request).filter(|old| old.method == "PUT")?;
    let path = str::from_utf8(&put.path).ok()?;
    let id = path.strip_prefix("/0/members/")?.strip_suffix("/attributes")?;
    let member: Member = serde_json::from_slice(&put.value).ok()?;
    Some((u64::from_str_radix(id, 16).ok()?, member.name))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(name: &str, url: &str, is_learner: bool) -> Member {
        Member { name: name.to_owned(), peer_urls: vec![url.to_owned()], is_learner }
    }

    fn change(kind: i32, member: u64, url: &str) -> Entry {
        let context = serde_json::json!({"peerURLs": [url], "isLearner": kind == ADD_LEARNER});
        let change = ConfChange { kind, member, context: context.to_string().into() };
        Entry { kind: CONF_CHANGE, data: change.encode_to_vec().into(), ..Entry::default() }
    }

    fn replay(backend: &Backend, first: u64, entries: &[Entry]) -> Result<Members, String> {
        let log = Log { entries: (first..).zip(entries.to_vec()).collect(), ..Log::default() };
        read(tempfile::tempdir().unwrap().path(), backend, &log).map(|it| it.current)
    }

    #[test]
    fn the_members_before_an_uncommitted_change_are_reported() {
        let changes = [(1, "a"), (2, "b"), (3, "c")].map(|(id, url)| change(ADD_VOTER, id, url));
        let sizes = |commit| {
            let log =
                Log { entries: (1..).zip(changes.clone()).collect(), commit, ..Log::default() };
            let found =
                read(tempfile::tempdir().unwrap().path(), &Backend::default(), &log).unwrap();
            found.previous.iter().chain([&found.current]).map(Members::len).collect::<Vec<_>>()
        };
        assert_eq!([sizes(3), sizes(2), sizes(1)], [vec![3], vec![2, 3], vec![1, 2, 3]]);
    }

    #[test]
    fn rejected_changes_have_no_effect() {
        let accepted = [
            change(ADD_VOTER, 1, "a"),
            change(ADD_LEARNER, 2, "b"),
            change(ADD_VOTER, 3, "c"),
            change(REMOVE, 3, ""),
        ];
        let expected = Members::from([(1, member("", "a", false)), (2, member("", "b", true))]);
        for (reason, rejected) in [
            ("ID exists", change(ADD_VOTER, 1, "d")),
            ("ID was removed", change(ADD_VOTER, 3, "c")),
            ("URL exists", change(ADD_VOTER, 4, "a")),
            ("too many learners", change(ADD_LEARNER, 4, "d")),
            ("new URL exists", change(UPDATE, 1, "b")),
            ("unknown ID", change(UPDATE, 4, "d")),
        ] {
            let entries = [&accepted[..], &[rejected]].concat();
            assert_eq!(replay(&Backend::default(), 1, &entries).unwrap(), expected, "{reason}");
        }
    }

    #[test]
    fn a_second_learner_is_a_member_if_the_backend_has_it() {
        let backend = Backend { members: [(2, Member::default())].into(), ..Backend::default() };
        let entries = [change(ADD_LEARNER, 1, "a"), change(ADD_LEARNER, 2, "b")];
        assert_eq!(replay(&backend, 1, &entries).unwrap().len(), 2);
    }

    #[test]
    fn without_a_snapshot_a_truncated_wal_needs_an_authoritative_backend() {
        let publish = Bytes::from_static(b"\xaa\x51\x08\x08\x02\x12\x04\x0a\x02m2");
        let entries = [change(ADD_VOTER, 2, "b"), Entry { data: publish, ..Entry::default() }];
        let first = (1, member("m1", "a", false));
        let backend =
            Backend { members: [first.clone()].into(), is_authoritative: true, applied: 9 };
        assert_eq!(
            replay(&backend, 10, &entries),
            Ok([first, (2, member("m2", "b", false))].into())
        );
        let error = replay(&Backend { is_authoritative: false, ..backend }, 10, &entries);
        assert!(error.unwrap_err().contains("no valid snapshot file"));
    }
}
