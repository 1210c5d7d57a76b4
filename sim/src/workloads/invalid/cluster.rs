//! Invalid membership changes and downgrades (CL-5, CL-6, CL-9, MA-8, MA-10).

use quorate_core::api::etcdserverpb::downgrade_request::DowngradeAction;
use quorate_core::api::etcdserverpb::{DowngradeRequest, Member};
use quorate_core::api::wire::MemberChange;
use quorate_core::api::wire::member_change::Change;
use quorate_core::router::Request;

use super::InvalidRequest;
use crate::base::keyed_rng::KeyedRng;
use crate::plan::Settings;

const UNKNOWN_MEMBER: u64 = 99;

/// Picks an invalid membership change or downgrade.
pub(crate) fn draw(rng: KeyedRng, settings: &Settings) -> InvalidRequest {
    let (change, error) = match rng.named("cluster").below(8) {
        0 => {
            return downgrade(
                "3",
                DowngradeAction::Validate.into(),
                "etcdserver: wrong downgrade target version format",
            );
        }
        1 => return downgrade("3.5", 9, "etcdserver: unknown method"),
        2 => {
            return downgrade(
                "9.9",
                DowngradeAction::Enable.into(),
                "etcdserver: invalid downgrade target version",
            );
        }
        // These changes could become valid in plans that change the membership.
        3..7 if settings.spare_machines == 0 => initial_member_change(rng, settings.members),
        _ => unknown_member_change(rng),
    };
    let change = MemberChange { change, ..MemberChange::default() };
    (Request::ChangeMembers(change), error)
}

fn downgrade(version: &str, action: i32, error: &'static str) -> InvalidRequest {
    (Request::Downgrade(DowngradeRequest { action, version: version.to_owned() }), error)
}

fn unknown_member_change(rng: KeyedRng) -> (Option<Change>, &'static str) {
    match rng.named("unknown member").below(5) {
        0 => (Some(Change::Remove(0)), "etcdserver: member not found"),
        1 => (Some(Change::Add(Member::default())), "etcdserver: given member URLs are invalid"),
        2 => (Some(Change::Remove(UNKNOWN_MEMBER)), "etcdserver: member not found"),
        3 => (Some(Change::Promote(UNKNOWN_MEMBER)), "etcdserver: member not found"),
        _ => (
            Some(Change::Update(member(UNKNOWN_MEMBER, "sim://nowhere"))),
            "etcdserver: member not found",
        ),
    }
}

/// Picks a change that is invalid as long as the cluster has its initial members.
fn initial_member_change(rng: KeyedRng, members: u64) -> (Option<Change>, &'static str) {
    let (change, error) = match rng.named("initial members").below(6) {
        0 => (Change::Add(member(1, "sim://nowhere")), "etcdserver: member ID already exist"),
        1 => (
            Change::Add(member(UNKNOWN_MEMBER, "sim://n1")),
            "etcdserver: Peer URLs already exists",
        ),
        2 if members > 1 => {
            (Change::Update(member(1, "sim://n2")), "etcdserver: Peer URLs already exists")
        }
        3 if members == 1 => (
            Change::Remove(1),
            "etcdserver: re-configuration failed due to not enough started members",
        ),
        4 => {
            let learner = Member { is_learner: true, ..member(UNKNOWN_MEMBER, "sim://nowhere") };
            (Change::Add(learner), "etcdserver: too many learner members in cluster")
        }
        _ => (Change::Promote(1), "etcdserver: can only promote a learner member"),
    };
    (Some(change), error)
}

fn member(id: u64, url: &str) -> Member {
    Member { id, peer_ur_ls: vec![url.to_owned()], ..Member::default() }
}
