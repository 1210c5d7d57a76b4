//! The command line of `quorate utl`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{ArgAction, Args, Parser, Subcommand};
use quorate_common::go::{parse_bool, parse_duration};

use super::archive::Archive;

const DEFAULT_PEER_URL: &str = "http://localhost:2380";
pub(crate) const DEFAULT_TOKEN: &str = "etcd-cluster";
/// More revisions than a cluster is likely to write between a backup and its restore.
pub(crate) const DEFAULT_BUMP: u64 = 1_000_000_000;

/// Offline tools for backups and data directories, compatible with etcdutl
#[derive(Parser, Debug)]
#[command(name = "etcdutl", infer_subcommands = true, args_override_self = true)]
pub(crate) struct Line {
    /// Output format: fields, json, protobuf, simple or table
    #[arg(short, long, global = true, default_value = "simple")]
    pub write_out: String,
    /// Ignored: a data directory that is in use is an immediate error
    #[arg(long, global = true, hide = true, value_parser = parse_duration)]
    pub timeout: Option<Duration>,
    #[command(subcommand)]
    pub command: Command,
}

#[derive(Subcommand, Debug)]
pub(crate) enum Command {
    /// Inspects, restores and saves backups
    #[command(subcommand)]
    Snapshot(Snapshot),
    /// Lists, verifies, exports and prunes a continuous backup (--backup-url)
    #[command(subcommand)]
    Archive(Archive),
    /// Prints the hash of the key-value history in a backup
    Hashkv {
        file: PathBuf,
        /// Maximum revision to hash; 0 means the latest
        #[arg(long, default_value_t = 0)]
        rev: i64,
    },
    /// Defragments the backend of a stopped member to reclaim disk space
    Defrag {
        #[arg(long, value_name = "DIR")]
        data_dir: PathBuf,
    },
    /// Converts a stopped etcd member's data directory, leaving the original unchanged
    Migrate {
        /// Data directory of the etcd member
        #[arg(long, value_name = "DIR")]
        data_dir: PathBuf,
        /// WAL directory to read, if outside --data-dir
        #[arg(long, value_name = "DIR")]
        wal_dir: Option<PathBuf>,
        /// Quorate data directory to create
        #[arg(long, value_name = "DIR")]
        new_data_dir: PathBuf,
        /// Token of the migrated cluster
        #[arg(long, value_name = "TOKEN", default_value = DEFAULT_TOKEN)]
        initial_cluster_token: String,
        /// Migrate although etcd has v2 keys, which are lost
        #[arg(long)]
        drop_v2_keys: bool,
    },
    /// Lets etcd start again on a member that --migrate-from-etcd has fenced, if that is still safe
    Unfence {
        /// Data directory of the stopped member
        #[arg(long, value_name = "DIR")]
        data_dir: PathBuf,
        /// WAL directory of the member, if outside --data-dir
        #[arg(long, value_name = "DIR")]
        wal_dir: Option<PathBuf>,
        /// Return to etcd's files even after the takeover. All Quorate members must be stopped, and
        /// later writes are lost
        #[arg(long)]
        force: bool,
    },
    /// Prints the version
    Version,
}

#[derive(Subcommand, Debug)]
pub(crate) enum Snapshot {
    /// Verifies a backup and prints its status
    Status {
        #[arg(value_name = "FILE")]
        files: Vec<PathBuf>,
    },
    /// Restores a backup into the data directory of a new cluster's member
    Restore(Restore),
    /// Saves a backup from the data directory of a stopped member
    Save {
        /// Data directory of the stopped member
        #[arg(long, value_name = "DIR")]
        data_dir: PathBuf,
        /// WAL directory to read, if outside --data-dir
        #[arg(long, value_name = "DIR")]
        wal_dir: Option<PathBuf>,
        /// Save only the backend, if the WAL is corrupted or lost; omits the latest writes
        #[arg(long, conflicts_with = "wal_dir")]
        without_log: bool,
        /// Save what is still readable in a corrupted data directory; exits with 7 if data was lost
        #[arg(long, conflicts_with = "without_log")]
        salvage: bool,
        /// With --salvage, omit all users and roles, and disable authentication in the backup
        #[arg(long, requires = "salvage", conflicts_with = "without_log")]
        without_auth: bool,
        #[arg(value_name = "FILE")]
        files: Vec<PathBuf>,
    },
}

#[derive(Args, Debug)]
pub(crate) struct Restore {
    #[arg(value_name = "FILE")]
    pub files: Vec<PathBuf>,
    /// Data directory to create [default: NAME.etcd, from --name]
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// WAL directory to create [default: in --data-dir]
    #[arg(long, value_name = "DIR")]
    pub wal_dir: Option<PathBuf>,
    /// Name of this member
    #[arg(long, default_value = "default")]
    pub name: String,
    /// Initial members of the restored cluster, as comma-separated name=peer-URL pairs
    #[arg(long, value_name = "NAME=URL,..", default_value = "default=http://localhost:2380")]
    pub initial_cluster: String,
    /// Token that distinguishes clusters with the same peer URLs
    #[arg(long, value_name = "TOKEN", default_value = DEFAULT_TOKEN)]
    pub initial_cluster_token: String,
    /// Peer URLs that this member advertises to the cluster
    #[arg(long, value_name = "URLS", value_delimiter = ',', action = ArgAction::Set,
        default_value = DEFAULT_PEER_URL)]
    pub initial_advertise_peer_urls: Vec<String>,
    /// Accept a backup without a checksum, such as a copy of etcd's member/snap/db
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true,
        default_value = "false", default_missing_value = "true", value_parser = parse_bool)]
    pub skip_hash_check: bool,
    /// Amount to add to the restored revision, so that none is reused; 0 restores an exact copy
    /// with its history
    #[arg(long, value_name = "REVISIONS", default_value_t = DEFAULT_BUMP)]
    pub bump_revision: u64,
    /// Mark all revisions of the backup as compacted; false with --bump-revision 0
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true,
        default_value = "true", default_value_if("bump_revision", "0", "false"),
        default_missing_value = "true", value_parser = parse_bool)]
    pub mark_compacted: bool,
    /// Ignored; accepted for compatibility with etcd
    #[arg(long, value_name = "BYTES", hide = true)]
    pub initial_memory_map_size: Option<u64>,
}
