//! Script commands for membership: `add`, `remove`, `promote` and `members`.

use bytes::Bytes;
use quorate_core::api::etcdserverpb::Member;
use quorate_core::api::wire::MemberChange;
use quorate_core::api::wire::command::Action;
use quorate_core::api::wire::member_change::Change;
use quorate_core::member::Input;
use quorate_core::request::{self, RequestLimits};
use quorate_core::types::{NodeId, Seconds};

use super::Node;
use crate::script::{Words, with_names};

impl Node {
    pub(super) fn run_members(&mut self, verb: &str, words: &mut Words<'_>) -> Result<(), String> {
        if verb == "members" {
            let list = format_members(self.store.members());
            self.lines.push(format!("members {list}; {}", self.store.configuration()));
            return Ok(());
        }
        let kind = words.next()?;
        let is_learner = kind == "learner";
        let target = words.node().filter(|_| is_learner || kind == "member");
        let target = target.ok_or(format!("{verb} n1 member n2, or learner"))?;
        let change = match verb {
            "add" => Change::Add(Member {
                id: target.0,
                name: with_names(&target.to_string()),
                peer_ur_ls: vec![format!("http://{target}")],
                is_learner,
                ..Member::default()
            }),
            "remove" => Change::Remove(target.0),
            _ => Change::Promote(target.0),
        };
        let change = MemberChange { change: Some(change), most_learners: 1, ..Default::default() };
        let id = self.waiters.id();
        self.waiters.wait(id, 0, Bytes::new()).expect("the waiters have capacity");
        let action = Action::MemberChange(change);
        let request = request::command(id.into(), action, Seconds(1), RequestLimits::USUAL);
        self.handle([Input::Request(id, request.map_err(|error| error.to_string())?)]);
        Ok(())
    }
}

/// Formats the member list on one line.
pub(super) fn format_members(members: &[Member]) -> String {
    let each = members.iter().map(|member| {
        let learner = if member.is_learner { " (learner)" } else { "" };
        format!("{}{learner}", NodeId(member.id))
    });
    each.collect::<Vec<_>>().join(" ")
}
