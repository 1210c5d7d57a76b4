//! `completion`: generates shell completion scripts.
//!
//! `clap_complete` writes them, from the same tables that drive argument parsing. When invoked as
//! `etcdctl`, the script covers only that command. Otherwise it covers `quorate`, including the
//! server's flags, `utl` and `bench`.

use clap::builder::PossibleValuesParser;
use clap::{Arg, ArgAction, ValueHint};
use clap_complete::{Shell, generate};
use quorate_client::failure::{Exit, Failure};

use super::command::{COMMANDS, Command};
use super::flags::{Flag, Kind};
use super::settings::GLOBAL;
use super::{usage, write_stdout};
use crate::invocation::display_name;
use crate::{bench, utl};

/// The supported shells.
const SHELLS: [(&str, Shell); 4] = [
    ("bash", Shell::Bash),
    ("zsh", Shell::Zsh),
    ("fish", Shell::Fish),
    ("powershell", Shell::PowerShell),
];

/// The possible values of enumerated flags.
const VALUES: [(&str, &[&str]); 5] = [
    ("consistency", &["l", "s"]),
    ("load", &["s", "m", "l", "xl"]),
    ("order", &["ASCEND", "DESCEND"]),
    ("sort-by", &["CREATE", "KEY", "MODIFY", "VALUE", "VERSION"]),
    ("write-out", &["fields", "json", "protobuf", "simple", "table"]),
];

/// `completion <shell>`
pub fn completion(command: &Command, args: &[Vec<u8>]) -> Result<(), Failure> {
    let shell = shell(args).map_err(|error| {
        write_stdout(&usage::of_command(command));
        Failure::new(Exit::Error, error + "\n")
    })?;
    let name = display_name("etcdctl", "quorate");
    let mut definition = if name == "etcdctl" {
        client(name)
    } else {
        let server = quorate_server::internal::command().name(name);
        let server = server.disable_help_subcommand(true);
        let others = [client("ctl"), utl::command().name("utl"), bench::command().name("bench")];
        server.subcommands(others)
    };
    let mut script = Vec::new();
    generate(shell, &mut definition, name, &mut script);
    write_stdout(&String::from_utf8_lossy(&script));
    Ok(())
}

fn shell(args: &[Vec<u8>]) -> Result<Shell, String> {
    let [name] = args else {
        return Err(format!("accepts 1 arg(s), received {}", args.len()));
    };
    let name = String::from_utf8_lossy(name);
    let known = SHELLS.iter().find(|(known, _)| *known == name);
    known
        .map(|(_, shell)| *shell)
        .ok_or_else(|| format!("invalid argument \"{name}\" for \"etcdctl completion\""))
}

/// Describes `ctl` and its subcommands to clap.
fn client(name: &'static str) -> clap::Command {
    let groups = COMMANDS.chunk_by(|a, b| a.words[0] == b.words[0]);
    let words = groups.map(|group| match group {
        [command] if command.words.len() == 1 => describe(command),
        _ => clap::Command::new(group[0].words[0])
            .disable_help_subcommand(true)
            .subcommands(group.iter().map(describe)),
    });
    let global = GLOBAL.iter().map(|flag| argument(flag).global(true));
    clap::Command::new(name)
        .about("The command-line client")
        .disable_help_subcommand(true)
        .args(global)
        .subcommands(words)
}

fn describe(command: &Command) -> clap::Command {
    let word = command.words[command.words.len() - 1];
    let definition =
        clap::Command::new(word).about(command.summary).args(command.flags.iter().map(argument));
    if word == "completion" {
        let shells = PossibleValuesParser::new(SHELLS.map(|(name, _)| name));
        return definition.arg(Arg::new("shell").value_parser(shells));
    }
    definition
}

fn argument(flag: &'static Flag) -> Arg {
    let argument = Arg::new(flag.name).long(flag.name).help(flag.help);
    let argument = match flag.short {
        Some(letter) => argument.short(letter),
        None => argument,
    };
    if flag.kind == Kind::Bool {
        return argument.action(ArgAction::SetTrue);
    }
    if let Some((_, values)) = VALUES.iter().find(|(name, _)| *name == flag.name) {
        return argument.value_parser(PossibleValuesParser::new(values.iter()));
    }
    // This also matches the certificate and key flags of `make-mirror`.
    let is_file = ["cert", "key"].iter().any(|end| flag.name.ends_with(end));
    argument.value_hint(if is_file { ValueHint::FilePath } else { ValueHint::Other })
}
