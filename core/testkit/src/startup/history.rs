//! A short Raft log with many membership changes, and the keyspace after each entry.

use std::collections::BTreeSet;

use prost::Message;
use quorate_core::api::etcdserverpb::Member;
use quorate_core::api::wire::command::Action;
use quorate_core::api::wire::member_change::Change;
use quorate_core::api::wire::{Command, MemberChange, Voters};
use quorate_core::raft::Entry;
use quorate_core::random::Random;
use quorate_core::request::bootstrap_command;
use quorate_core::store::{FULL_BATCH_BYTES, Image, Store};
use quorate_core::types::{Index, NodeId, Term};

use super::OWN;
use crate::faults::one_in;
use crate::narration::brief;
use crate::store::harness::{self, pick};

pub(crate) const LENGTH: usize = 8;
/// Member IDs go from 1 to this.
pub(crate) const MAX_ID: u64 = 5;

pub(crate) struct History {
    pub entries: Vec<Entry>,
    /// The keyspace at each applied index.
    pub stores: Vec<Store>,
    /// The backend at each applied index.
    pub rows: Vec<harness::Disk>,
}

impl History {
    pub(crate) fn draw(random: &mut Random) -> Self {
        let (mut store, mut rows) = (Store::new(), harness::Disk::new());
        let mut history =
            Self { entries: Vec::new(), stores: vec![store.clone()], rows: vec![rows.clone()] };
        let mut image = Image::new(FULL_BATCH_BYTES);
        for _ in 0..LENGTH {
            let entry = next_entry(&store, random);
            image.push(store.replay(&entry).rows);
            image.note(std::slice::from_ref(&entry));
            image.take(&store).into_iter().for_each(|batch| harness::write(&mut rows, &batch));
            history.entries.push(entry);
            history.stores.push(store.clone());
            history.rows.push(rows.clone());
        }
        history
    }

    pub(crate) fn narrate(&self) {
        for index in 1..=LENGTH {
            narrate!("entry {index}: {}", brief(&self.action(index)));
        }
    }

    pub(crate) fn lists_own(&self, index: usize) -> bool {
        self.stores[index].members().iter().any(|member| member.id == OWN.0)
    }

    /// Whether the member under test appended this entry to force a new cluster.
    pub(crate) fn is_own_force(&self, index: usize) -> bool {
        index > 1 && matches!(self.action(index), Action::Configuration(_)) && self.lists_own(index)
    }

    pub(crate) fn changes_membership(&self, index: usize) -> bool {
        !matches!(self.action(index), Action::Put(_) | Action::Publish(_))
    }

    fn action(&self, index: usize) -> Action {
        Command::decode(self.entries[index - 1].command.clone()).unwrap().action.unwrap()
    }
}

/// Generates an entry that can follow those in `store`.
pub(crate) fn next_entry(store: &Store, random: &mut Random) -> Entry {
    let index = store.applied().index.0 + 1;
    if index == 1 {
        let initial =
            pick(random, &[1..=1, 1..=1, 1..=2, 1..=3, 1..=3, 1..=4, 1..=5, 2..=3]).clone();
        let command = bootstrap_command(initial.map(member).collect());
        return Entry { index: Index(1), term: Term(1), command };
    }
    let request = |action| harness::entry(index, Some(action)).command;
    let change = |change| {
        let change = MemberChange { change: Some(change), most_learners: 3, ..Default::default() };
        request(Action::MemberChange(change))
    };
    let listed = pick(random, store.members());
    // A new member may take the URL of a removed one.
    let new = Member { is_learner: one_in(random, 3), ..member(1 + random.below(MAX_ID + 1)) };
    let freed = (1..=MAX_ID).find(|id| store.has_removed(NodeId(*id)));
    let new = freed.map_or(new, member);
    let id = if ids(store.members()).contains(&OWN) { 1 + random.below(MAX_ID) } else { OWN.0 };
    let command = match random.below(16) {
        0..4 => change(Change::Add(Member { id, ..new })),
        4..6 => change(Change::Remove(listed.id)),
        6 => change(Change::Update(Member { id: listed.id, ..new })),
        7 => bootstrap_command(vec![Member { is_learner: false, ..listed.clone() }]),
        8..11 => {
            let action = Some(Action::Voters(draw_voters(store, random)));
            Command { action, ..Command::default() }.encode_to_vec().into()
        }
        11..13 => request(harness::publish(listed.id, "name")),
        _ => request(Action::Put(harness::put("key", "value"))),
    };
    let term = Term(store.applied().term.0.max(2) + random.below(2));
    Entry { index: Index(index), term, command }
}

fn draw_voters(store: &Store, random: &mut Random) -> Voters {
    let eligible = store.members().iter().filter(|it| !it.is_learner);
    let mut voters: Vec<u64> = eligible.map(|it| it.id).collect();
    let kept = *pick(random, &voters);
    voters.retain(|id| *id == kept || one_in(random, 2));
    let is_joint = one_in(random, 3);
    let outgoing = store.configuration().voters.iter().filter(|_| is_joint);
    Voters { voters, outgoing: outgoing.map(|id| id.0).collect() }
}

pub(crate) fn member(id: u64) -> Member {
    Member { id, peer_ur_ls: vec![format!("url{id}")], ..Member::default() }
}

pub(crate) fn ids(members: &[Member]) -> BTreeSet<NodeId> {
    members.iter().map(|member| NodeId(member.id)).collect()
}

/// A random set of member IDs, each included with a chance of one in `odds`.
pub(crate) fn draw_ids(random: &mut Random, odds: u64) -> BTreeSet<NodeId> {
    (1..=MAX_ID).filter(|_| one_in(random, odds)).map(NodeId).collect()
}
