//! The members' names, for log output. They are a copy, because the threads that log about peers
//! must not wait for the store.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use quorate_core::api::etcdserverpb::Member;
use quorate_core::types::NodeId;

/// The names of current members, and of those removed since startup.
#[derive(Default)]
pub(crate) struct MemberNames(Mutex<BTreeMap<NodeId, String>>);

impl MemberNames {
    pub(crate) fn new(members: &[Member]) -> Self {
        let names = Self::default();
        names.update(members);
        names
    }

    pub(crate) fn update(&self, members: &[Member]) {
        let named = members.iter().filter(|member| !member.name.is_empty());
        self.0.lock().extend(named.map(|member| (NodeId(member.id), member.name.clone())));
    }

    /// Returns `None` for an unknown member, or an added one that has never started.
    pub(crate) fn get(&self, member: NodeId) -> Option<String> {
        self.0.lock().get(&member).cloned()
    }
}
