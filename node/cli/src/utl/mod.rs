//! `quorate utl`: offline tools for backups and the data directories of stopped members. It is a
//! drop-in replacement for etcdutl, and can also be installed under that name.
//!
//! ```text
//!   flags.rs             the command line
//!   archive/             reads and prunes a continuous backup
//!   backup.rs            reads a backup file and verifies its checksum
//!   restore.rs           creates a data directory from a backup
//!   offline.rs           commands for a stopped member
//!   print.rs             the output formats
//!   migration_steps.rs   the commands to migrate a stopped etcd
//!   unfence.rs           returns a migrating or migrated member to etcd
//!   ownership.rs         the owner of the files that root creates
//! ```

pub(crate) mod archive;
mod backup;
mod flags;
mod migration_steps;
mod offline;
mod ownership;
mod print;
mod restore;
mod unfence;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::{CommandFactory, Parser};
use quorate_client::failure::{Exit, Failure};
use quorate_common::{command_line, version};
use quorate_core::store::{Database, HashStep, Restoration, Store, Summary};
use quorate_server::internal::{abort, run_tool};

use self::backup::BackupFile;
use self::flags::{Command, Line};
pub(crate) use self::flags::{Restore, Snapshot};
pub(crate) use self::offline::warn_of_v2_keys;
use crate::invocation::{display_name, finish};
use crate::output::Format;

const HASH_BATCH_RECORDS: usize = 100_000;

/// Runs `quorate utl` with the arguments after those two words.
pub fn run(args: &[OsString]) -> ExitCode {
    let program = OsString::from(display_name("etcdutl", "quorate utl"));
    let args = command_line::normalize(&command(), args);
    match Line::try_parse_from(std::iter::once(program).chain(args)) {
        Ok(line) => finish(run_command(line)),
        Err(error) => {
            // Ignore a closed stdout.
            let _ = error.print();
            ExitCode::from(if error.use_stderr() { Exit::Error.code() } else { 0 })
        }
    }
}

/// Returns the definition of the command line, for shell completion.
pub fn command() -> clap::Command {
    Line::command()
}

/// Runs a command that `ctl` delegates.
pub(crate) fn snapshot(command: Snapshot, format: Format) -> Result<(), Failure> {
    let write_out = format.name().to_owned();
    run_command(Line { write_out, timeout: None, command: Command::Snapshot(command) })
}

fn run_command(line: Line) -> Result<(), Failure> {
    // `ctl` calls this with stdout locked, so its one command that prints must stay on this thread.
    if matches!(line.command, Command::Snapshot(Snapshot::Status { .. })) {
        return dispatch(line);
    }
    run_tool(|| dispatch(line)).map_err(failed)?
}

fn dispatch(line: Line) -> Result<(), Failure> {
    let format = print::format(&line.write_out)?;
    match line.command {
        Command::Snapshot(Snapshot::Status { files }) => {
            let [file] = expect_args(files, "snapshot status requires exactly one argument")?;
            let database = Database::open(BackupFile::open(&file)?).map_err(failed)?;
            BackupFile::open(&file)?.verify_checksum_if_present()?;
            print::status(&Summary::read(&database).map_err(failed)?, format)
        }
        Command::Snapshot(Snapshot::Restore(flags)) => restore::restore(flags),
        Command::Snapshot(Snapshot::Save {
            data_dir,
            wal_dir,
            without_log,
            salvage,
            without_auth,
            files,
        }) => {
            let [file] = expect_args(files, "snapshot save expects one argument <filename>")?;
            if salvage {
                return offline::salvage(&data_dir, wal_dir.as_deref(), without_auth, &file);
            }
            if without_log {
                return offline::save_without_log(&data_dir, &file);
            }
            offline::save(&data_dir, wal_dir.as_deref(), &file)
        }
        Command::Archive(command) => archive::run(command, format),
        Command::Hashkv { file, rev } => {
            let database = Database::open(BackupFile::open(&file)?).map_err(failed)?;
            let store =
                Store::open_backup(database, Restoration::default(), abort).map_err(failed)?;
            let mut cursor = None;
            loop {
                let step = store.hash_kv(rev, cursor.take(), HASH_BATCH_RECORDS);
                match step.map_err(failed)? {
                    HashStep::Done(hash) => return print::hash(&hash, format),
                    HashStep::More(more) => cursor = Some(more),
                }
            }
        }
        Command::Defrag { data_dir } => offline::defragment(&data_dir),
        Command::Migrate {
            data_dir,
            wal_dir,
            new_data_dir,
            initial_cluster_token,
            drop_v2_keys,
        } => {
            let token = &initial_cluster_token;
            offline::migrate(&data_dir, wal_dir.as_deref(), new_data_dir, token, drop_v2_keys)
        }
        Command::Unfence { data_dir, wal_dir, force } => {
            unfence::run(&data_dir, wal_dir.as_deref(), force)
        }
        Command::Version => {
            let api = version::ETCD.rsplit_once('.').map_or(version::ETCD, |(api, _)| api);
            println!("etcdutl version: {}\nAPI version: {api}", version::ETCD);
            Ok(())
        }
    }
}

fn expect_args<T, const N: usize>(arguments: Vec<T>, message: &str) -> Result<[T; N], Failure> {
    arguments.try_into().map_err(|_| Failure::new(Exit::Arguments, message))
}

fn failed(error: impl std::fmt::Display) -> Failure {
    Failure::new(Exit::Error, error.to_string())
}
