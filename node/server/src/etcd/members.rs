//! Reconstructs the membership of a stopped etcd the way etcd does when it starts.
//!
//! Before etcd 3.6, the `members` bucket of the backend is not authoritative: it misses names,
//! promotions and URL updates, and retains the members from before a restore. So the membership is
//! the first of these bases that the WAL continues, plus the changes in the WAL after it:
//!
//! 1. the `members` bucket, if etcd 3.6 or later wrote it;
//! 2. the v2 store in a snapshot file, newest first;
//! 3. no members, at index 0.
//!
//! As for keys, entries after the recorded commit index are applied too: they may be committed.
//!
//! Most releases list a learner as a voter once its peer URLs are updated, and validate later changes
//! accordingly. Their Raft configuration still has it as a learner, and so does the result here.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::path::Path;

use bytes::Bytes;
use prost::Message;
use serde::Deserialize;
use serde_json::Value;

use super::backend::{Backend, Configuration};
use super::blocked::{Blocked, Cause};
use super::release::{Fix, Release, Verdict};
use super::requests::Kind;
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

#[derive(Clone, PartialEq, Message)]
struct ConfChange {
    #[prost(int32, tag = "2")]
    kind: i32,
    #[prost(uint64, tag = "3")]
    member: u64,
    #[prost(bytes = "bytes", tag = "4")]
    context: Bytes,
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
pub(crate) fn read(snap: &Path, backend: &Backend, log: &Log) -> Result<Membership, String> {
    let files =
        numbered_files(snap, "snap").map_err(|error| format!("{}: {error}", snap.display()));
    let snapshots = files?.into_iter().rev();
    let snapshots = snapshots.filter_map(|(path, index)| Some((index, read_snapshot(&path)?)));
    let bucket = (backend.storage_minor >= Some(6) && !backend.members.is_empty()).then(|| {
        let raft = backend.configuration.clone().unwrap_or_default();
        (backend.applied, Cluster::new(backend.members.clone(), backend.removed.clone(), &raft))
    });
    let mut bases = bucket.into_iter().chain(snapshots).chain([(0, Cluster::default())]);
    let after = |base: u64| log.entries.range((Bound::Excluded(base), Bound::Unbounded));
    let is_continued = |base: u64| {
        let end = after(base).try_fold(base, |last, (&next, _)| (next - last == 1).then_some(next));
        end.is_some_and(|end| end >= backend.applied)
    };
    let Some((base, mut cluster)) = bases.find(|(base, _)| is_continued(*base)) else {
        return Err(format!(
            "{} has no valid snapshot file that the WAL continues",
            snap.display()
        ));
    };
    let release = Release::detect(backend, log);
    let mut previous = Vec::new();
    for (index, entry) in after(base) {
        if entry.kind == CONF_CHANGE && *index > log.commit.max(backend.applied) {
            previous.push(cluster.members.clone());
        }
        let later = (*index <= backend.applied).then_some(backend);
        let applied = cluster.apply(entry, &release, later);
        applied.map_err(|cause| Blocked { index: *index, cause }.to_string())?;
    }
    Ok(Membership { current: cluster.members, previous })
}

fn read_snapshot(path: &Path) -> Option<Cluster> {
    let (store, raft) = v2::read_snapshot(path)?;
    let nodes = store.pointer("/Root/Children/0/Children/members/Children")?.as_object()?;
    let members = nodes.iter().map(|(id, node)| {
        let part = |key: &str| {
            serde_json::from_str::<Member>(node["Children"][key]["Value"].as_str()?).ok()
        };
        let name = part("attributes").unwrap_or_default().name;
        Some((u64::from_str_radix(id, 16).ok()?, Member { name, ..part("raftAttributes")? }))
    });
    let removed = store.pointer("/Root/Children/0/Children/removed_members/Children");
    let removed = removed.and_then(Value::as_object).into_iter().flatten();
    let removed = removed.flat_map(|(id, _)| u64::from_str_radix(id, 16)).collect();
    Some(Cluster::new(members.collect::<Option<_>>()?, removed, &raft))
}

/// The membership while the WAL is replayed.
#[derive(Default)]
struct Cluster {
    members: Members,
    removed: BTreeSet<u64>,
    /// The learners that were updated, and whether etcd still lists each as a learner.
    updated: BTreeMap<u64, Verdict>,
}

impl Cluster {
    fn new(mut members: Members, removed: BTreeSet<u64>, raft: &Configuration) -> Self {
        let mut updated = BTreeMap::new();
        for (id, member) in &mut members {
            // An upgrade to 3.6 can leave a promoted member listed as a learner.
            member.is_learner &= !raft.voters.contains(id);
            if raft.learners.contains(id) && !member.is_learner {
                member.is_learner = true;
                updated.insert(*id, Verdict::No);
            }
        }
        Self { members, removed, updated }
    }

    /// Applies an entry. `later` is the database if it has already applied the entry, and so shows
    /// the result.
    fn apply(
        &mut self,
        entry: &Entry,
        release: &Release,
        later: Option<&Backend>,
    ) -> Result<(), Cause> {
        match entry.kind {
            CONF_CHANGE => {
                let change = ConfChange::decode(entry.data.clone());
                self.change(&change.map_err(|_| Cause::Unsupported)?, release, later)
            }
            REQUEST => {
                if let Some((id, name)) = Kind::of(entry).and_then(|it| it.published_name()) {
                    self.members.entry(id).and_modify(|member| member.name = name);
                }
                Ok(())
            }
            _ => Err(Cause::UnknownKind),
        }
    }

    /// etcd validates a change when it applies it, so the WAL also contains rejected changes.
    fn change(
        &mut self,
        change: &ConfChange,
        release: &Release,
        later: Option<&Backend>,
    ) -> Result<(), Cause> {
        let id = change.member;
        match change.kind {
            REMOVE => self.removed.extend(self.members.remove(&id).map(|_| id)),
            UPDATE => self.update(id, change.context().ok_or(Cause::Unsupported)?.0, release),
            ADD_VOTER | ADD_LEARNER => {
                let (new, is_promotion) = change.context().ok_or(Cause::Unsupported)?;
                if is_promotion {
                    return self.promote(id, later);
                }
                let is_used = self.members.contains_key(&id) || self.removed.contains(&id);
                if !is_used
                    && !self.has_url_conflict(id, &new)
                    && (!new.is_learner || self.admits_learner(id, release, later)?)
                {
                    self.members.insert(id, new);
                }
            }
            _ => return Err(Cause::UnknownKind),
        }
        Ok(())
    }

    fn update(&mut self, id: u64, new: Member, release: &Release) {
        if self.has_url_conflict(id, &new) {
            return;
        }
        let Some(member) = self.members.get_mut(&id) else { return };
        member.peer_urls = new.peer_urls;
        if member.is_learner && !new.is_learner {
            self.updated.entry(id).or_insert(release.has(Fix::UPDATE_KEEPS_LEARNER));
        }
    }

    fn promote(&mut self, id: u64, later: Option<&Backend>) -> Result<(), Cause> {
        let raft = later.and_then(|backend| backend.configuration.as_ref());
        let is_accepted = match (self.updated.get(&id), raft) {
            (Some(_), Some(raft)) => raft.voters.contains(&id),
            (Some(Verdict::Unknown), None) => return Err(Cause::UpdatedLearner),
            (Some(Verdict::No), None) => false,
            (Some(Verdict::Yes), None) | (None, _) => true,
        };
        if is_accepted {
            self.updated.remove(&id);
            self.members.entry(id).and_modify(|member| member.is_learner = false);
        }
        Ok(())
    }

    /// Whether another member has one of the peer URLs.
    fn has_url_conflict(&self, id: u64, new: &Member) -> bool {
        let others = self.members.iter().filter(|(other, _)| **other != id);
        others.flat_map(|(_, member)| &member.peer_urls).any(|url| new.peer_urls.contains(url))
    }

    /// etcd allows one learner. Since 3.6, the limit is a flag, which is not persisted.
    fn admits_learner(
        &self,
        id: u64,
        release: &Release,
        later: Option<&Backend>,
    ) -> Result<bool, Cause> {
        let learners = self.members.iter().filter(|(_, member)| member.is_learner);
        let listed = learners.map(|(id, _)| *self.updated.get(id).unwrap_or(&Verdict::Yes));
        match (listed.max(), later) {
            (None | Some(Verdict::No), _) => Ok(true),
            (Some(Verdict::Yes), _) if release.minor < 6 => Ok(false),
            (Some(_), Some(it)) => Ok(it.members.contains_key(&id) || it.removed.contains(&id)),
            (Some(Verdict::Unknown), None) => Err(Cause::UpdatedLearner),
            (Some(Verdict::Yes), None) => Err(Cause::LearnerLimit),
        }
    }
}

impl ConfChange {
    /// Returns the member in an addition or update, and whether the change is a promotion.
    fn context(&self) -> Option<(Member, bool)> {
        let mut context: Value = serde_json::from_slice(&self.context).ok()?;
        // Go encodes an empty list as null.
        context.as_object_mut()?.retain(|_, value| !value.is_null());
        let is_promotion = context["isPromote"] == true;
        Some((serde_json::from_value(context).ok()?, is_promotion))
    }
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
    fn only_the_backend_shows_whether_a_second_learner_was_added() {
        let entries = [change(ADD_LEARNER, 1, "a"), change(ADD_LEARNER, 2, "b")];
        let count = |applied, id| {
            let (members, cluster_minor) = ([(id, Member::default())].into(), Some(6));
            let backend = Backend { members, applied, cluster_minor, ..Backend::default() };
            replay(&backend, 1, &entries).map(|members| members.len())
        };
        assert_eq!([count(2, 2), count(2, 1)], [Ok(2), Ok(1)]);
        assert!(count(1, 1).unwrap_err().contains("--max-learners"));
    }

    #[test]
    fn the_promotion_of_an_updated_learner_depends_on_the_release() {
        let context = r#"{"isPromote":true,"peerURLs":null}"#.into();
        let data = ConfChange { kind: ADD_VOTER, member: 1, context }.encode_to_vec().into();
        let promote = Entry { kind: CONF_CHANGE, data, ..Entry::default() };
        let entries = [change(ADD_LEARNER, 1, "a"), change(UPDATE, 1, "b"), promote];
        let is_learner = |minor, voters: Option<Vec<u64>>| {
            let configuration = voters.map(|voters| Configuration { voters, learners: vec![] });
            let cluster_minor = Some(minor);
            let backend =
                Backend { applied: 3, cluster_minor, configuration, ..Backend::default() };
            replay(&backend, 1, &entries).ok().map(|members| members[&1].is_learner)
        };
        assert_eq!([4, 5, 7].map(|it| is_learner(it, None)), [Some(true), None, Some(false)]);
        assert_eq!([1, 2].map(|id| is_learner(5, Some(vec![id]))), [Some(false), Some(true)]);
    }

    #[test]
    fn unknown_changes_block() {
        for entry in [change(4, 1, "a"), Entry { kind: 2, ..Entry::default() }] {
            let error = replay(&Backend::default(), 1, &[entry]).unwrap_err();
            assert!(error.contains("entry 1: its kind is unknown"), "{error}");
        }
    }

    #[test]
    fn without_a_snapshot_a_truncated_wal_needs_an_authoritative_backend() {
        let publish = Bytes::from_static(b"\xaa\x51\x08\x08\x02\x12\x04\x0a\x02m2");
        let entries = [change(ADD_VOTER, 2, "b"), Entry { data: publish, ..Entry::default() }];
        let first = (1, member("m1", "a", false));
        let backend = Backend {
            members: [first.clone()].into(),
            storage_minor: Some(6),
            applied: 9,
            ..Backend::default()
        };
        assert_eq!(
            replay(&backend, 10, &entries),
            Ok([first, (2, member("m2", "b", false))].into())
        );
        let error = replay(&Backend { storage_minor: None, ..backend }, 10, &entries);
        assert!(error.unwrap_err().contains("no valid snapshot file"));
    }
}
