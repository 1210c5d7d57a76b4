//! `quorate ctl`: a drop-in replacement for etcdctl 3.6, with the same flags, output and exit
//! codes. It can also be installed under that name.
//!
//! Start with `command` (the commands), `settings` (the global flags), `flags` (etcdctl's syntax
//! on clap) and `print` (the output formats). Most other modules implement one command each.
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
mod process_tree;
mod program;
mod quota_usage;
mod revert;
mod role;
mod settings;
mod snapshot;
mod status;
mod txn;
mod user;
mod watch;

use std::ffi::OsString;
use std::io::Write;
use std::process::ExitCode;

use clap::FromArgMatches;
use quorate_client::failure::{Exit, Failure};
use quorate_common::version;
use quorate_core::api::etcdserverpb::downgrade_request::DowngradeAction;

use self::command::{
    Alarm, Auth, Check, Command, Downgrade, Endpoint, Lease, Member, Role, Snapshot, User,
};
use self::find::{Found, Unknown};
use self::flags::{ParseError, Parsed, Parser};
use self::print::Printer;
use self::settings::{Global, Settings};
use crate::invocation::{display_name, finish};

/// Runs `quorate ctl` with the arguments after those two words.
pub fn run(args: &[OsString]) -> ExitCode {
    finish(run_line(args).inspect_err(|failure| hint::explain(&failure.text)))
}

fn run_line(args: &[OsString]) -> Result<(), Failure> {
    let program = display_name("etcdctl", "quorate ctl");
    let (root, global) = (command::definition(program), settings::global_flags());
    let Found { path, words } = find::find(&root, &global, args).map_err(|Unknown(word)| {
        let suggestion = find::suggest(&root, &word).map_or(String::new(), |suggestion| {
            format!("\nDid you mean this?\n\t{suggestion}\n\n")
        });
        // After a flag without its value, or a mistyped one, a secret is taken for the command.
        let problem = if args.iter().any(|arg| flags::is_secret_flag(arg)) {
            "unknown command, which is not shown because it could be a password; check that each \
             flag before it has two dashes and a value"
                .to_owned()
        } else {
            format!("unknown command \"{word}\" for \"etcdctl\"")
        };
        let text = format!("{problem}\n{suggestion}Run '{program} --help' for usage.");
        Failure::new(Exit::Error, text)
    })?;
    let mut parser = Parser::new(root, path, &global);
    let line = match parser.parse::<Command>(&words) {
        Ok(line) => line,
        Err(error) => return show_help(&mut parser, error),
    };
    if let Command::Version = line.flags {
        let (version, api) = (version::ETCD, api_version());
        write_stdout(&format!("etcdctl version: {version}\nAPI version: {api}\n"));
        return Ok(());
    }
    if let Command::Completion = line.flags {
        return match completion::script(&line.args) {
            Ok(script) => {
                write_stdout(&script);
                Ok(())
            }
            Err(text) => show_help(&mut parser, ParseError::Invalid(text)),
        };
    }
    let variables = settings::flags_of_variables(&global, &line.matches, std::env::vars_os())?;
    if variables.is_empty() {
        return run_command(line);
    }
    run_command(parser.parse(&[variables, words].concat()).map_err(settings::invalid_variable)?)
}

/// Prints the help, which etcdctl also does, on stdout, for an invalid command line.
fn show_help(parser: &mut Parser, reason: ParseError) -> Result<(), Failure> {
    write_stdout(&parser.help());
    match reason {
        ParseError::Help => Ok(()),
        ParseError::Invalid(text) => Err(Failure::new(Exit::Error, text + "\n")),
    }
}

/// Writes to stdout, ignoring errors.
fn write_stdout(text: &str) {
    let _ = std::io::stdout().write_all(text.as_bytes());
}

fn run_command(line: Parsed<Command>) -> Result<(), Failure> {
    let Parsed { flags: command, args, before_dashes, matches } = line;
    let global = Global::from_arg_matches(&matches).expect("every global flag has a default");
    let mut settings = Settings::new(&global, &matches)?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| Failure::new(Exit::Error, error.to_string()))?;
    let result = runtime.block_on(async {
        discovery::find_endpoints(&mut settings, &global).await?;
        execute(command, &args, before_dashes, &settings).await
    });
    // Do not wait for a DNS lookup that has outlasted its timeout.
    runtime.shutdown_background();
    result
}

async fn execute(
    command: Command,
    args: &[Vec<u8>],
    before_dashes: Option<usize>,
    settings: &Settings,
) -> Result<(), Failure> {
    let printer = &mut Printer::new(settings.format, settings.hex, std::io::stdout().lock());
    match command {
        Command::Alarm(Alarm::Disarm) => alarm::disarm(args, settings, printer).await,
        Command::Alarm(Alarm::List) => alarm::list(args, settings, printer).await,
        Command::Auth(Auth::Disable) => auth::disable(args, settings, printer).await,
        Command::Auth(Auth::Enable) => auth::enable(args, settings, printer).await,
        Command::Auth(Auth::Status) => auth::status(args, settings, printer).await,
        Command::Check(command) => match command {
            Check::Datascale(flags) => check::datascale::check(&flags, settings, printer).await,
            Check::Perf(flags) => check::perf::check(&flags, settings, printer).await,
        },
        Command::ClusterHealth => cluster_health::cluster_health(settings, printer).await,
        Command::Compaction(flags) => compaction::compaction(&flags, args, settings, printer).await,
        Command::Completion | Command::Version => unreachable!("needs no cluster"),
        Command::Defrag(scope) => alarm::defragment(&scope, settings, printer).await,
        Command::Del(flags) => kv::del(&flags, args, settings, printer).await,
        Command::Downgrade(command) => {
            let action = match command {
                Downgrade::Cancel => DowngradeAction::Cancel,
                Downgrade::Enable => DowngradeAction::Enable,
                Downgrade::Validate => DowngradeAction::Validate,
            };
            downgrade::downgrade(action, args, settings, printer).await
        }
        Command::Elect(flags) => elect::elect(&flags, args, settings, printer).await,
        Command::Endpoint { scope, command } => match command {
            Endpoint::Hashkv(flags) => endpoint::hash_kv(&flags, &scope, settings, printer).await,
            Endpoint::Health => endpoint::health(&scope, settings, printer).await,
            Endpoint::Status => endpoint::status(&scope, settings, printer).await,
        },
        Command::Get(flags) => kv::get(&flags, args, settings, printer).await,
        Command::Lease(command) => match command {
            Lease::Grant => lease::grant(args, settings, printer).await,
            Lease::KeepAlive(flags) => {
                keep_alive::keep_alive(&flags, args, settings, printer).await
            }
            Lease::List => lease::list(settings, printer).await,
            Lease::Revoke => lease::revoke(args, settings, printer).await,
            Lease::Timetolive(flags) => lease::time_to_live(&flags, args, settings, printer).await,
        },
        Command::Lock(flags) => lock::lock(&flags, args, settings, printer).await,
        Command::MakeMirror(flags) => mirror::make_mirror(&flags, args, settings, printer).await,
        Command::Member(command) => match command {
            Member::Add(flags) => member::add(&flags, args, settings, printer).await,
            Member::List(flags) => member::list(&flags, settings, printer).await,
            Member::Promote => member::promote(args, settings, printer).await,
            Member::Remove => member::remove(args, settings, printer).await,
            Member::Update(flags) => member::update(&flags, args, settings, printer).await,
        },
        Command::MoveLeader => member::move_leader(args, settings, printer).await,
        Command::Put(flags) => kv::put(&flags, args, settings, printer).await,
        Command::Revert(flags) => revert::revert(&flags, args, settings, printer).await,
        Command::Role(command) => match command {
            Role::Add => role::add(args, settings, printer).await,
            Role::Delete => role::delete(args, settings, printer).await,
            Role::Get => role::get(args, settings, printer).await,
            Role::GrantPermission(flags) => {
                role::grant_permission(&flags, args, settings, printer).await
            }
            Role::List => role::list(args, settings, printer).await,
            Role::RevokePermission(flags) => {
                role::revoke_permission(&flags, args, settings, printer).await
            }
        },
        Command::Snapshot(Snapshot::Restore(flags)) => snapshot::restore(flags, settings),
        Command::Snapshot(Snapshot::Save(flags)) => {
            snapshot::save(&flags, args, settings, printer).await
        }
        Command::Snapshot(Snapshot::Status) => snapshot::status(args, settings),
        Command::Status => status::status(args, settings, printer).await,
        Command::Txn(flags) => txn::txn(&flags, args, settings, printer).await,
        Command::Usage(flags) => quota_usage::usage(&flags, args, settings, printer).await,
        Command::User(command) => match command {
            User::Add(flags) => user::add(&flags, args, settings, printer).await,
            User::Delete => user::delete(args, settings, printer).await,
            User::Get(flags) => user::get(&flags, args, settings, printer).await,
            User::GrantRole => user::grant_role(args, settings, printer).await,
            User::List => user::list(args, settings, printer).await,
            User::Passwd(flags) => user::passwd(&flags, args, settings, printer).await,
            User::RevokeRole => user::revoke_role(args, settings, printer).await,
        },
        Command::Watch(flags) => watch::watch(&flags, args, before_dashes, settings, printer).await,
    }
}

fn api_version() -> &'static str {
    version::ETCD.rsplit_once('.').map_or(version::ETCD, |(api, _)| api)
}
