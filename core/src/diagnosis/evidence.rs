//! Merges views into the best evidence about each member and link.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::words::{list, printable};
use crate::api::diagnosispb::{Link, Observation, Progress, View};
use crate::api::etcdserverpb::{AlarmMember, Member};
use crate::types::NodeId;

/// The election timeouts for which an observation is current.
const VALIDITY: u64 = 3;

pub(super) struct Evidence<'a> {
    /// The newest membership. It is empty if no view has one.
    pub members: &'a [Member],
    ids: Vec<NodeId>,
    voters: Vec<NodeId>,
    pub current: BTreeMap<NodeId, &'a Observation>,
    /// The latest observations, however old.
    pub last: BTreeMap<NodeId, &'a Observation>,
    /// The members that serve a view but no longer update it, each with its age.
    pub stalled: BTreeMap<NodeId, u64>,
    /// The newest term for which a member knows a leader, unless that leader has stepped down.
    pub leader: Option<(u64, NodeId)>,
    /// The members that have been silent since before that leader's election, whatever their links show.
    silent: Vec<NodeId>,
}

impl Observation {
    pub(super) fn link(&self, peer: NodeId) -> Option<&Link> {
        self.links.iter().find(|link| link.peer == peer.0)
    }

    /// Whether `millis` exceeds this many of the member's election timeouts.
    pub(super) fn exceeds(&self, millis: u64, timeouts: u64) -> bool {
        millis > self.election_timeout_ms.saturating_mul(timeouts)
    }

    fn is_outdated(&self) -> bool {
        self.exceeds(self.age_ms, VALIDITY)
    }
}

pub(super) fn own(view: &View) -> Option<&Observation> {
    view.observations.iter().find(|it| it.id == view.member_id)
}

fn keep_better<'a>(best: &mut BTreeMap<NodeId, &'a Observation>, new: &'a Observation) {
    let best = best.entry(NodeId(new.id)).or_insert(new);
    *best = core::cmp::min_by_key(*best, new, |it| (it.election_timeout_ms == 0, it.age_ms));
}

impl<'a> Evidence<'a> {
    pub(crate) fn new(views: &'a [View]) -> Self {
        let (mut current, mut last, mut stalled) =
            (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        for view in views {
            let own = own(view);
            stalled.extend(own.filter(|it| it.is_outdated()).map(|it| (NodeId(it.id), it.age_ms)));
            for observation in &view.observations {
                keep_better(&mut last, observation);
                let link = own.and_then(|own| own.link(NodeId(observation.id)));
                if !observation.is_outdated() && link.is_none_or(|link| link.is_up) {
                    keep_better(&mut current, observation);
                }
            }
        }
        let listing = views.iter().filter(|view| !view.members.is_empty());
        let newest = listing.max_by_key(|view| own(view).map(|it| it.applied));
        let members = newest.map_or(&[][..], |view| &view.members);
        let mut ids = Vec::from_iter(members.iter().map(|it| (&it.name[..], NodeId(it.id))));
        if ids.is_empty() {
            ids.extend(last.keys().map(|id| ("", *id)));
        }
        ids.sort_unstable();
        let ids = Vec::from_iter(ids.into_iter().map(|(_, id)| id));
        current.retain(|id, _| ids.contains(id) && !stalled.contains_key(id));
        let led = current.values().filter(|it| it.leader != 0);
        let leader = led.map(|it| (it.term, NodeId(it.leader))).max().filter(|(term, id)| {
            current.get(id).is_none_or(|it| it.leader == id.0 || it.term < *term)
        });
        // A member reports twice per election timeout.
        let has_missed_election = |_: &NodeId, it: &mut &Observation| {
            leader.is_some_and(|(term, _)| it.term < term) && it.exceeds(it.age_ms, 1)
        };
        let silent = current.extract_if(.., has_missed_election).map(|(id, _)| id).collect();
        // etcd and older releases report no configuration.
        let configured = current.values().filter(|it| !it.voters.is_empty());
        let voters = match configured.max_by_key(|it| (it.term, it.commit, it.leader == it.id)) {
            Some(newest) => newest.voters.iter().copied().map(NodeId).collect(),
            None => members.iter().filter(|it| !it.is_learner).map(|it| NodeId(it.id)).collect(),
        };
        Self { members, ids, voters, current, last, stalled, leader, silent }
    }

    /// Returns the members in the order of their names.
    pub(crate) fn ids(&self) -> impl Iterator<Item = NodeId> + Clone {
        self.ids.iter().copied()
    }

    pub(crate) fn member(&self, id: NodeId) -> Option<&'a Member> {
        self.members.iter().find(|member| member.id == id.0)
    }

    pub(crate) fn voters(&self) -> impl Iterator<Item = NodeId> + Clone {
        self.voters.iter().copied()
    }

    pub(crate) fn quorum(&self) -> usize {
        self.voters().count() / 2 + 1
    }

    /// Returns a member's name if that identifies it, and otherwise its ID.
    pub(crate) fn name(&self, id: NodeId) -> String {
        let is_unique =
            |name: &&String| self.members.iter().filter(|it| it.name == **name).count() == 1;
        match self.member(id).map(|member| &member.name).filter(is_unique) {
            Some(name) if !name.is_empty() => printable(name),
            _ if id.0 == 0 => "a new member".into(),
            _ => format!("member {id}"),
        }
    }

    pub(crate) fn names(&self, ids: &[NodeId]) -> String {
        list(ids.iter().map(|id| self.name(*id)))
    }

    /// Returns what `observer` currently reports about `peer`.
    pub(crate) fn link(&self, observer: NodeId, peer: NodeId) -> Option<&'a Link> {
        self.current.get(&observer)?.link(peer)
    }

    /// Returns what all members currently report about `peer`.
    pub(crate) fn links_to(&self, peer: NodeId) -> impl Iterator<Item = &'a Link> {
        self.current.values().filter_map(move |it| it.link(peer))
    }

    /// Whether two members can communicate, if there is evidence.
    pub(crate) fn is_up(&self, a: NodeId, b: NodeId) -> Option<bool> {
        let reports = self.link(a, b).into_iter().chain(self.link(b, a));
        let follows =
            |one, other: NodeId| self.current.get(one).is_some_and(|it| it.leader == other.0);
        reports.map(|link| link.is_up).min().or((follows(&a, b) || follows(&b, a)).then_some(true))
    }

    /// Whether a member has responded to the client or to another member.
    pub(crate) fn is_alive(&self, id: NodeId) -> bool {
        let has_link = self.links_to(id).any(|link| link.is_up);
        self.current.contains_key(&id) || (has_link && !self.silent.contains(&id))
    }

    /// Returns the number of voters that a member reaches, including itself.
    pub(crate) fn reach(&self, id: NodeId) -> usize {
        self.voters().filter(|peer| *peer == id || self.is_up(id, *peer) == Some(true)).count()
    }

    /// Returns the leader's view of a follower.
    pub(crate) fn progress(&self, id: NodeId) -> Option<Progress> {
        self.link(self.leader?.1, id)?.progress
    }

    pub(crate) fn release(&self, id: NodeId) -> Option<String> {
        self.last.get(&id).map(|it| printable(&it.release))
    }

    /// Returns the alarms of the member that has applied the most.
    pub(crate) fn alarms(&self) -> &'a [AlarmMember] {
        self.current.values().max_by_key(|it| it.applied).map_or(&[], |it| &it.alarms)
    }
}
