//! Rewrites command lines that Go's parsers accept into ones that clap accepts.
//!
//! | Go | clap |
//! |---|---|
//! | `--data-dir d snapshot restore f` | `snapshot restore --data-dir=d f` |
//! | `--name -x` | `--name=-x` |
//! | `--rev 0x10`, `--rev 1_000` | `--rev=16`, `--rev=1000` |
//! | `--wal-dir ""` | nothing |
//! | `--version=true` | `--version` |
//!
//! Anything invalid passes unchanged, so that clap reports it.

use std::any::TypeId;
use std::convert::Infallible;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;

use clap::{Arg, ArgAction, Command};

use crate::go::{parse_bool, parse_int};

/// The value names of the flags that take a path or a name exactly as it is written.
const EXACT: [&str; 7] = ["DIR", "DOMAIN", "FILE", "NAME", "NAMES", "PREFIX", "SUFFIX"];
/// The value names of the lists whose items are trimmed, so that they may span lines.
const TRIMMED: [&str; 3] = ["NAME=URL,..", "OUTPUTS", "URLS"];

/// Rewrites the arguments of `root`, which do not include the program's name.
pub fn normalize(root: &Command, words: &[OsString]) -> Vec<OsString> {
    let (mut command, mut path, mut rest) = (root, Vec::new(), Vec::new());
    let mut words = words.iter().peekable();
    while let Some(word) = words.next() {
        if word == "--" {
            rest.extend([word].into_iter().chain(words).cloned());
            break;
        }
        if let Some((flag, attached)) = find_flag(root, word) {
            // cobra ignores stray arguments, so `--debug true` works in a subcommand without any.
            let allows_true = !path.is_empty() && command.get_positionals().next().is_none();
            let is_value = |next: &&OsString| {
                is_value_of(root, word, next)
                    || allows_true && attached.is_none() && *next == "true"
            };
            match attached.or_else(|| words.next_if(is_value).map(OsString::as_os_str)) {
                Some(value) => rest.extend(with_value(flag, value)),
                None => rest.push(word.clone()),
            }
        } else if let Some(subcommand) = find_subcommand(command, word) {
            command = subcommand;
            path.push(word.clone());
        } else {
            rest.push(word.clone());
        }
    }
    [path, rest].concat()
}

/// Whether `word` is a flag that takes `next` as its value. Unlike in Go, it never takes another
/// known flag, which an unset shell variable would otherwise disable silently.
pub fn is_value_of(root: &Command, word: &OsStr, next: &OsStr) -> bool {
    let Some((flag, None)) = find_flag(root, word) else { return false };
    let is_optional = flag.get_num_args().is_some_and(|count| count.min_values() == 0);
    let is_flag = next == "--help" || next == "-h" || find_flag(root, next).is_some();
    flag.get_action().takes_values() && !is_optional && !is_flag
}

/// Rejects control characters in the paths and names among normalized arguments.
pub fn check_paths_and_names(root: &Command, words: &[OsString]) -> Result<(), String> {
    for word in words {
        let Some((flag, Some(value))) = find_flag(root, word) else { continue };
        let Some([kind]) = flag.get_value_names() else { continue };
        let name = format!("--{}", flag.get_long().unwrap_or_default());
        if EXACT.contains(&kind.as_str()) {
            check_path_or_name(&name, value)?;
        } else if TRIMMED.contains(&kind.as_str()) {
            for item in value.to_string_lossy().split([',', '=']) {
                check_path_or_name(&name, item.trim())?;
            }
        }
    }
    Ok(())
}

/// Rejects a value with a control character, which is invisible but names something else. The error
/// does not quote the value, which could be a key given in place of its path.
pub fn check_path_or_name(source: &str, value: impl AsRef<OsStr>) -> Result<(), String> {
    let found = value.as_ref().to_string_lossy().chars().find(|it| it.is_control());
    let Some(control) = found else { return Ok(()) };
    Err(format!(
        "{source} contains the control character {control:?}; expected the path or name without \
         it. Convert a script or an environment file that has Windows line endings, and rename any \
         file or directory that was created with that character"
    ))
}

/// Whether the value of a flag is an integer.
pub fn takes_integer(flag: &Arg) -> bool {
    let integers = [
        TypeId::of::<i64>(),
        TypeId::of::<u64>(),
        TypeId::of::<u32>(),
        TypeId::of::<u16>(),
        TypeId::of::<usize>(),
    ];
    integers.iter().any(|integer| flag.get_value_parser().type_id() == *integer)
}

/// Finds the flag of `--name`, `--name=value` or `-n` in `command` or any of its subcommands.
fn find_flag<'c, 'w>(
    command: &'c Command,
    word: &'w OsStr,
) -> Option<(&'c Arg, Option<&'w OsStr>)> {
    let mut flags = command.get_arguments();
    let own = match word.as_bytes() {
        [b'-', b'-', long @ ..] => {
            let mut parts = long.splitn(2, |byte| *byte == b'=');
            let (name, value) = (parts.next(), parts.next().map(OsStr::from_bytes));
            flags.find(|flag| flag.get_long().map(str::as_bytes) == name).zip(Some(value))
        }
        [b'-', short] => {
            flags.find(|flag| flag.get_short() == Some(char::from(*short))).zip(Some(None))
        }
        _ => return None,
    };
    own.or_else(|| command.get_subcommands().find_map(|command| find_flag(command, word)))
}

/// Finds the subcommand with this name, or the only one with this prefix.
fn find_subcommand<'c>(command: &'c Command, word: &OsStr) -> Option<&'c Command> {
    let word = word.to_str()?;
    let mut matching = command.get_subcommands().filter(|it| it.get_name().starts_with(word));
    command.find_subcommand(word).or(matching.next().filter(|_| matching.next().is_none()))
}

/// Joins the flag and its value into one argument. Returns `None` if the value selects the default.
fn with_value(flag: &Arg, value: &OsStr) -> Option<OsString> {
    let name = flag.get_long().expect("every flag has a long name");
    let text = value.to_str().unwrap_or_default();
    // Switches with `num_args` take the value themselves, and may be on by default.
    let takes_no_value =
        matches!(flag.get_action(), ArgAction::SetTrue) && flag.get_num_args().is_none();
    if takes_no_value && let Ok(is_set) = parse_bool(text) {
        return is_set.then(|| format!("--{name}").into());
    }
    if value.is_empty() && flag.get_default_values().is_empty() {
        return None;
    }
    let mut word = OsString::from(format!("--{name}="));
    // Difference from etcd: a leading zero is decimal, where Go reads it as octal.
    match parse_int(text) {
        Ok(number) if takes_integer(flag) && text.parse::<i64>().is_err() => {
            word.push(number.to_string());
        }
        Ok(_) | Err(_) => word.push(value),
    }
    Some(word)
}

/// Parses one item of a list flag, which Go reads as CSV.
pub fn list_item(text: &str) -> Result<String, Infallible> {
    Ok(text.trim().trim_matches('"').to_owned())
}

#[cfg(test)]
mod tests {
    use clap::value_parser;

    use super::*;

    #[test]
    fn go_command_lines_are_rewritten() {
        let flag = |name: &'static str| Arg::new(name).long(name);
        let restore = Command::new("restore").args([
            Arg::new("file"),
            flag("dir"),
            flag("name").default_value("m"),
            flag("rev").value_parser(value_parser!(u64)),
            flag("skip").action(ArgAction::SetTrue),
            flag("strict").action(ArgAction::SetTrue).num_args(0..=1).default_value("true"),
        ]);
        let snapshot = Command::new("snapshot").subcommand(restore);
        let root = Command::new("tool").arg(flag("out").short('w'));
        let root = root.subcommands([snapshot, Command::new("start")]);
        for (given, expected) in [
            ("--dir d snapshot restore f", "snapshot restore --dir=d f"),
            ("-w json sn --skip r restore", "sn r --out=json --skip restore"),
            ("--dir start snapshot --name=a=b", "snapshot --dir=start --name=a=b"),
            ("--name -x --dir --skip", "--name=-x --dir --skip"),
            ("--rev 0x10 --rev=1_000 --rev 010", "--rev=16 --rev=1000 --rev=010"),
            ("--name 0x10 --rev x", "--name=0x10 --rev=x"),
            ("--dir  --name= --dir=", "--name="),
            ("--skip=1 --skip=false --skip=x", "--skip --skip=x"),
            ("--strict=false --strict x", "--strict=false --strict x"),
            ("start --skip true --skip false", "start --skip --skip false"),
            ("snapshot restore --skip true", "snapshot restore --skip true"),
            ("s --unknown -- start --dir d", "s --unknown -- start --dir d"),
        ] {
            let words: Vec<OsString> = given.split(' ').map(OsString::from).collect();
            assert_eq!(normalize(&root, &words).join(OsStr::new(" ")), expected, "{given}");
        }
    }
}
