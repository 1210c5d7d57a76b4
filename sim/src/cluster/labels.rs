//! What a log entry holds, in a few characters for a table.

use prost::Message as _;
use quorate_core::api::wire::Command;
use quorate_core::api::wire::command::Action;
use quorate_core::quorum::Configuration;
use quorate_core::raft::Entry;

use crate::base::fast_map::FastMap;
use crate::cluster::log_model::EntryDigest;

/// The label of each command, by its hash. The model of a log has no commands.
#[derive(Debug, Default)]
pub(crate) struct Labels(FastMap<u64, String>);

impl Labels {
    pub(crate) fn add(&mut self, entry: &Entry) {
        self.0.entry(EntryDigest::of(entry).hash).or_insert_with(|| label(entry));
    }

    pub(crate) fn of(&self, digest: EntryDigest) -> String {
        self.0.get(&digest.hash).cloned().unwrap_or_default()
    }
}

/// Returns a key as a plan names it: `k1` for `k01`.
pub(crate) fn key_name(key: &[u8]) -> String {
    let key = String::from_utf8_lossy(&key[..key.len().min(8)]).escape_default().to_string();
    key.strip_prefix("k0").map_or(key.clone(), |number| format!("k{number}"))
}

fn label(entry: &Entry) -> String {
    if let Some(configuration) = Configuration::in_command(&entry.command) {
        return if configuration.is_joint() { "joint" } else { "config" }.to_owned();
    }
    let action = Command::decode(entry.command.clone()).ok().and_then(|command| command.action);
    let label = match action {
        None => "no-op",
        Some(Action::Put(put)) => return format!("put {}", key_name(&put.key)),
        Some(Action::DeleteRange(range)) => return format!("del {}", key_name(&range.key)),
        Some(Action::Txn(_)) => "txn",
        Some(Action::Compact(_)) => "compact",
        Some(Action::LeaseGrant(_)) => "grant",
        Some(Action::LeaseRevoke(_)) => "revoke",
        Some(Action::LeaseCheckpoint(_)) => "checkpoint",
        Some(Action::LeaseEnd(_)) => "expire",
        Some(Action::Configuration(_) | Action::Voters(_)) => "config",
        Some(Action::MemberChange(_)) => "member",
        Some(Action::Publish(_)) => "publish",
        Some(Action::Auth(_)) => "auth",
        Some(Action::Alarm(_) | Action::RaisedAlarm(_)) => "alarm",
        Some(Action::Downgrade(_) | Action::Running(_)) => "version",
        Some(Action::V2Change(_)) => "v2",
    };
    label.to_owned()
}
