//! Flags for membership changes and for migration from etcd.

use clap::Args;

use super::flags::UsageError;
use super::parse_bool;

/// The flags about changing the members.
#[derive(Args, Debug)]
#[command(next_help_heading = "Clustering")]
pub(crate) struct MembershipFlags {
    /// Reject membership changes that could cause quorum loss
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true,
        default_value = "true", default_missing_value = "true", value_parser = parse_bool)]
    strict_reconfig_check: bool,
    /// Maximum number of learners in the cluster
    #[arg(long, value_name = "MEMBERS", default_value_t = 1)]
    max_learners: u32,
    /// Start a new single-member cluster from this member's data, permanently removing all other
    /// members
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true,
        default_value = "false", default_missing_value = "true", value_parser = parse_bool)]
    pub force_new_cluster: bool,
    /// Bootstrap a cluster once a quorum of the initial members runs, instead of all of them.
    /// Members that have lost their data can then start an empty cluster
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true,
        default_value = "false", default_missing_value = "true", value_parser = parse_bool)]
    pub bootstrap_with_quorum: bool,
    /// Apply --force-new-cluster even if a peer has a leader or a later log, as for a copy of a
    /// running member's directory
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true,
        default_value = "false", default_missing_value = "true", value_parser = parse_bool)]
    pub force_without_peer_check: bool,
    /// Migrate an etcd member's data directory in place; set it on one member after another
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true,
        default_value = "false", default_missing_value = "true", value_parser = parse_bool)]
    pub migrate_from_etcd: bool,
    /// Report what would block --migrate-from-etcd, and exit; etcd may keep running
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true,
        default_value = "false", default_missing_value = "true", value_parser = parse_bool)]
    pub migrate_dry_run: bool,
    /// Let --migrate-from-etcd proceed although etcd has v2 keys, which are lost
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true,
        default_value = "false", default_missing_value = "true", value_parser = parse_bool)]
    pub migrate_drop_v2_keys: bool,
    /// Deprecated alias of --max-learners
    #[arg(long, value_name = "MEMBERS", hide = true)]
    experimental_max_learners: Option<u32>,
}

/// The rules that this member applies to requested membership changes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MembershipRules {
    /// Whether to reject changes that could cause quorum loss.
    pub strict: bool,
    pub most_learners: u32,
}

impl MembershipFlags {
    /// Validates the flags.
    pub(crate) fn check(&self) -> Result<MembershipRules, UsageError> {
        let max_learners = self.experimental_max_learners.unwrap_or(self.max_learners);
        if max_learners == 0 {
            return Err(UsageError::new("--max-learners must be >0 (set to 0)"));
        }
        Ok(MembershipRules { strict: self.strict_reconfig_check, most_learners: max_learners })
    }
}
