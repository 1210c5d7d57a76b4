//! `quorate ctl`: a drop-in replacement for etcdctl 3.6, with the same flags, output and exit
//! codes. It can also be installed under that name.
//!
//! Start with `flags` (argument parsing), `settings` (the global flags), `command` (the command
//! table) and `print` (the output formats). Most other modules implement one command each.
//! Connections, retries and authentication are in [`quorate_client`].

mod alarm;
mod auth;
mod check;
mod cluster_health;
mod command;
mod compaction;
mod completion;
mod contender;
mod discovery;
mod downgrade;
mod elect;
mod endpoint;
mod find;
mod flags;
mod hint;
mod keep_alive;
mod kv;
mod lease;
mod line;
mod lock;
mod member;
mod mirror;
mod print;
mod program;
mod quota_usage;
mod revert;
mod role;
mod settings;
mod snapshot;
mod status;
mod txn;
mod usage;
mod user;
mod watch;

use std::ffi::OsString;
use std::io::Write;
use std::process::ExitCode;

use quorate_client::failure::{Exit, Failure};
use quorate_common::{to_stderr, version};
use quorate_core::api::etcdserverpb::downgrade_request::DowngradeAction;

use self::command::{Action, COMMANDS, Command};
use self::find::Found;
use self::flags::{Flags, ParseError};
use self::print::Printer;
use self::settings::{GLOBAL, Settings};
use crate::invocation::{display_name, finish};

/// Runs `quorate ctl` with the arguments after those two words.
pub fn run(args: &[OsString]) -> ExitCode {
    let (found, args) = find::find(args);
    match found {
        Found::Command(command) => {
            finish(run_command(command, &args).inspect_err(|failure| hint::explain(&failure.text)))
        }
        Found::Group(word) => finish(print_group_help(word, &args)),
        Found::Unknown(word) => {
            let suggestion = find::suggest(&word).map_or(String::new(), |suggestion| {
                format!("\nDid you mean this?\n\t{suggestion}\n\n")
            });
            let program = display_name("etcdctl", "quorate ctl");
            to_stderr!("Error: unknown command \"{word}\" for \"etcdctl\"");
            to_stderr!("{suggestion}Run '{program} --help' for usage.");
            ExitCode::from(Exit::Error.code())
        }
    }
}

/// Prints the help for a command group, or the top-level help if `word` is `None`.
fn print_group_help(word: Option<&'static str>, args: &[OsString]) -> Result<(), Failure> {
    let mut flags = Flags::new(find::before_command());
    let parsed = flags.parse(args);
    write_stdout(&usage::of_group(word, &COMMANDS));
    match parsed {
        Err(ParseError::Invalid(text)) => Err(Failure::new(Exit::Error, text + "\n")),
        Ok(_) | Err(ParseError::Help) => Ok(()),
    }
}

/// Writes to stdout, ignoring errors.
fn write_stdout(text: &str) {
    let _ = std::io::stdout().write_all(text.as_bytes());
}

fn run_command(command: &'static Command, args: &[OsString]) -> Result<(), Failure> {
    let mut flags = Flags::new(GLOBAL.iter().chain(command.flags).collect());
    let positional = match flags.parse(args) {
        Ok(positional) => positional,
        Err(ParseError::Help) => {
            write_stdout(&usage::of_command(command));
            return Ok(());
        }
        Err(ParseError::Invalid(text)) => {
            write_stdout(&usage::of_command(command));
            return Err(Failure::new(Exit::Error, text + "\n"));
        }
    };
    if let Action::Version = command.action {
        let (version, api) = (version::ETCD, api_version());
        write_stdout(&format!("etcdctl version: {version}\nAPI version: {api}\n"));
        return Ok(());
    }
    if let Action::Completion = command.action {
        return completion::completion(command, &positional);
    }
    let mut settings = Settings::new(&mut flags, std::env::vars_os())?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| Failure::new(Exit::Error, error.to_string()))?;
    let result = runtime.block_on(async {
        discovery::find_endpoints(&mut settings, &flags).await?;
        execute(command.action, &flags, &positional, &settings).await
    });
    // Do not wait for a DNS lookup that has outlasted its timeout.
    runtime.shutdown_background();
    result
}

async fn execute(
    action: Action,
    flags: &Flags,
    args: &[Vec<u8>],
    settings: &Settings,
) -> Result<(), Failure> {
    let printer = &mut Printer::new(settings.format, settings.hex, std::io::stdout().lock());
    match action {
        Action::AlarmDisarm => alarm::disarm(args, settings, printer).await,
        Action::AlarmList => alarm::list(args, settings, printer).await,
        Action::AuthDisable => auth::disable(args, settings, printer).await,
        Action::AuthEnable => auth::enable(args, settings, printer).await,
        Action::AuthStatus => auth::status(args, settings, printer).await,
        Action::CheckDatascale => check::datascale::check(flags, settings, printer).await,
        Action::CheckPerf => check::perf::check(flags, settings, printer).await,
        Action::Compaction => compaction::compaction(flags, args, settings, printer).await,
        Action::Defrag => alarm::defragment(flags, settings, printer).await,
        Action::Del => kv::del(flags, args, settings, printer).await,
        Action::DowngradeCancel => {
            downgrade::downgrade(DowngradeAction::Cancel, args, settings, printer).await
        }
        Action::DowngradeEnable => {
            downgrade::downgrade(DowngradeAction::Enable, args, settings, printer).await
        }
        Action::DowngradeValidate => {
            downgrade::downgrade(DowngradeAction::Validate, args, settings, printer).await
        }
        Action::ClusterHealth => cluster_health::cluster_health(settings, printer).await,
        Action::Elect => elect::elect(flags, args, settings, printer).await,
        Action::EndpointHashKv => endpoint::hash_kv(flags, settings, printer).await,
        Action::EndpointHealth => endpoint::health(flags, settings, printer).await,
        Action::EndpointStatus => endpoint::status(flags, settings, printer).await,
        Action::Get => kv::get(flags, args, settings, printer).await,
        Action::LeaseGrant => lease::grant(args, settings, printer).await,
        Action::LeaseKeepAlive => keep_alive::keep_alive(flags, args, settings, printer).await,
        Action::LeaseList => lease::list(settings, printer).await,
        Action::LeaseRevoke => lease::revoke(args, settings, printer).await,
        Action::LeaseTimeToLive => lease::time_to_live(flags, args, settings, printer).await,
        Action::Lock => lock::lock(flags, args, settings, printer).await,
        Action::MakeMirror => mirror::make_mirror(flags, args, settings, printer).await,
        Action::MemberAdd => member::add(flags, args, settings, printer).await,
        Action::MemberList => member::list(flags, settings, printer).await,
        Action::MemberPromote => member::promote(args, settings, printer).await,
        Action::MemberRemove => member::remove(args, settings, printer).await,
        Action::MemberUpdate => member::update(flags, args, settings, printer).await,
        Action::MoveLeader => member::move_leader(args, settings, printer).await,
        Action::Put => kv::put(flags, args, settings, printer).await,
        Action::Revert => revert::revert(flags, args, settings, printer).await,
        Action::RoleAdd => role::add(args, settings, printer).await,
        Action::RoleDelete => role::delete(args, settings, printer).await,
        Action::RoleGet => role::get(args, settings, printer).await,
        Action::RoleGrantPermission => role::grant_permission(flags, args, settings, printer).await,
        Action::RoleList => role::list(args, settings, printer).await,
        Action::RoleRevokePermission => {
            role::revoke_permission(flags, args, settings, printer).await
        }
        Action::SnapshotRestore => snapshot::delegate_to_utl("restore", flags, args, settings),
        Action::SnapshotSave => snapshot::save(args, settings, printer).await,
        Action::SnapshotStatus => snapshot::delegate_to_utl("status", flags, args, settings),
        Action::Status => status::status(args, settings, printer).await,
        Action::Txn => txn::txn(flags, args, settings, printer).await,
        Action::Usage => quota_usage::usage(flags, args, settings, printer).await,
        Action::UserAdd => user::add(flags, args, settings, printer).await,
        Action::UserDelete => user::delete(args, settings, printer).await,
        Action::UserGet => user::get(flags, args, settings, printer).await,
        Action::UserGrantRole => user::grant_role(args, settings, printer).await,
        Action::UserList => user::list(args, settings, printer).await,
        Action::UserPasswd => user::passwd(flags, args, settings, printer).await,
        Action::UserRevokeRole => user::revoke_role(args, settings, printer).await,
        Action::Completion | Action::Version => unreachable!("needs no cluster"),
        Action::Watch => watch::watch(flags, args, settings, printer).await,
    }
}

fn api_version() -> &'static str {
    version::ETCD.rsplit_once('.').map_or(version::ETCD, |(api, _)| api)
}
