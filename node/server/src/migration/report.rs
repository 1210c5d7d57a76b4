//! Tells the operator why a migrating member waits or exits, and what to do.
//!
//! A member is fenced once its data directory is marked so that etcd cannot start on it. The fenced
//! members then "agree on the data": they choose whose log to migrate.

use std::collections::BTreeMap;

use quorate_common::shell;
use quorate_core::api::etcdserverpb::Member;
use quorate_core::migration::{Log, Participant, Stage, Status};
use quorate_core::types::NodeId;

use crate::config::Config;
use crate::datadir::fence::Fence;

const REPLACE: &str = "remove this member with `quorate ctl member remove`, add it again, and start \
     it on empty directories with the flags that `member add` prints";

/// Formats a member's name and peer URLs.
pub(crate) fn describe(member: &Member) -> String {
    let name = if member.name.is_empty() { &NodeId(member.id).to_string() } else { &member.name };
    format!("{name} at {}", member.peer_ur_ls.join(","))
}

/// Describes what the member is waiting for. `errors` has the last error for each peer.
pub(crate) fn waiting(participant: &Participant, errors: &BTreeMap<NodeId, String>) -> String {
    let agreement = participant.agreement();
    let (fenced, missing): (Vec<_>, Vec<_>) =
        agreement.peers().into_iter().partition(|(id, _)| agreement.is_fenced(*id));
    if !fenced.is_empty() && !participant.has_peer_connected() {
        let own = &agreement.status().log;
        let own = own.member(own.owner).map(describe);
        return format!(
            "waiting for a peer to connect to {}. Check --listen-peer-urls and the firewall; a \
             removed member, or a copy at another address, cannot take part",
            own.as_deref().unwrap_or("this member")
        );
    }
    let missing = missing.into_iter().map(|(id, member)| {
        format!("{} ({})", describe(member), errors.get(&id).map_or("no response", String::as_str))
    });
    let missing = missing.collect::<Vec<_>>().join(", ");
    match participant.status().map(Status::stage) {
        None => "waiting for the peers to take over without this member's data".to_owned(),
        Some(Stage::Fenced) => format!(
            "waiting until a quorum of voters has restarted with --migrate-from-etcd; missing: \
             {missing}"
        ),
        Some(_) if missing.is_empty() => "agreeing on the data".to_owned(),
        Some(_) => format!("agreeing on the data, which needs a quorum; missing: {missing}"),
    }
}

/// Explains that the member cannot read its log position, and so has not contacted its peers.
pub(crate) fn unreadable(config: &Config, reason: &str) -> String {
    format!(
        "cannot migrate from etcd: {reason}; nothing was changed{}. If this cannot be fixed, migrate \
         the other members, then {REPLACE}; if they are not a quorum, restore a backup",
        unfence_hint(config, ", and etcd needs")
    )
}

/// Explains that the conversion failed and the peers have not migrated without this member.
pub(crate) fn blocked(config: &Config, participant: &Participant, reason: &str) -> String {
    let (agreement, root) = (participant.agreement(), config.data_dir.display());
    let rollback_hint = unfence_hint(config, " after");
    let mut text = format!(
        "cannot migrate from etcd: {reason}; etcd can start on {root} again{rollback_hint}"
    );
    let fenced = agreement.peers().into_iter().filter(|(id, _)| agreement.is_fenced(*id));
    let fenced = fenced.map(|(_, member)| describe(member)).collect::<Vec<_>>().join(", ");
    if !fenced.is_empty() {
        text += &format!(
            ". If etcd then lacks a quorum, also return {fenced} to etcd with `quorate utl unfence`"
        );
    }
    if agreement.status().log.configurations.iter().all(|voters| voters.ids.len() > 2) {
        text += ". Alternatively, start this member again once a quorum of the others has \
                 migrated: it then joins without converting its data";
    }
    text
}

/// Explains that the member has committed entries that the chosen log lacks.
pub(crate) fn diverged(config: &Config, chosen: &Log) -> String {
    let root = config.data_dir.display();
    let wal = config.wal_dir.as_ref().map(|wal| format!(" --wal-dir {}", shell::quote(wal)));
    format!(
        "{root} has writes that etcd committed, but that the migrated cluster lacks: it continued \
         from the log of member {}, which ends at term {}, index {}. etcd's files are unchanged. \
         Save those writes with `quorate utl snapshot save --data-dir {}{} FILE`. Then either \
         stop all members and restore FILE on each, which discards the writes since the migration, \
         or restore it elsewhere, copy the missing keys, {REPLACE}",
        NodeId(chosen.owner),
        chosen.term,
        chosen.index,
        shell::quote(&config.data_dir),
        wal.unwrap_or_default()
    )
}

fn unfence_hint(config: &Config, prefix: &str) -> String {
    match Fence::of(&config.data_dir).exists() {
        true => format!("{prefix} `quorate utl unfence`"),
        false => String::new(),
    }
}
