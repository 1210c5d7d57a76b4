//! `completion`: generates shell completion scripts, with `clap_complete`.
//!
//! When invoked as `etcdctl`, the script covers only that command. Otherwise it covers `quorate`,
//! including the server's flags, `utl` and `bench`.

use clap::Arg;
use clap_complete::{Shell, generate};

use super::{command, settings};
use crate::invocation::display_name;
use crate::{bench, utl};

/// The supported shells.
const SHELLS: [&str; 4] = ["bash", "zsh", "fish", "powershell"];

/// Returns the script for the shell that `args` name.
pub(crate) fn script(args: &[Vec<u8>]) -> Result<String, String> {
    let shell = shell(args)?;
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
    Ok(String::from_utf8_lossy(&script).into_owned())
}

fn shell(args: &[Vec<u8>]) -> Result<Shell, String> {
    let [name] = args else {
        return Err(format!("accepts 1 arg(s), received {}", args.len()));
    };
    let name = String::from_utf8_lossy(name);
    if !SHELLS.contains(&&*name) {
        return Err(format!("invalid argument \"{name}\" for \"etcdctl completion\""));
    }
    name.parse()
}

fn client(name: &'static str) -> clap::Command {
    let shell = Arg::new("shell").value_parser(SHELLS);
    let global = settings::global_flags().into_iter().map(|flag| flag.global(true));
    command::definition(name)
        .args(global)
        .mut_subcommand("completion", |completion| completion.arg(shell))
}
