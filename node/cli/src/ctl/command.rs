//! The commands. A new one needs a variant here, and an arm in `execute` (`mod.rs`).
//!
//! `override_usage` shows a command's positional arguments in its help.

use clap::{CommandFactory, Parser, Subcommand};
use quorate_common::version;

use super::{
    api_version, check, compaction, elect, endpoint, keep_alive, kv, lease, lock, member, mirror,
    quota_usage, revert, snapshot, txn, user, watch,
};
use crate::utl;

/// Returns the definition of the commands, without the global flags.
pub(crate) fn definition(name: &'static str) -> clap::Command {
    let versions = format!("VERSION:\n  {}\n\nAPI VERSION:\n  {}", version::ETCD, api_version());
    Command::command().name(name).after_help(versions)
}

/// The command-line client for Quorate and etcd
#[derive(Parser)]
#[command(disable_help_subcommand = true)]
pub(crate) enum Command {
    /// Lists and disarms alarms
    #[command(subcommand)]
    Alarm(Alarm),
    /// Enables, disables and shows authentication
    #[command(subcommand)]
    Auth(Auth),
    /// Measures the performance and memory usage of a cluster
    #[command(subcommand)]
    Check(Check),
    /// Checks the health of all members, in the format of etcdctl v2
    ClusterHealth,
    /// Compacts the key-value history before a revision
    #[command(override_usage = "<revision>")]
    Compaction(compaction::Flags),
    /// Prints a shell completion script
    #[command(override_usage = "<bash|zsh|fish|powershell>")]
    Completion,
    /// Defragments the backend of each endpoint to reclaim disk space
    Defrag(endpoint::Scope),
    /// Deletes a key or a range of keys
    #[command(override_usage = "<key> [range_end]")]
    Del(kv::Del),
    /// Downgrades the cluster version
    #[command(subcommand)]
    Downgrade(Downgrade),
    /// Campaigns in an election, or observes its leader
    #[command(override_usage = "<election-name> [proposal]")]
    Elect(elect::Flags),
    /// Shows the status, health or hash of each endpoint
    Endpoint {
        #[command(flatten)]
        scope: endpoint::Scope,
        #[command(subcommand)]
        command: Endpoint,
    },
    /// Gets a key or a range of keys
    #[command(override_usage = "<key> [range_end]")]
    Get(kv::Get),
    /// Grants, renews, revokes and lists leases
    #[command(subcommand)]
    Lease(Lease),
    /// Acquires a lock and holds it while a command runs, or until interrupted
    #[command(override_usage = "<lockname> [-- <program> [arguments ...]]")]
    Lock(lock::Flags),
    /// Mirrors keys and their later changes to another cluster
    #[command(override_usage = "<destination>")]
    MakeMirror(mirror::Flags),
    /// Lists and changes the members of the cluster
    #[command(subcommand)]
    Member(Member),
    /// Transfers leadership to another member
    #[command(override_usage = "<memberID or name>")]
    MoveLeader,
    /// Writes a key
    #[command(override_usage = "<key> <value> (<value> can also be given from stdin)")]
    Put(kv::Put),
    /// Returns keys to their state at an earlier revision; previews by default
    #[command(override_usage = "--prefix <prefix> --rev <revision> [--through <revision> [--yes]]")]
    Revert(revert::Flags),
    /// Manages roles and their permissions
    #[command(subcommand)]
    Role(Role),
    /// Saves, verifies and restores backups
    #[command(subcommand)]
    Snapshot(Snapshot),
    /// Explains the cluster's health and problems, even without a quorum
    Status,
    /// Runs requests atomically in a conditional transaction
    Txn(txn::Flags),
    /// Shows which prefixes and keys use the storage quota (Quorate only)
    #[command(override_usage = "[prefix]")]
    Usage(quota_usage::Flags),
    /// Manages users and their roles
    #[command(subcommand)]
    User(User),
    /// Prints the version
    Version,
    /// Watches a key or a range of keys for changes
    #[command(override_usage = "<key> [range_end] [-- <program> [arguments ...]]")]
    Watch(watch::Flags),
}

#[derive(Subcommand)]
pub(crate) enum Alarm {
    /// Disarms all alarms, which allows writes again
    Disarm,
    /// Lists active alarms
    List,
}

#[derive(Subcommand)]
pub(crate) enum Auth {
    /// Disables authentication
    Disable,
    /// Enables authentication
    Enable,
    /// Shows whether authentication is enabled
    Status,
}

#[derive(Subcommand)]
pub(crate) enum Check {
    /// Measures a server's memory usage for a given number of keys
    #[command(mut_arg("prefix", |it| it.default_value("/etcdctl-check-datascale/")))]
    Datascale(check::Flags),
    /// Checks cluster throughput and latency under a 60-second workload
    #[command(mut_arg("prefix", |it| it.default_value("/etcdctl-check-perf/")))]
    Perf(check::Flags),
}

#[derive(Subcommand)]
pub(crate) enum Downgrade {
    /// Cancels a downgrade, so that the cluster version can rise again
    Cancel,
    /// Starts a downgrade of the cluster to the previous minor version
    #[command(override_usage = "<TARGET_VERSION>")]
    Enable,
    /// Checks whether the cluster can be downgraded to a version
    #[command(override_usage = "<TARGET_VERSION>")]
    Validate,
}

#[derive(Subcommand)]
pub(crate) enum Endpoint {
    /// Prints the hash of the key-value history on each endpoint
    Hashkv(endpoint::HashKv),
    /// Checks the health of each endpoint
    Health,
    /// Prints the status of each endpoint
    Status,
}

#[derive(Subcommand)]
pub(crate) enum Lease {
    /// Grants a lease with a TTL in seconds
    #[command(override_usage = "<ttl>")]
    Grant,
    /// Keeps a lease alive by renewing it
    #[command(override_usage = "<leaseID>")]
    KeepAlive(keep_alive::Flags),
    /// Lists all active leases
    List,
    /// Revokes a lease and deletes its keys
    #[command(override_usage = "<leaseID>")]
    Revoke,
    /// Shows the remaining TTL of a lease
    #[command(override_usage = "<leaseID>")]
    Timetolive(lease::TimeToLive),
}

#[derive(Subcommand)]
pub(crate) enum Member {
    /// Adds a member and prints its startup settings
    #[command(override_usage = "<memberName>")]
    Add(member::Add),
    /// Lists the members of the cluster
    List(kv::Consistency),
    /// Promotes a learner to a voting member
    #[command(override_usage = "<memberID or name>")]
    Promote,
    /// Permanently removes a member, which then exits
    #[command(override_usage = "<memberID or name>")]
    Remove,
    /// Updates the peer URLs of a member
    #[command(override_usage = "<memberID or name>")]
    Update(member::Update),
}

#[derive(Subcommand)]
pub(crate) enum Role {
    /// Creates a role with no permissions
    #[command(override_usage = "<role>")]
    Add,
    /// Deletes a role and revokes it from all users
    #[command(override_usage = "<role>")]
    Delete,
    /// Shows the permissions of a role
    #[command(override_usage = "<role>")]
    Get,
    /// Grants a role permission on a key or a range of keys
    #[command(override_usage = "<role> <read|write|readwrite> <key> [range_end]")]
    GrantPermission(kv::Keys),
    /// Lists all roles
    List,
    /// Revokes a role's permission on an exact key or range
    #[command(override_usage = "<role> <key> [range_end]")]
    RevokePermission(kv::Keys),
}

#[derive(Subcommand)]
pub(crate) enum Snapshot {
    /// Restores a backup into a new data directory (also in quorate utl)
    #[command(override_usage = "<filename> --data-dir <output dir>")]
    Restore(utl::Restore),
    /// Saves a backup of the cluster's data to a file
    #[command(override_usage = "<filename>")]
    Save(snapshot::Save),
    /// Verifies a backup and prints its status (also in quorate utl)
    #[command(override_usage = "<filename>")]
    Status,
}

#[derive(Subcommand)]
pub(crate) enum User {
    /// Creates a user
    #[command(override_usage = "<user>[:<password>]")]
    Add(user::Add),
    /// Deletes a user
    #[command(override_usage = "<user>")]
    Delete,
    /// Shows the roles of a user
    #[command(override_usage = "<user>")]
    Get(user::Get),
    /// Grants a role to a user
    #[command(override_usage = "<user> <role>")]
    GrantRole,
    /// Lists all users
    List,
    /// Changes the password of a user
    #[command(override_usage = "<user>")]
    Passwd(user::Prompt),
    /// Revokes a role from a user
    #[command(override_usage = "<user> <role>")]
    RevokeRole,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ctl::flags::Parser;

    /// clap checks only at run time that a field has the type that its parser returns.
    #[test]
    fn every_command_parses_with_its_defaults() {
        for command in definition("ctl").get_subcommands() {
            let name = command.get_name();
            let mut paths: Vec<_> =
                command.get_subcommands().map(|it| vec![name, it.get_name()]).collect();
            if paths.is_empty() {
                paths.push(vec![name]);
            }
            for path in paths {
                let names = path.iter().map(|name| (*name).to_owned()).collect();
                let mut parser = Parser::new(definition("ctl"), names, &[]);
                assert_eq!(parser.parse::<Command>(&[]).err(), None, "{path:?}");
            }
        }
    }
}
