//! Generates the help text from the command and flag tables.

use std::fmt::Write as _;

use quorate_common::{go, version};

use super::api_version;
use super::command::Command;
use super::flags::{Flag, Kind};
use super::settings::GLOBAL;
use crate::invocation::display_name;

/// Returns the help for one command.
pub fn of_command(command: &Command) -> String {
    let name = command.words.join(" ");
    let mut help = format!("NAME:\n\t{name} - {}\n\n", command.summary);
    let (program, arguments) = (program(), command.arguments);
    help.push_str(&format!("USAGE:\n\t{program} {name}{arguments} [flags]\n\n"));
    push_flags(&mut help, "OPTIONS", command.flags);
    push_flags(&mut help, "GLOBAL OPTIONS", &GLOBAL);
    help
}

/// Returns the help for a command group such as `lease`, or the top-level help.
pub fn of_group(word: Option<&str>, commands: &[Command]) -> String {
    let (api, program) = (api_version(), program());
    let mut help = match word {
        Some(word) => format!("NAME:\n\t{word}\n\nUSAGE:\n\t{program} {word} <subcommand>\n\n"),
        None => format!(
            "NAME:\n\t{program} - a client for Quorate and etcd\n\nUSAGE:\n\t{program} [flags]\n\n\
             VERSION:\n\t{}\n\n",
            version::ETCD
        ),
    };
    help.push_str(&format!("API VERSION:\n\t{api}\n\nCOMMANDS:\n"));
    for command in commands.iter().filter(|it| word.is_none_or(|word| it.words[0] == word)) {
        let words = if word.is_some() { &command.words[1..] } else { command.words };
        push(&mut help, format_args!("\t{:<24}{}\n", words.join(" "), command.summary));
    }
    help.push('\n');
    push_flags(&mut help, "GLOBAL OPTIONS", &GLOBAL);
    help
}

fn program() -> &'static str {
    display_name("etcdctl", "quorate ctl")
}

fn push_flags(help: &mut String, title: &str, flags: &[Flag]) {
    if flags.is_empty() {
        return;
    }
    push(help, format_args!("{title}:\n"));
    for flag in flags {
        let letter = flag.short.map_or("    ".to_owned(), |letter| format!("-{letter}, "));
        let default = match flag.kind {
            Kind::Bool => format!("[={}]", flag.default),
            Kind::Text | Kind::Bytes => format!("={}", go::quote(flag.default.as_bytes())),
            Kind::List => format!("=[{}]", flag.default),
            Kind::Int | Kind::Unsigned | Kind::Duration => format!("={}", flag.default),
        };
        let form = format!("{letter}--{}{default}", flag.name);
        push(help, format_args!("  {form:<40}{}\n", flag.help));
    }
    help.push('\n');
}

fn push(help: &mut String, text: std::fmt::Arguments<'_>) {
    help.write_fmt(text).expect("a String takes any text");
}
