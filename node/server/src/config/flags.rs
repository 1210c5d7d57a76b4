//! Translates a command line in etcd's form into one that clap reads.
//!
//! ```text
//!   -name n1, --name n1, --name=n1     one dash or two
//!   ETCD_NAME=n1                       the same from the environment; both at once is an error
//! ```

use std::ffi::{OsStr, OsString};
use std::fmt;
use std::os::unix::ffi::OsStrExt;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use quorate_common::command_line::is_value_of;
use quorate_common::url::without_password;

use super::unused::ConfigNotice;

/// An invalid command line: what to print, and the exit code of the process.
#[derive(PartialEq, Eq, Debug)]
pub struct UsageError {
    /// The error message.
    pub text: String,
    /// 2 for an unknown flag, as in etcd, and 1 otherwise.
    pub code: u8,
}

impl UsageError {
    /// Creates an error with exit code 1.
    pub fn new(text: impl fmt::Display) -> Self {
        Self { text: text.to_string(), code: 1 }
    }

    /// Prefixes the message with the configuration file's name.
    pub fn within(mut self, file: &str) -> Self {
        self.text.insert_str(0, file);
        self
    }
}

impl From<String> for UsageError {
    fn from(parse_error: String) -> Self {
        Self::new(parse_error)
    }
}

/// Gives every flag two dashes. Values that begin with a dash are left unchanged.
pub(crate) fn normalize_dashes(line: &[OsString]) -> Vec<OsString> {
    let command = crate::config::command();
    let mut words: Vec<OsString> = Vec::with_capacity(line.len());
    for arg in line {
        let flag = two_dashes(arg);
        let is_value = words.last().is_some_and(|last| is_value_of(&command, last, &flag));
        words.push(if is_value { arg.clone() } else { flag });
    }
    words
}

/// Puts a second dash before every flag, and adds flags for the variables in `environment`. `names`
/// are the flags that exist.
pub(crate) fn normalize(
    line: &[OsString],
    environment: impl Fn(&str) -> Option<OsString>,
    names: &[String],
) -> Result<Vec<OsString>, UsageError> {
    let mut arguments = without_empty(normalize_dashes(line));
    for name in names {
        let variable = variable(name);
        let Some(value) = environment(&variable).filter(|value| !value.is_empty()) else {
            continue;
        };
        if arguments.iter().any(|arg| is_flag(arg, name)) {
            return Err(UsageError::new(format_args!(
                "conflicting environment variable \"{variable}\" is shadowed by corresponding \
                 command-line flag --{name} (either unset environment variable or disable flag)"
            )));
        }
        let mut arg = OsString::from(format!("--{name}="));
        arg.push(unquoted(&value));
        arguments.push(arg);
    }
    Ok(arguments)
}

/// Drops flags with an empty value (`--flag=` or `--flag ""`), as etcd does.
fn without_empty(line: Vec<OsString>) -> Vec<OsString> {
    let mut arguments: Vec<OsString> = Vec::with_capacity(line.len());
    for arg in line {
        let bytes = arg.as_encoded_bytes();
        let pending_flag = arguments.last().filter(|last| {
            let last = last.as_encoded_bytes();
            last.starts_with(b"--") && !last.contains(&b'=')
        });
        let name = bytes.strip_suffix(b"=").filter(|name| !name.contains(&b'='));
        if name.is_some_and(|name| name.starts_with(b"--")) {
            continue;
        }
        if bytes.is_empty() && pending_flag.is_some_and(|last| !requires_equals(last)) {
            arguments.pop();
        } else {
            arguments.push(arg);
        }
    }
    arguments
}

/// Whether a flag takes its value only after `=`, never from the next argument.
fn requires_equals(arg: &OsStr) -> bool {
    let command = crate::config::command();
    let switches = command.get_arguments().filter(|flag| flag.is_require_equals_set());
    let mut names = switches
        .flat_map(|flag| flag.get_all_aliases().into_iter().flatten().chain(flag.get_long()));
    names.any(|name| is_flag(arg, name))
}

/// Returns the last value of a flag, unless it is empty.
pub(crate) fn value_of(arguments: &[OsString], name: &str) -> Option<OsString> {
    let at = arguments.iter().rposition(|arg| is_flag(arg, name))?;
    let (head, arg) = (format!("--{name}="), arguments[at].as_encoded_bytes());
    let value = match arg.strip_prefix(head.as_bytes()) {
        Some(value) => OsStr::from_bytes(value).to_owned(),
        None => arguments.get(at + 1)?.clone(),
    };
    (!value.is_empty()).then_some(value)
}

/// Returns the name of a flag's environment variable.
pub(crate) fn variable(name: &str) -> String {
    format!("ETCD_{}", name.replace('-', "_").to_uppercase())
}

/// Warns about an `ETCD_` variable that is unknown or appears to contain a comment. The environment
/// files of systemd and containers do not support trailing comments.
pub(crate) fn check_variable(name: &str, value: &str, names: &[String]) -> Option<ConfigNotice> {
    // Strip the prefix, which would make all names look similar.
    let flag = name.strip_prefix("ETCD_")?.replace('_', "-").to_lowercase();
    let text = if !names.iter().any(|known| variable(known) == name) {
        let hint = did_you_mean(nearest(&flag, names.iter().map(String::as_str)).map(variable));
        format!("the environment variable {name} is not known and has no effect{hint}")
    } else if value.contains(" #") {
        format!("{name} has \" #\" in its value: a comment needs a line of its own")
    } else {
        return None;
    };
    Some(ConfigNotice { is_warning: true, text })
}

/// Returns the name most similar to a mistyped one, if any is close enough.
pub(crate) fn nearest<'a>(arg: &str, names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let arg = arg.trim_start_matches('-');
    let rated = names.map(|name| (strsim::normalized_damerau_levenshtein(arg, name), name));
    let best = rated.max_by(|(a, _), (b, _)| a.total_cmp(b))?;
    (best.0 > 0.7).then_some(best.1)
}

/// Formats a suggestion to append to an error message.
pub(crate) fn did_you_mean(name: Option<impl fmt::Display>) -> String {
    name.map_or(String::new(), |name| format!(": did you mean {name}?"))
}

/// Converts a clap error, using etcd's wording where scripts rely on it. `names` lists all flags.
pub(crate) fn usage_error(error: &clap::Error, names: &[String]) -> UsageError {
    if let Some(ContextValue::String(value)) = error.get(ContextKind::InvalidValue) {
        return UsageError::new(without_password(&error.to_string(), value));
    }
    if error.kind() != ErrorKind::UnknownArgument {
        return UsageError::new(error);
    }
    let Some(ContextValue::String(arg)) = error.get(ContextKind::InvalidArg) else {
        return UsageError { text: error.to_string(), code: 2 };
    };
    let Some(flag) = arg.strip_prefix("--") else {
        return UsageError::new(format_args!("\"{arg}\" is not a valid flag; see quorate --help"));
    };
    let near = nearest(flag, names.iter().map(String::as_str)).map(|name| format!("--{name}"));
    let text = format!(
        "flag provided but not defined: -{flag}{}\nquorate --help lists the available flags",
        did_you_mean(near)
    );
    UsageError { text, code: 2 }
}

/// Strips surrounding quotes, which remain when an environment file is not read by a shell.
pub(crate) fn unquoted(value: &OsStr) -> &OsStr {
    let bytes = value.as_encoded_bytes();
    match bytes {
        [first @ (b'"' | b'\''), inside @ .., last] if first == last => OsStr::from_bytes(inside),
        _ => value,
    }
}

/// Turns `-name` into `--name`. Leaves `-h` and non-flag arguments unchanged.
fn two_dashes(arg: &OsStr) -> OsString {
    let bytes = arg.as_encoded_bytes();
    let single = arg != "-h" && matches!(bytes, [b'-', first, ..] if first.is_ascii_alphabetic());
    let mut out = OsString::from(if single { "-" } else { "" });
    out.push(arg);
    out
}

/// Whether an argument is `--name` or `--name=value`.
pub(crate) fn is_flag(arg: &OsStr, name: &str) -> bool {
    let Some(flag) = arg.as_encoded_bytes().strip_prefix(b"--") else { return false };
    flag.strip_prefix(name.as_bytes()).is_some_and(|rest| matches!(rest.first(), None | Some(b'=')))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(words: &[&str]) -> Vec<OsString> {
        words.iter().map(OsString::from).collect()
    }

    #[test]
    fn accepts_single_dash_flags() {
        let names = ["name".to_owned(), "data-dir".to_owned()];
        let normal = normalize(&line(&["-name", "a", "--data-dir=-x", "-h"]), |_| None, &names);
        assert_eq!(normal.unwrap(), line(&["--name", "a", "--data-dir=-x", "-h"]));
    }

    #[test]
    fn a_value_may_begin_with_a_dash_unless_it_is_a_flag() {
        let given = line(&["-name", "-a", "-v", "-data-dir", "-client-cert-auth"]);
        assert_eq!(
            normalize_dashes(&given),
            line(&["--name", "-a", "--v", "--data-dir", "--client-cert-auth"])
        );
    }

    #[test]
    fn drops_empty_values() {
        let normal = |words: &[&str]| normalize(&line(words), |_| None, &[]).unwrap();
        let given = ["-wal-dir", "", "--cert-file=", "--name", "a", "--enable-v2", "--debug"];
        assert_eq!(normal(&given), line(&["--name", "a", "--enable-v2", "--debug"]));
    }

    #[test]
    fn keeps_flags_whose_value_only_looks_empty() {
        for given in [
            &["--initial-cluster-token=YQ=="][..],
            &["--client-cert-auth", ""],
            &["--experimental-enable-v2", ""],
        ] {
            assert_eq!(normalize(&line(given), |_| None, &[]).unwrap(), line(given));
        }
    }

    #[test]
    fn suggests_only_similar_names() {
        let names = ["name", "data-dir", "listen-client-urls", "listen-client-http-urls", "proxy"];
        for (arg, expected) in [
            ("isten-client-urls", Some("listen-client-urls")),
            ("listen-client-url", Some("listen-client-urls")),
            ("data-dri", Some("data-dir")),
            ("port", None),
            ("service-host", None),
        ] {
            assert_eq!(nearest(arg, names.into_iter()), expected, "{arg}");
        }
    }

    #[test]
    fn warns_about_suspicious_variables() {
        let names = ["initial-cluster".to_owned(), "cors".to_owned()];
        let odd = |name, value| check_variable(name, value, &names).map(|notice| notice.text);
        for (name, value, part) in [
            ("ETCD_INITAL_CLUSTER", "a", "did you mean ETCD_INITIAL_CLUSTER?"),
            ("ETCD_PORT", "a", "has no effect"),
            ("ETCD_INITIAL_CLUSTER", "a # all of them", "a line of its own"),
        ] {
            assert!(odd(name, value).is_some_and(|text| text.ends_with(part)), "{name}");
        }
        assert_eq!(odd("ETCD_INITIAL_CLUSTER", "a"), None);
        assert!(!odd("ETCD_CORS", "secret # x").unwrap().contains("secret"));
        assert_eq!(odd("HOME", "a # b"), None);
    }

    #[test]
    fn variable_sets_flag_but_both_conflict() {
        let names = ["name".to_owned(), "data-dir".to_owned()];
        let set = |name: &str| (name == "ETCD_DATA_DIR").then(|| OsString::from("/d"));
        let normal = normalize(&line(&["--name=a"]), set, &names).unwrap();
        assert_eq!(normal, line(&["--name=a", "--data-dir=/d"]));
        let clash = normalize(&line(&["-data-dir", "x"]), set, &names).unwrap_err();
        assert!(clash.text.contains("ETCD_DATA_DIR"), "{}", clash.text);
        assert_eq!(clash.code, 1);
    }
}
