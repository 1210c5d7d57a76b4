//! Resolves a command line to a command.
//!
//! A name may be abbreviated if the prefix is unique or matches one of [`PREFERRED`]. Flags may
//! precede the command, and their type determines whether they consume the next argument.

use std::ffi::OsString;

use super::command::{COMMANDS, Command};
use super::endpoint;
use super::flags::{Flag, Flags};
use super::settings::GLOBAL;

/// These commands win an ambiguous abbreviation: `e` is `endpoint`, not `elect`. This keeps
/// abbreviations in scripts stable as commands are added.
const PREFERRED: [&str; 7] = ["compaction", "del", "endpoint", "lease", "role", "user", "snapshot"];

/// The result of resolving a command line.
pub enum Found {
    /// A complete command.
    Command(&'static Command),
    /// A command group such as `lease`, without a known subcommand. `None` is the top level.
    Group(Option<&'static str>),
    /// An unknown word.
    Unknown(String),
}

/// Returns the flags that may precede the command.
pub fn before_command() -> Vec<&'static Flag> {
    GLOBAL.iter().chain(&endpoint::FLAGS).collect()
}

/// Returns the command and the remaining arguments. An unknown flag is assumed to take the next
/// argument as its value.
pub fn find(args: &[OsString]) -> (Found, Vec<OsString>) {
    let before = Flags::new(before_command());
    let mut rest = args.to_vec();
    let mut group = None;
    let mut index = 0;
    while let Some(arg) = rest.get(index) {
        let text = arg.to_string_lossy().into_owned();
        if text == "--" {
            break;
        }
        if text.len() > 1 && text.starts_with('-') {
            index += if before.takes_next(&text) { 2 } else { 1 };
            continue;
        }
        if group.is_none() && text == "help" {
            rest.remove(index);
            rest.push("--help".into());
            continue;
        }
        rest.remove(index);
        match (resolve(group, &text), group) {
            (Found::Group(word), None) => group = word,
            (found, _) => return (found, rest),
        }
    }
    (Found::Group(group), rest)
}

/// Resolves a name or its abbreviation, within `group` if there is one.
fn resolve(group: Option<&'static str>, text: &str) -> Found {
    let depth = usize::from(group.is_some());
    let mut candidates: Vec<&'static Command> = COMMANDS
        .iter()
        .filter(|command| group.is_none_or(|group| command.words[0] == group))
        .filter(|command| command.words[depth].starts_with(text))
        .collect();
    if candidates.iter().any(|command| command.words[depth] == text) {
        candidates.retain(|command| command.words[depth] == text);
    } else if group.is_none()
        && candidates.iter().any(|command| PREFERRED.contains(&command.words[0]))
    {
        candidates.retain(|command| PREFERRED.contains(&command.words[0]));
    }
    let mut words: Vec<_> = candidates.iter().map(|command| command.words[depth]).collect();
    words.dedup();
    match (words.as_slice(), candidates.first()) {
        ([_], Some(command)) if command.words.len() > depth + 1 => {
            Found::Group(Some(command.words[0]))
        }
        ([_], Some(command)) => Found::Command(command),
        // An unknown subcommand shows the group's help.
        _ if group.is_some() => Found::Group(group),
        _ => Found::Unknown(text.to_owned()),
    }
}

/// Suggests a top-level command within an edit distance of two.
pub fn suggest(word: &str) -> Option<&'static str> {
    COMMANDS.iter().map(|command| command.words[0]).find(|name| distance(word, name) <= 2)
}

/// Returns the Levenshtein distance.
fn distance(from: &str, to: &str) -> usize {
    let mut row: Vec<usize> = (0..=to.chars().count()).collect();
    for (i, a) in from.chars().enumerate() {
        let mut diagonal = std::mem::replace(&mut row[0], i + 1);
        for (j, b) in to.chars().enumerate() {
            let changed = diagonal + usize::from(a != b);
            diagonal = row[j + 1];
            row[j + 1] = changed.min(diagonal + 1).min(row[j] + 1);
        }
    }
    row[row.len() - 1]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(args: &[&str]) -> (String, Vec<OsString>) {
        let args: Vec<OsString> = args.iter().map(OsString::from).collect();
        let (found, rest) = find(&args);
        let text = match found {
            Found::Command(command) => command.words.join(" "),
            Found::Group(word) => format!("group {}", word.unwrap_or("-")),
            Found::Unknown(word) => format!("unknown {word}"),
        };
        (text, rest)
    }

    #[test]
    fn commands_may_be_abbreviated_and_follow_flags() {
        let table: [(&[&str], &str, &[&str]); 13] = [
            (&["get", "k"], "get", &["k"]),
            (&["g", "put"], "get", &["put"]),
            (&["mem", "l"], "member list", &[]),
            (&["l", "l"], "lease list", &[]),
            (&["r", "l"], "role list", &[]),
            (&["s", "save"], "snapshot save", &[]),
            (&["el", "e"], "elect", &["e"]),
            (&["--endpoints", "get", "put", "k"], "put", &["--endpoints", "get", "k"]),
            (&["-w", "json", "--debug", "e", "s"], "endpoint status", &["-w", "json", "--debug"]),
            (&["endpoint", "--cluster", "health"], "endpoint health", &["--cluster"]),
            (&["endpoint", "nonsense"], "group endpoint", &[]),
            (&["-w=json"], "group -", &["-w=json"]),
            (&["help", "get"], "get", &["--help"]),
        ];
        for (args, expected, rest) in table {
            let rest: Vec<OsString> = rest.iter().map(OsString::from).collect();
            assert_eq!(found(args), (expected.to_owned(), rest), "{args:?}");
        }
        assert_eq!(found(&["gett"]).0, "unknown gett");
        assert_eq!((suggest("gett"), suggest("nonsense")), (Some("get"), None));
    }
}
