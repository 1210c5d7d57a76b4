//! The command line of `quorate utl`.

use std::path::PathBuf;

use clap::{ArgAction, Args, Parser, Subcommand};

const DEFAULT_PEER_URL: &str = "http://localhost:2380";
pub const DEFAULT_TOKEN: &str = "etcd-cluster";

/// Works on backups and on the files of stopped members, as etcdutl
#[derive(Parser, Debug)]
#[command(name = "etcdutl", infer_subcommands = true, args_override_self = true)]
pub struct Line {
    /// fields, json, protobuf, simple or table
    #[arg(short, long, global = true, default_value = "simple")]
    pub write_out: String,
    #[command(subcommand)]
    pub command: Command,
}

#[derive(Subcommand, Debug)]
pub enum Command {
    /// Looks at backups, restores and makes them
    #[command(subcommand)]
    Snapshot(Snapshot),
    /// Tells the hash of all keys and their history in a backup
    Hashkv {
        file: PathBuf,
        /// Up to this revision; 0: the newest one
        #[arg(long, default_value_t = 0)]
        rev: i64,
    },
    /// Gives the room of what was deleted back to the disk of a stopped member
    Defrag {
        #[arg(long, value_name = "DIR")]
        data_dir: PathBuf,
    },
    /// Makes a data directory from that of a stopped etcd, which stays as it is
    Migrate {
        /// The data directory of the etcd
        #[arg(long, value_name = "DIR")]
        data_dir: PathBuf,
        /// The directory of its log, if that is elsewhere
        #[arg(long, value_name = "DIR")]
        wal_dir: Option<PathBuf>,
        /// The new one
        #[arg(long, value_name = "DIR")]
        new_data_dir: PathBuf,
        /// The cluster's token
        #[arg(long, value_name = "TOKEN", default_value = DEFAULT_TOKEN)]
        initial_cluster_token: String,
    },
    /// Prints the version
    Version,
}

#[derive(Subcommand, Debug)]
pub enum Snapshot {
    /// Tells what is in a backup, and whether it is damaged
    Status {
        #[arg(value_name = "FILE")]
        files: Vec<PathBuf>,
    },
    /// Makes the data directory of a member of a new cluster
    Restore(Restore),
    /// Saves what a stopped member has, without the other members
    Save {
        /// Its data directory
        #[arg(long, value_name = "DIR")]
        data_dir: PathBuf,
        /// The directory of its log, if that is elsewhere
        #[arg(long, value_name = "DIR")]
        wal_dir: Option<PathBuf>,
        /// Save the key space alone, because the log is damaged or lost: the last writes are left out
        #[arg(long, conflicts_with = "wal_dir")]
        without_log: bool,
        #[arg(value_name = "FILE")]
        files: Vec<PathBuf>,
    },
}

#[derive(Args, Debug)]
pub struct Restore {
    #[arg(value_name = "FILE")]
    pub files: Vec<PathBuf>,
    /// The new data directory [default: NAME.etcd, from --name]
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// The new directory of the log [default: in --data-dir]
    #[arg(long, value_name = "DIR")]
    pub wal_dir: Option<PathBuf>,
    /// Name of this member
    #[arg(long, default_value = "default")]
    pub name: String,
    /// All members of the new cluster
    #[arg(long, value_name = "NAME=URL,..", default_value = "default=http://localhost:2380")]
    pub initial_cluster: String,
    /// Keeps clusters apart that have the same URLs
    #[arg(long, value_name = "TOKEN", default_value = DEFAULT_TOKEN)]
    pub initial_cluster_token: String,
    /// Where the other members find this one
    #[arg(long, value_name = "URLS", value_delimiter = ',', action = ArgAction::Set,
        default_value = DEFAULT_PEER_URL)]
    pub initial_advertise_peer_urls: Vec<String>,
    /// Take a file without a checksum, as a copy of an etcd's member/snap/db
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true,
        default_value = "false", default_missing_value = "true")]
    pub skip_hash_check: bool,
    /// Raise the revision by so much, so that clients notice that time went back
    #[arg(long, value_name = "REVISIONS", default_value_t = 0)]
    pub bump_revision: u64,
    /// Count all revisions of the backup as compacted; goes with --bump-revision
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true,
        default_value = "false", default_missing_value = "true")]
    pub mark_compacted: bool,
    /// Has no effect here
    #[arg(long, value_name = "BYTES", hide = true)]
    pub initial_memory_map_size: Option<u64>,
}
