//! Finds the command's name among the arguments.
//!
//! clap cannot do this: a command's own flags may precede its name, as in `--rev 2 get k`, and an
//! abbreviation need not be unique if it matches one of [`PREFERRED`].

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;

use clap::{Arg, Command};

use super::flags::{is_spelled, takes_next};

/// These commands win an ambiguous abbreviation: `e` is `endpoint`, not `elect`. This keeps
/// abbreviations in scripts stable as commands are added.
const PREFERRED: [&str; 7] = ["compaction", "del", "endpoint", "lease", "role", "user", "snapshot"];

/// The flags that take no value and may precede the command, although they are not global.
const SWITCHES: [&str; 3] = ["--cluster", "--help", "-h"];

/// A word that is not the name of a top-level command.
#[derive(PartialEq, Eq, Debug)]
pub(crate) struct Unknown(pub String);

/// A command line, split into the command's name and its arguments.
#[derive(PartialEq, Eq, Debug)]
pub(crate) struct Found {
    /// The full names, such as `["lease", "grant"]`. An unknown subcommand is left out.
    pub path: Vec<String>,
    /// The other arguments.
    pub words: Vec<OsString>,
}

/// Finds the subcommand of `root` that `args` name.
pub(crate) fn find(root: &Command, global: &[Arg], args: &[OsString]) -> Result<Found, Unknown> {
    let (mut command, mut args) = (root, args.iter().cloned());
    let (mut path, mut words) = (Vec::new(), Vec::new());
    while command.has_subcommands()
        && let Some(arg) = args.next()
    {
        let text = arg.to_string_lossy().into_owned();
        if text == "--" {
            words.push(arg);
            break;
        } else if text.len() > 1 && text.starts_with('-') {
            let value = if has_separate_value(&arg, global) { args.next() } else { None };
            words.push(arg);
            words.extend(value);
        } else if path.is_empty() && text == "help" {
            words.insert(0, "--help".into());
        } else if let Some(subcommand) = resolve(command, &text, path.is_empty()) {
            command = subcommand;
            path.push(command.get_name().to_owned());
        } else if path.is_empty() {
            return Err(Unknown(text));
        } else {
            break;
        }
    }
    words.extend(args);
    Ok(Found { path, words })
}

/// As in etcdctl, a flag that is not global is assumed to take the next argument.
fn has_separate_value(word: &OsStr, global: &[Arg]) -> bool {
    let is_attached = match word.as_bytes() {
        [b'-', b'-', long @ ..] => long.contains(&b'='),
        short => short.len() > 2,
    };
    !is_attached
        && !SWITCHES.iter().any(|switch| word == *switch)
        && global.iter().find(|flag| is_spelled(flag, word)).is_none_or(takes_next)
}

/// Resolves the name of a subcommand, or its abbreviation.
fn resolve<'a>(command: &'a Command, text: &str, is_root: bool) -> Option<&'a Command> {
    let mut matching: Vec<_> =
        command.get_subcommands().filter(|it| it.get_name().starts_with(text)).collect();
    if matching.len() > 1 && is_root {
        matching.retain(|it| PREFERRED.contains(&it.get_name()));
    }
    match matching[..] {
        [only] => command.find_subcommand(text).or(Some(only)),
        _ => command.find_subcommand(text),
    }
}

/// Suggests a subcommand within an edit distance of two.
pub(crate) fn suggest<'a>(command: &'a Command, word: &str) -> Option<&'a str> {
    let mut names = command.get_subcommands().map(Command::get_name);
    names.find(|name| strsim::levenshtein(word, name) <= 2)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ctl::command::definition;
    use crate::ctl::settings::global_flags;

    fn words(line: &str) -> Vec<OsString> {
        line.split_whitespace().map(OsString::from).collect()
    }

    #[test]
    fn commands_may_be_abbreviated_and_follow_flags() {
        let (root, global) = (definition("ctl"), global_flags());
        for (line, name, rest) in [
            ("get k", "get", "k"),
            ("g put", "get", "put"),
            ("mem l", "member list", ""),
            ("l l", "lease list", ""),
            ("r l", "role list", ""),
            ("s save", "snapshot save", ""),
            ("el e", "elect", "e"),
            ("--endpoints get put k", "put", "--endpoints get k"),
            ("--rev 2 get k", "get", "--rev 2 k"),
            ("-w json --debug e s", "endpoint status", "-w json --debug"),
            ("endpoint --cluster health", "endpoint health", "--cluster"),
            ("endpoint nonsense", "endpoint", ""),
            ("-w=json", "", "-w=json"),
            ("help get", "get", "--help"),
        ] {
            let path = name.split_whitespace().map(str::to_owned).collect();
            assert_eq!(find(&root, &global, &words(line)), Ok(Found { path, words: words(rest) }));
        }
        assert_eq!(find(&root, &global, &words("gett")), Err(Unknown("gett".to_owned())));
        assert_eq!((suggest(&root, "gett"), suggest(&root, "nonsense")), (Some("get"), None));
    }
}
